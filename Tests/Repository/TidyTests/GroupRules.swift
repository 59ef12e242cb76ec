/// Checks that the groups of modules form no cycle, so that they can be read from the bottom up.
enum Groups {
  /// Reports each dependency that is part of a cycle of groups.
  static func findings(_ manifest: Manifest) -> [Finding] {
    var groups: [String: String] = [:]
    for target in manifest.targets { groups[target.name] = target.group }
    let edges = manifest.targets.flatMap { target in
      target.dependencies.compactMap { dependency -> Edge? in
        guard let from = target.group, let to = groups[dependency], from != to else { return nil }
        return Edge(target: target, dependency: dependency, from: from, to: to)
      }
    }
    let graph = Dictionary(grouping: edges, by: \.from).mapValues { $0.map(\.to) }
    return edges.filter { graph.reachable(from: $0.to).contains($0.from) }.map { edge in
      manifest.file.finding(
        edge.target.line,
        "cycle of groups: \(edge.target.name) in \(edge.from) depends on \(edge.dependency) in "
          + "\(edge.to), and \(edge.to) depends on \(edge.from); move or split a module"
      )
    }
  }

  /// A dependency between modules of two different groups.
  private struct Edge {
    var target: Manifest.Target
    var dependency: String
    var from: String
    var to: String
  }
}
