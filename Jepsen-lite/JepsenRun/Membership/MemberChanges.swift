internal import KVBase

/// A membership change: a node joins, is removed or is replaced, a whole zone is replaced, or the
/// replication factor changes.
struct MemberChange: Hashable, Sendable, CustomStringConvertible {
  /// The raw value is the keyword used in a schedule.
  enum Kind: String, Sendable {
    case join, remove, replace, replicate
    /// Replaces all members that are in the zone of the node.
    case replaceZone = "replace-zone"

    var losesDisks: Bool { self == .replace || self == .replaceZone }
  }

  var kind: Kind
  /// The node's number. A change of the replication factor has no node.
  var node = 0
  var factor = 0

  var description: String {
    kind == .replicate ? "replicate \(factor)" : "\(kind.rawValue) n\(node)"
  }

  func apply(to members: inout [Int]) {
    if kind == .join { members.append(node) }
    if kind == .remove { members.removeAll { $0 == node } }
  }
}

/// The ordered membership changes of a run, derived from its nemeses and seed or from its schedule.
struct MemberChanges: Hashable, Sendable {
  static let nemeses: [(name: String, text: String, kinds: [MemberChange.Kind])] = [
    ("grow", "add a node; other nemeses inject faults while replicas move", [.join]),
    ("shrink", "remove a node while other nemeses run; must follow a grow", [.remove]),
    ("replace", "kill a node, erase its disk and replace it while other nemeses run", [.replace]),
    ("membership", "grow,grow,shrink,shrink,replace", [.join, .join, .remove, .remove, .replace]),
    (
      "replication", "start with replication factor 1, then set 3, 5 and 3; needs 5 nodes",
      [.replicate, .replicate, .replicate]
    ),
  ]
  /// The cluster size is limited because each pair of nodes needs two proxies.
  private static let maximumNodes = 9

  static func isNemesis(_ name: String) -> Bool { nemeses.contains { $0.name == name } }

  /// Number of nodes that bootstrap the cluster.
  let initialNodes: Int
  private let givenFactor: Int?
  private let zones: [String]
  private(set) var all: [MemberChange]

  init(_ arguments: RunArguments) {
    initialNodes = arguments.nodes
    givenFactor = arguments.replication
    zones = arguments.zones
    all = arguments.faults.compactMap(\.action.change)
    var random = SeededRandom(seed: arguments.seed)
    var members = Array(1...initialNodes)
    for name in arguments.nemeses {
      for kind in Self.nemeses.first(where: { $0.name == name })?.kinds ?? []
      where !members.isEmpty {
        guard kind != .replicate else {
          all.append(MemberChange(kind: kind, factor: factors.last == 3 ? 5 : 3))
          continue
        }
        // The first node to be removed must be one of the initial nodes. Otherwise the cluster
        // might just return to its original membership.
        let candidates = all.contains { $0.kind == .remove } ? members.count : initialNodes
        let node = kind == .join ? nodes + 1 : members[Int(random.below(UInt64(candidates)))]
        let change = MemberChange(kind: kind, node: node)
        change.apply(to: &members)
        all.append(change)
      }
    }
  }

  /// Total number of nodes in the run: the initial nodes plus those that join.
  var nodes: Int { initialNodes + all.count { $0.kind == .join } }

  /// The replication factors that the run sets. If there are any, the cluster starts with factor 1.
  var factors: [Int] { all.filter { $0.kind == .replicate }.map(\.factor) }

  /// The reason why these changes are not possible, or `nil` if they are.
  var problem: String? {
    guard zones.isEmpty || zones.count == nodes else {
      return "--zones has \(zones.count) entries, but the run has \(nodes) nodes"
    }
    guard !all.isEmpty else { return nil }
    guard initialNodes >= 3 else {
      return "membership changes need at least 3 nodes: add --nodes 3"
    }
    guard nodes <= Self.maximumNodes else {
      return "a run supports at most \(Self.maximumNodes) nodes, including those that join"
    }
    guard factors.isEmpty || givenFactor == nil || givenFactor == 1 else {
      return "a run that changes the replication factor starts with 1: omit --replication"
    }
    var members = Array(1...initialNodes)
    var next = initialNodes + 1
    var factor = factors.isEmpty ? givenFactor ?? 3 : 1
    for change in all {
      if change.kind == .replicate {
        guard change.factor != factor else { return "can't \(change): that is already the factor" }
        factor = change.factor
      } else if change.kind.losesDisks, factor < 3 {
        return "can't \(change): replication factor \(factor) survives no lost disk"
      } else if change.kind == .join {
        guard change.node == next else {
          return "can't \(change): nodes must join in numerical order, and the next is n\(next)"
        }
        next += 1
      } else if !members.contains(change.node) {
        return "can't \(change): the node is not a cluster member at that point in the run"
      } else if change.kind == .replaceZone, !survivesZoneLoss(members, factor: factor) {
        return "can't \(change): the cluster must survive the loss of a zone: use --replication 3,"
          + " and --zones with three zones"
      }
      change.apply(to: &members)
      guard factor <= members.count else {
        return "replication factor \(factor) needs \(factor) nodes: add --nodes \(factor)"
      }
      guard members.count >= initialNodes else {
        return
          "\(change) would shrink the cluster below its initial \(initialNodes) nodes: grow first"
      }
    }
    return nil
  }

  /// Whether the members can hold all replicas so that no zone has half of them.
  private func survivesZoneLoss(_ members: [Int], factor: Int) -> Bool {
    guard !zones.isEmpty else { return false }
    let sizes = Dictionary(grouping: members) { zones[$0 - 1] }.values.map(\.count)
    return sizes.reduce(0) { $0 + min($1, (factor - 1) / 2) } >= factor
  }

  /// The sequence of cluster sizes, such as `3 → 4 → 3`.
  var sizes: String {
    var members = Array(1...initialNodes)
    var text = "\(initialNodes)"
    for change in all where change.kind == .join || change.kind == .remove {
      change.apply(to: &members)
      text += " → \(members.count)"
    }
    return text
  }
}
