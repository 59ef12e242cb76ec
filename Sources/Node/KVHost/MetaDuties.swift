internal import KVBase
internal import KVCommand
internal import KVMoves
internal import KVNodeContract

/// Generates the commands that the meta group's leader proposes on its own initiative, one at a
/// time: the first version of the cluster map, the data directory ID and address of each contacted
/// member, and replica moves.
struct MetaDuties: Sendable {
  private var random: SeededRandom
  private var plan = MovePlan()
  /// The cluster map version and the unreachable nodes at the last time that no replica move was
  /// needed. Planning is skipped until one of the two changes.
  private var idleAt: (epoch: Epoch, unreachable: [NodeID])?

  init(random: SeededRandom) { self.random = random }

  /// Discards the move plan, because another leader may follow a different plan in the meantime.
  mutating func leadershipEnded() { (plan, idleAt) = (MovePlan(), nil) }

  mutating func next(
    _ map: ClusterMap, _ peers: borrowing PeerDirectory, own: NodeConfiguration, now: Instant
  ) -> MetaCommand? {
    func met(_ node: NodeID) -> MemberRecord {
      guard node == own.node else { return peers.advertised(by: node) }
      return MemberRecord(node: node, directoryID: own.directoryID, address: own.address)
    }
    guard map.isBootstrapped else {
      let first = Bootstrap.map(own, clusterID: max(1, random.next())) { met($0).directoryID }
      return .bootstrap(first)
    }
    for member in map.members {
      let met = met(member.node)
      let isNew = member.directoryID == 0 && met.directoryID != 0
      let hasMoved =
        member.directoryID == met.directoryID && !met.address.isEmpty
        && member.address != met.address
      let isReplaced = member.lostDirectoryIDs.contains(met.directoryID)
      if !isReplaced, isNew || hasMoved { return .registerMember(met) }
    }
    let unreachable = peers.unreachable(for: HostLimits.moveTargetTimeout, now: now)
    if let idleAt, idleAt == (map.epoch, unreachable) { return nil }
    let move = plan.next(map, unreachable: unreachable)
    if move == nil { idleAt = (map.epoch, unreachable) }
    return move
  }
}
