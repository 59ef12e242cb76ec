/// Finds a shortest cycle that starts with one kind of dependency and continues with given kinds.
///
/// A breadth-first search runs from each transaction, within its strongly connected component.
/// Junctions do not count toward the length of a cycle.
struct CycleSearch {
  typealias Edge = DependencyGraph.Edge
  typealias Kinds = DependencyGraph.Kinds

  /// After this many edges, no further breadth-first search starts. The verdict does not depend on
  /// the limit: if `rest` includes `first`, the first search that leaves its start finds a cycle.
  private static let maximumSteps = 10_000_000

  private let graph: DependencyGraph
  private let first: Kinds
  private let rest: Kinds
  private let components: [Int]
  /// The components without the `first` edges. A node with a lower number than the start of a
  /// search has no path back to it.
  private let returnRanks: [Int]
  /// For each node, the start of the last search that reached it, and the edge that it used.
  private var arrivals: [(start: Int, edge: Int)]
  private var steps = 0

  /// Returns the shortest cycle that each search finds. The result is empty if and only if `level`
  /// permits every cycle of the graph. Each search follows only the edges of its own class, so a
  /// permitted cycle cannot hide a forbidden one. `isExhaustive` is false if a search stopped at
  /// its limit.
  static func cycles(
    in graph: DependencyGraph, forbiddenBy level: Isolation
  ) -> (cycles: [[Edge]], isExhaustive: Bool) {
    guard graph.hasCycle else { return ([], true) }
    let flow: Kinds = [.writeWrite, .writeRead]
    let shapes: [(kind: Anomaly.Kind, first: Kinds, rest: Kinds)] = [
      (.writeCycle, .writeWrite, .writeWrite), (.informationCycle, .writeRead, flow),
      (.singleAntiDependency, .readWrite, flow),
      (.antiDependencies, .readWrite, flow.union(.readWrite)),
    ]
    var cycles: [[Edge]] = []
    var isExhaustive = true
    for extra: Kinds in level.usesRealTime ? [[], .realTime] : [[]] {
      for shape in shapes where level.forbids(shape.kind) {
        var search = CycleSearch(graph, first: shape.first, rest: shape.rest.union(extra))
        if let cycle = search.shortest(&isExhaustive) { cycles.append(cycle) }
      }
    }
    if level == .snapshotIsolation {
      let doubled = DependencyGraph(separating: graph)
      let count = graph.transactionCount
      var search = CycleSearch(doubled, first: .readWrite, rest: flow.union(.readWrite))
      if var cycle = search.shortest(&isExhaustive) {
        for index in cycle.indices {
          cycle[index].source %= count
          cycle[index].target %= count
        }
        cycles.append(cycle)
      }
    }
    return (cycles, isExhaustive)
  }

  init(_ graph: DependencyGraph, first: Kinds, rest: Kinds) {
    self.graph = graph
    self.first = first.union(.continuation)
    self.rest = rest.union(.continuation)
    components = graph.components(self.rest.union(first))
    returnRanks = rest.contains(first) ? components : graph.components(self.rest)
    arrivals = Array(repeating: (-1, -1), count: graph.nodeCount)
  }

  mutating func shortest(_ isExhaustive: inout Bool) -> [Edge]? {
    var best: [Edge]?
    for start in 0..<graph.transactionCount where best?.count != 2 {
      guard steps < Self.maximumSteps else {
        isExhaustive = false
        break
      }
      best = cycle(through: start, shorterThan: best?.count ?? .max) ?? best
    }
    return best
  }

  private mutating func cycle(through start: Int, shorterThan limit: Int) -> [Edge]? {
    var level = [start]
    var length = 1
    while !level.isEmpty, length < limit {
      var next: [Int] = []
      while let node = level.popLast() {
        for index in graph.edgeIndexes(from: node) {
          let edge = graph.edges[index]
          guard (length == 1 ? first : rest).contains(edge.kind),
            components[edge.target] == components[start],
            returnRanks[edge.target] >= returnRanks[start]
          else { continue }
          steps += 1
          guard arrivals[edge.target].start != start else { continue }
          arrivals[edge.target] = (start, index)
          if edge.target == start { return trace(start) }
          if edge.target < graph.transactionCount {
            next.append(edge.target)
          } else {
            level.append(edge.target)
          }
        }
      }
      level = next
      length += 1
    }
    return nil
  }

  /// Follows the arrivals backward, and replaces each path through junctions with one edge.
  private func trace(_ start: Int) -> [Edge] {
    var cycle: [Edge] = []
    var target = start
    repeat {
      var edge = graph.edges[arrivals[target].edge]
      while edge.kind == .continuation { edge = graph.edges[arrivals[edge.source].edge] }
      edge.target = target
      cycle.append(edge)
      target = edge.source
    } while target != start
    return cycle.reversed()
  }
}
