internal import JepsenSupport

/// The directed network link from one node to another.
struct NodeLink: Hashable, Sendable, Comparable, CustomStringConvertible {
  var from: Int
  var to: Int

  var description: String { "n\(from)→n\(to)" }

  static func < (a: Self, b: Self) -> Bool { (a.from, a.to) < (b.from, b.to) }

  /// Returns every link in a cluster of `nodes` nodes, in sorted order.
  static func all(_ nodes: Int) -> [NodeLink] { nodes > 1 ? among(Array(1...nodes)) : [] }

  static func among(_ nodes: [Int]) -> [NodeLink] {
    nodes.flatMap { from in
      nodes.filter { $0 != from }.map { NodeLink(from: from, to: $0) }
    }
  }
}

/// Selects the nodes that a fault targets. It is chosen before the run and resolved to node numbers
/// when the fault starts.
enum NodeChoice: Hashable, Sendable, CustomStringConvertible {
  case leader
  /// The follower at this zero-based index among the non-leader nodes, wrapping around.
  case follower(Int)
  case explicit([Int])
  /// The leader plus enough other nodes, taken in the given order, to form a majority.
  case majority(order: [Int])

  /// Whether the leader must be known to resolve this choice.
  var needsLeader: Bool {
    switch self {
    case .leader, .follower, .majority: true
    case .explicit: false
    }
  }

  /// Resolves the choice to node numbers. With more than one node, the result is empty if the
  /// choice depends on the leader and no leader is known. Targeting some other node would inject a
  /// different fault than the schedule specifies.
  func nodes(of count: Int, leader: Int?) -> [Int] {
    nodes(among: Array(1...count), leader: leader)
  }

  func nodes(among present: [Int], leader: Int?) -> [Int] {
    if case .explicit(let nodes) = self { return nodes }
    guard let leading = present.count == 1 ? present[0] : leader else { return [] }
    switch self {
    case .leader: return [leading]
    case .follower(let number):
      let others = present.filter { $0 != leading }
      return others.isEmpty ? [leading] : [others[number % others.count]]
    case .explicit(let nodes): return nodes
    case .majority(let order):
      let others = order.filter { $0 != leading && present.contains($0) }
      return ([leading] + others.prefix(present.count / 2)).sorted()
    }
  }

  var description: String {
    switch self {
    case .leader: "the leader"
    case .follower(let number): "follower \(number + 1)"
    case .explicit(let nodes): nodeList(nodes)
    case .majority(let order):
      "a majority (the leader and the first followers in the list \(nodeList(order)))"
    }
  }
}

/// A network partition. The set of cut links is a pure function of the cluster size and the leader.
enum NetworkPartition: Hashable, Sendable, CustomStringConvertible {
  /// Cuts the chosen nodes off from all other nodes, in both directions.
  case isolate(NodeChoice)
  /// Separates the first half of `order`, rounded down, from the rest.
  case halves(order: [Int])
  /// Separates each group from the other groups. A node that is in no group can reach all nodes.
  case groups([[Int]])
  /// Cuts exactly these directed links.
  case links([NodeLink])
  /// Splits the nodes into two sides. Only the last node of `order` can communicate with both.
  case bridge(order: [Int])
  /// Each node reaches only its neighbours in `order`, so every node sees a different majority.
  case ring(order: [Int])
  /// The chosen nodes can send but not receive.
  case deaf(NodeChoice)
  /// The chosen nodes can receive but not send.
  case mute(NodeChoice)

  func cuts(nodes: Int, leader: Int?) -> Set<NodeLink> {
    switch self {
    case .isolate(let choice):
      return crossing(nodes, Set(choice.nodes(of: nodes, leader: leader)))
    case .halves(let order):
      return crossing(nodes, Set(order.prefix(order.count / 2)))
    case .groups(let groups):
      return Set(
        NodeLink.all(nodes).filter { link in
          let from = groups.firstIndex { $0.contains(link.from) }
          let to = groups.firstIndex { $0.contains(link.to) }
          return from != nil && to != nil && from != to
        })
    case .links(let links): return Set(links)
    case .bridge(let order):
      let ends = order.dropLast()
      let part = Set(ends.prefix(ends.count / 2))
      guard let bridge = order.last else { return [] }
      return crossing(nodes, part).filter { $0.from != bridge && $0.to != bridge }
    case .ring(let order):
      var positions: [Int: Int] = [:]
      for (position, node) in order.enumerated() { positions[node] = position }
      return Set(
        NodeLink.all(nodes).filter { link in
          guard let from = positions[link.from], let to = positions[link.to] else { return true }
          let distance = min(abs(from - to), order.count - abs(from - to))
          return distance > Self.ringReach(order.count)
        })
    case .deaf(let choice):
      let hit = Set(choice.nodes(of: nodes, leader: leader))
      return Set(NodeLink.all(nodes).filter { hit.contains($0.to) && !hit.contains($0.from) })
    case .mute(let choice):
      let hit = Set(choice.nodes(of: nodes, leader: leader))
      return Set(NodeLink.all(nodes).filter { hit.contains($0.from) && !hit.contains($0.to) })
    }
  }

