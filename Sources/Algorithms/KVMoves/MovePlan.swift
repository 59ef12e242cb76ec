package import KVBase
package import KVCommand
internal import KVPlacement

/// Decides which replicas move next, so that every node reaches its quota and a leaving node ends
/// up with no replicas. The meta group's leader proposes the resulting commands one at a time.
///
/// The target placement depends only on the cluster map, so a new leader continues where the
/// previous one stopped. Reachability affects only when a move runs.
package struct MovePlan: Sendable {
  /// The target placement, cached until it is reached, or the members or the factor change. It is
  /// expensive to compute, and caching keeps the moves consistent with `MoveForecast`.
  private var target: (members: [MemberRecord], replication: UInt8, placement: Placement)?

  package init() {}

  /// Whether no move is running or pending, and no node is expected to join.
  package static func isSettled(_ map: ClusterMap) -> Bool {
    map.isBootstrapped && !map.isChangingMembers && !map.members.contains(where: \.isExpected)
      && metaMove(map) == nil && isReached(map.targetPlacement, by: map)
  }

  /// Returns the next command to propose, or `nil` if there is nothing to do now.
  ///
  /// - Parameter unreachable: Nodes that have been unreachable for `HostLimits.moveTargetTimeout`.
  package mutating func next(_ map: ClusterMap, unreachable: [NodeID] = []) -> MetaCommand? {
    guard map.isBootstrapped else { return nil }
    if let move = Self.metaMove(map) { return move }
    let placement = placement(for: map)
    if let move = Self.partitionMove(map, to: placement, unreachable) { return move }
    if let empty = map.members.first(where: map.canDelete) {
      return .deleteMember(empty.node)
    }
    guard map.gatheringNode == nil, map.leaderChoices.asOfMove < map.lastMove,
      !map.isChangingMembers
    else { return nil }
    let choices = map.balancedLeaders(in: map.gatheringZone)
    guard !choices.isEmpty else { return nil }
    return map.gatheringZone.map { .gatherLeadersInZone($0, choices) } ?? .preferLeaders(choices)
  }

  private mutating func placement(for map: ClusterMap) -> Placement {
    if let target, target.members == map.members, target.replication == map.replication,
      !Self.isReached(target.placement, by: map)
    {
      return target.placement
    }
    let placement = map.targetPlacement
    target = (map.members, map.replication, placement)
    return placement
  }

  private static func isReached(_ placement: Placement, by map: ClusterMap) -> Bool {
    zip(map.replicaSets.dropFirst(), placement.replicas).allSatisfy { $0.nextVoters.are(on: $1) }
  }

  /// Returns the move that the meta group needs, if any. Every node has a replica of the meta
  /// group, including a leaving node until all of its other replicas have moved.
  private static func metaMove(_ map: ClusterMap) -> MetaCommand? {
    let set = map.replicaSets[0]
    let learning = set.move?.learners ?? set.learners
    let voters = map.targetMetaVoters
    let learners = map.members.map(\.node).filter { !voters.contains($0) }
    let isLost = map.members.contains { member in
      !member.isLeaving && (set.nextVoters + learning).contains { member.hasLost($0) }
    }
    let isReached = set.nextVoters.are(on: voters) && learning.are(on: learners)
    guard !isReached || isLost, !voters.isEmpty else { return nil }
    return .move(.meta, voters: voters, learners: learners)
  }

  private static func partitionMove(
    _ map: ClusterMap, to placement: Placement, _ unreachable: [NodeID]
  ) -> MetaCommand? {
    let isPaused = map.movePolicy.isPaused
    let hasRoom = map.replicaSets.dropFirst().count { $0.move != nil } < map.movesAtOnce
    let renewed = map.members.filter { $0.directoryID != 0 && $0.firstMove > 0 }
    let awaited = map.awaitedNodes
    var next: MetaCommand?
    for (number, nodes) in placement.replicas.enumerated() where !nodes.isEmpty {
      let group = GroupID(UInt32(number + 1))
      let set = map.replicaSets[number + 1]
      // Do not shrink below the replication factor while an expected node has yet to join.
      let lacksNode =
        nodes.count < min(set.voters.count, Int(map.replication))
        && !awaited.allSatisfy(nodes.contains)
      let wouldWait =
        lacksNode || map.nodesNeeded(toMove: set, to: nodes).contains(where: unreachable.contains)
      if let move = set.move, map.canAbortMove(of: set),
        set.voters.are(on: nodes) || set.incoming.contains(where: { unreachable.contains($0.node) })
      {
        return .abortMove(group, number: move.number)
      }
      // Replacing a lost replica takes priority and ignores the limit on concurrent moves.
      if renewed.live(of: set.nextVoters) != set.nextVoters {
        // Exclude nodes that were declared lost and removed. They would never fill a new replica.
        let gone = map.members.filter { $0.isLeaving && $0.isExpected }
        let present = gone.live(of: set.voters).map(\.node)
        let stays = (isPaused || wouldWait) && !present.isEmpty
        return .move(group, voters: stays ? present : nodes, learners: [])
      }
      guard next == nil, !isPaused, !wouldWait, !set.nextVoters.are(on: nodes),
        set.move == nil ? hasRoom : maySupersedeMove(of: set, map)
      else { continue }
      next = .move(group, voters: nodes, learners: [])
    }
    return next
  }

  /// Whether a running replica move may be replaced by a new plan. Once a move has started to copy
  /// ap data, it is kept so that the data is not copied again. The exception is a move that depends
  /// on a leaving node, which may never respond.
  private static func maySupersedeMove(of set: ReplicaSet, _ map: ClusterMap) -> Bool {
    if map.mustCompleteMove(of: set) { return false }
    if set.move?.stage == .announced || !map.hasHadAPKeyspace { return true }
    return set.nextVoters.contains { replica in
      guard let member = map.member(replica.node), member.isLeaving else { return false }
      return member.hasLost(replica) || !set.voters.contains(replica)
    }
  }
}

extension ClusterMap {
  /// Returns the nodes that must be up for a partition's move to complete: those that gain a
  /// replica and, if the cluster has ever had an ap keyspace, those that have a replica now. A move
  /// that shrinks the group also needs the replicas that it keeps, or it could drop the live ones.
  func nodesNeeded(toMove set: ReplicaSet, to nodes: [NodeID]) -> [NodeID] {
    let holders = members.live(of: set.voters).map(\.node)
    let targets = nodes.count < holders.count ? nodes : nodes.filter { !holders.contains($0) }
    return targets + (hasHadAPKeyspace ? holders : [])
  }
}

extension [ReplicaID] {
  /// Whether the replicas are on exactly these nodes. Order is ignored, because a different
  /// preferred leader does not require a move.
  func are(on nodes: [NodeID]) -> Bool {
    count == nodes.count && allSatisfy { nodes.contains($0.node) }
  }
}
