import KVBase
import KVCommand
import KVNodeCore

/// A person who has nodes join, leave, and come back with another disk, while clients and faults go
/// on. One change at a time: the next begins when all replicas have moved. After the load everyone
/// joins again.
struct MemberOperator {
  private static let pause: UInt64 = 100_000_000

  private enum Place: Equatable {
    case member
    /// Added, and not started before the map says with what.
    case joining
    case leaving
    case outside
  }

  private let nodes: [SimulatedNode]
  private var places: [Place]
  private var random: SeededRandom
  /// Nothing is decided by an older map, as a node may have after a crash.
  private var seen = Epoch(0)

  init(_ nodes: [SimulatedNode], forming: Int, random: SeededRandom) {
    self.nodes = nodes
    self.random = random
    places = nodes.indices.map { $0 < forming ? .member : .outside }
  }

  /// Everyone is a member, and nothing moves.
  var isSettled: Bool {
    guard let map = newestMap else { return false }
    return places.allSatisfy { $0 == .member } && !map.isChangingMembers
      && nodes.allSatisfy { $0.process.map?.epoch == map.epoch }
  }

  /// For people: what is not done.
  var unsettled: String {
    guard let map = newestMap else { return "there is no map" }
    let moves = map.replicaSets.enumerated().compactMap { at, set in
      set.move.map { "g\(at) from \(set.voters) to \($0.voters), \($0.stage)" }
    }
    let others = places.indices.filter { places[$0] != .member }.map { "\(nodes[$0].id)" }
    return "no members: \(others), map \(map.epoch), moves \(moves)"
  }

  private var newestMap: ClusterMap? {
    nodes.compactMap { $0.process.map }.max { $0.epoch < $1.epoch }
  }

  mutating func act(_ world: inout World) {
    world.schedule(.operatorTurn, at: world.time + Self.pause)
    guard let map = newestMap, map.isFormed, map.epoch >= seen else { return }
    seen = map.epoch
    for at in nodes.indices { goOn(at, map, &world) }
    guard !map.isChangingMembers, places.allSatisfy({ $0 == .member || $0 == .outside }),
      world.time > 2_000_000_000
    else { return }
    begin(map, &world)
  }

  private mutating func begin(_ map: ClusterMap, _ world: inout World) {
    let outside = places.indices.filter { places[$0] == .outside }
    let members = places.indices.filter { places[$0] == .member }
    if let next = outside.first, world.time >= world.loadEnds || random.chance(1, in: 2) {
      world.observer.counts.memberChanges += 1
      places[next] = .joining
      return
    }
    guard world.time < world.loadEnds, random.chance(1, in: 4) else { return }
    let chosen = members[Int(random.below(UInt64(members.count)))]
    if members.count > 3, random.chance(1, in: 2) {
      world.observer.counts.memberChanges += 1
      places[chosen] = .leaving
    } else if nodes[chosen].isRunning,
      map.member(nodes[chosen].id)?.incarnation == nodes[chosen].configuration.incarnation
    {
      world.observer.counts.memberChanges += 1
      nodes[chosen].process.holdDown()
      nodes[chosen].giveDiskUp(&world)
      places[chosen] = .joining
    }
  }

  private mutating func goOn(_ at: Int, _ map: ClusterMap, _ world: inout World) {
    let node = nodes[at]
    let member = map.member(node.id)
    switch places[at] {
    case .member, .outside: return
    case .leaving:
      guard let member else {
        if !node.hasLeft { node.process.holdDown() }
        node.giveDiskUp(&world)
        (node.isLeaving, node.hasLeft) = (false, false)
        places[at] = .outside
        return
      }
      node.isLeaving = true
      if !member.isLeaving { propose(.removeMember(node.id), &world) }
    case .joining:
      guard let member else {
        let record = MemberRecord(
          node: node.id, incarnation: 0, address: Transports.address(of: at))
        return propose(.addMember(record), &world)
      }
      if member.incarnation != 0, member.incarnation != node.configuration.incarnation {
        return propose(.replaceMember(node.id, incarnation: member.incarnation), &world)
      }
      guard
        let replica = map.replicaSets[0].move?.replica(on: node.id)
          ?? map.replicaSets[0].replica(on: node.id), !member.hasLost(replica)
      else { return }
      node.configuration.members = map.members.map { .init(node: $0.node, address: $0.address) }
      node.configuration.joining = .init(clusterID: map.clusterID, replica: replica)
      node.configuration.recordedDigest = map.clusterID
      node.process.release()
      node.start(&world)
      places[at] = .member
    }
  }

  private func propose(_ command: MetaCommand, _ world: inout World) {
    for node in nodes where node.isRunning { node.propose(command, &world) }
  }
}
