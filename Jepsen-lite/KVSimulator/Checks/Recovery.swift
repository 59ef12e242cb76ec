import KVBase
import KVCommand
import KVLink
import KVNodeCore

/// The conditions that must hold after the load has ended and all faults are healed: the cluster
/// serves requests, its nodes are connected, and its replicas have converged.
struct Recovery {
  /// Returns the time allowed for recovery after the faults end, in nanoseconds. Runs that change
  /// members or addresses get the most time. Runs with sagas and an ap keyspace also get extra
  /// time, because conflicting sagas must finish before their ap writes can converge.
  static func limit(_ profile: SimulationProfile) -> UInt64 {
    // A receiver keeps an interrupted snapshot for 60 s by its own clock, and a transfer may be
    // interrupted just as the faults end.
    if profile.changesMembers { return 65_000_000_000 }
    // A deleted counter is purged by a round that starts after its runs have ended, and at least
    // 10 s after the previous round. Clock faults can put those ends ahead of the wall clock.
    if profile.apSettings?.conflict == .counter { return 65_000_000_000 }
    // A comparison waits 10 s for a stalled replica, and a transfer as long for a silent one.
    if profile.damagesReplicas { return 30_000_000_000 }
    // A conflicting saga or an election can take many round trips.
    if profile.paths != nil { return 65_000_000_000 }
    // A held element returns after 30 s, and an election can lose the time since the last entry.
    if profile.redis == .queues { return 65_000_000_000 }
    // A watch notices a lost poll only when the poll's wait of 10 s has ended.
    if profile.usesTransactions { return 20_000_000_000 }
    if profile.changesAddresses { return AddressOperator.discoveryLimit }
    return profile.apSettings != nil && profile.workload.hasSagas ? 14_000_000_000 : 8_000_000_000
  }
  /// Time allowed after the last saga has ended for its ap writes to converge, in nanoseconds. The
  /// sagas themselves must end within `limit`.
  static let sagaWritesLimit: UInt64 = 4_000_000_000
  /// Time allowed after the faults end for all nodes to reconnect, in nanoseconds. It covers
  /// detecting a silent peer, backing off after a refused attempt, and timing out a lost attempt.
  /// The extra second covers the restart of a node that crashes in its first write after the faults
  /// end.
  static let reconnectionLimit =
    LinkSettings.toNode.silenceLimit.nanoseconds + LinkSettings.toNode.longestBackoff.nanoseconds
    + LinkSettings.toNode.connectTimeout.nanoseconds + 1_000_000_000

  private let nodes: [SimulatedNode]

  init(_ nodes: [SimulatedNode]) { self.nodes = nodes }

  /// The nodes that are members according to the newest cluster map, or all nodes before bootstrap.
  private var members: [SimulatedNode] {
    guard let map = nodes.newestMap, map.isBootstrapped else { return nodes }
    return nodes.filter { map.member($0.id) != nil }
  }

  func isComplete(_ clients: ClientRunner, _ world: World) -> Bool {
    guard clients.unreadKeys == 0, clients.openOperations == 0,
      members.allSatisfy({ $0.isRunning }), missingConnections(world).isEmpty
    else { return false }
    return divergedGroups(world).isEmpty && unconvergedReplicas(world).isEmpty
      && nodes.allSatisfy { $0.process.leftOver == nil && $0.sagaInProgress == nil }
      && ReplicaDamage.unhealed(nodes, world).isEmpty
      && moveLeftovers(world).isEmpty && members.undiscovered(at: world.time).isEmpty
  }

  private func moveLeftovers(_ world: World) -> [String] {
    guard world.options.profile.changesMembers, let map = nodes.newestMap else { return [] }
    return members.flatMap { MoveLeftovers.find(on: $0, map, world.observer.raft) }
  }

  private func unconvergedReplicas(_ world: World) -> [String] {
    guard world.options.profile.apSettings != nil else { return [] }
    let map = nodes.newestMap
    return world.observer.ap.unconverged(nodes: nodes.map { "\($0.id)" }) { node, partition in
      map?.replicaSets[Int(partition.rawValue) + 1].replica(on: nodes[node].id) != nil
    } + world.observer.holders.undelivered
  }

  func checkConnections(_ world: World) {
    for (from, to) in missingConnections(world) {
      world.violate(
        .connection,
        "\(nodes[from].id) is still not connected to \(nodes[to].id), although all faults were "
          + "healed \(Self.reconnectionLimit / 1_000_000) ms ago")
    }
  }

  /// Reports a violation for each recovery condition that does not hold at the time limit.
  func reportMissing(_ clients: ClientRunner, _ world: World) {
    checkConnections(world)
    for node in members where !node.isRunning {
      world.violate(.liveness, "\(node.id) is not running after all faults were healed")
    }
    if clients.openOperations > 0 || clients.unreadKeys > 0 {
      world.violate(
        .liveness,
        "the final reads did not finish within "
          + "\(Self.limit(world.options.profile) / 1_000_000_000) s after all faults were healed: "
          + "\(clients.openOperations) are pending and \(clients.unreadKeys) have not started")
    }
    for what in unconvergedReplicas(world) {
      world.violate(.convergence, "an ap replica has not converged: \(what)")
    }
    for node in nodes {
      guard let left = node.process.leftOver else { continue }
      world.violate(
        .leftOver, "resource leak: \(node.id) is idle, but these counters are not zero: \(left)")
    }
    for node in nodes {
      if let saga = node.sagaInProgress {
        world.violate(.sagas, "unfinished saga on \(node.id): \(saga)")
      }
    }
    for what in ReplicaDamage.unhealed(nodes, world) { world.violate(.convergence, what) }
    for what in moveLeftovers(world) { world.violate(.leftOver, what) }
    for what in members.undiscovered(at: world.time) { world.violate(.liveness, what) }
    for (group, applied) in divergedGroups(world) {
      world.violate(.convergence, "replicas of g\(group) differ in applied index: \(applied)")
    }
  }

  private func missingConnections(_ world: World) -> [(from: Int, to: Int)] {
    let indexes = members.map(\.index)
    return indexes.flatMap { from in
      indexes.filter {
        $0 != from && !world.transports.network.isConnected(from: from, to: $0)
      }.map { (from, $0) }
    }
  }

  /// Returns the groups whose voters differ in applied index, with each voter's index.
  private func divergedGroups(_ world: World) -> [(group: Int, applied: [UInt64])] {
    let raft = world.observer.raft
    return raft.groups.indices.compactMap { group in
      let indexes = raft.appliedIndexes(of: group)
      let applied = raft.groups[group].voters.map { indexes[$0] }
      return Set(applied).count > 1 ? (group, applied) : nil
    }
  }
}

extension [SimulatedNode] {
  var newestMap: ClusterMap? { compactMap { $0.process.map }.max { $0.epoch < $1.epoch } }

  /// Returns a violation message for each node in this array whose gossip view does not show all
  /// the other nodes as up.
  func undiscovered(at time: UInt64) -> [String] {
    compactMap { node in
      let now = node.now(time).instant
      let up = node.process.withCore { $0.members(thatAre: .up, now: now) } ?? []
      let missing = map(\.id).filter { $0 != node.id && !up.contains($0) }
      return missing.isEmpty ? nil : "gossip on \(node.id) does not report \(missing) as up"
    }
  }
}