  /// In a ring-shaped network partition, the number of neighbours on each side that a node must
  /// reach to form a majority. The result is 1 for five nodes.
  static func ringReach(_ nodes: Int) -> Int { (nodes / 2 + 1) / 2 }

  /// Returns all links between `part` and the remaining nodes, in both directions.
  private func crossing(_ nodes: Int, _ part: Set<Int>) -> Set<NodeLink> {
    Set(NodeLink.all(nodes).filter { part.contains($0.from) != part.contains($0.to) })
  }

  /// The rule that selects the nodes to cut off when the fault starts. `nil` if this kind of
  /// network partition has no such rule.
  var choice: NodeChoice? {
    switch self {
    case .isolate(let choice), .deaf(let choice), .mute(let choice): choice
    case .halves, .groups, .links, .bridge, .ring: nil
    }
  }

  /// Returns this partition with its target resolved to explicit nodes from `present`.
  func resolved(among present: [Int], leader: Int?) -> NetworkPartition {
    let victims = NodeChoice.explicit(choice?.nodes(among: present, leader: leader) ?? [])
    return switch self {
    case .isolate: .isolate(victims)
    case .deaf: .deaf(victims)
    case .mute: .mute(victims)
    case .halves, .groups, .links, .bridge, .ring: self
    }
  }

  /// Returns the nodes that are reported as the fault's targets.
  func nodes(of count: Int, leader: Int?) -> [Int] {
    switch self {
    case .isolate(let choice), .deaf(let choice), .mute(let choice):
      choice.nodes(of: count, leader: leader)
    case .halves(let order): order.prefix(order.count / 2).sorted()
    case .groups(let groups): groups.min { $0.count < $1.count } ?? []
    case .links(let links): Self.targets(of: links)
    case .bridge(let order), .ring(let order): order.sorted()
    }
  }

  /// Returns the nodes that are an end of every link, or else the ends of all links.
  private static func targets(of links: [NodeLink]) -> [Int] {
    let ends = Set(links.flatMap { [$0.from, $0.to] }).sorted()
    let common = ends.filter { node in links.allSatisfy { $0.from == node || $0.to == node } }
    return common.isEmpty ? ends : common
  }

  /// Describes the network partition with explicit node names.
  func text(nodes count: Int, leader: Int?) -> String {
    let hit = nodeList(nodes(of: count, leader: leader))
    switch self {
    case .isolate: return "\(hit) isolated from all other nodes"
    case .halves(let order):
      return "\(hit) cut off from \(nodeList(order.dropFirst(order.count / 2).sorted()))"
    case .groups(let groups):
      return groups.map { nodeList($0) }.joined(separator: " cut off from ")
    case .links(let links):
      return "traffic blocked on " + links.map(\.description).joined(separator: ", ")
    case .bridge(let order):
      let ends = Array(order.dropLast())
      let one = ends.prefix(ends.count / 2)
      let other = ends.dropFirst(ends.count / 2)
      return "\(nodeList(one.sorted())) cut off from \(nodeList(other.sorted())), "
        + "while n\(order.last ?? 0) reaches both sides"
    case .ring(let order):
      return "each node reaches only its neighbours in the ring "
        + order.map { "n\($0)" }.joined(separator: "-")
    case .deaf: return "\(hit) can send to other nodes but can't receive from them"
    case .mute: return "\(hit) can receive from other nodes but can't send to them"
    }
  }

  var description: String {
    switch self {
    case .isolate(let choice): "isolate \(choice)"
    case .groups(let groups):
      "cut " + groups.map { nodeList($0) }.joined(separator: " from ")
    case .links(let links): "cut " + links.map(\.description).joined(separator: ", ")
    case .halves(let order): "split the nodes \(nodeList(order)) into two halves"
    case .bridge(let order):
      "split the nodes \(nodeList(order)) in two, with the last node reaching both sides"
    case .ring(let order): "connect the nodes \(nodeList(order)) in a ring"
    case .deaf(let choice): "\(choice) can't receive"
    case .mute(let choice): "\(choice) can't send"
    }
  }
}
