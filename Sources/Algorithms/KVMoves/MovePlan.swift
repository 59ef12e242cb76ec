package import KVBase
package import KVCommand
internal import KVPlacement

/// Decides which replicas move next, so that every node gets its share and a node that leaves holds
/// nothing in the end. The leader of the meta group proposes what it says, one command at a time.
///
/// Where replicas belong follows from the map alone, so the next leader goes on where this one
/// stopped. Which nodes are reachable decides only when a move runs.
package struct MovePlan: Sendable {
  /// The target is kept while the members stay the same: it takes long to compute, and it is what
  /// `MoveForecast` has shown.
  private var target: (members: [MemberRecord], placement: Placement)?

  package init() {}

  /// Nothing is moving or left to move, and no node is expected.
  package static func isSettled(_ map: ClusterMap) -> Bool {
    map.isFormed && !map.isChangingMembers && !map.members.contains(where: \.isExpected)
      && metaMove(map) == nil && isReached(map.targetPlacement, by: map)
  }

  /// `unreachable`: nodes that have been so for `Limits.moveTargetTimeout`.
  package mutating func next(_ map: ClusterMap, unreachable: [NodeID] = []) -> MetaCommand? {
    guard map.isFormed else { return nil }
    if let move = Self.metaMove(map) { return move }
    let placement = placement(for: map)
    if let move = Self.partitionMove(map, to: placement, unreachable) { return move }
    if let empty = map.members.first(where: map.canForget) {
      return .forgetMember(empty.node)
    }
    guard map.leaderChoices.asOfMove < map.lastMove, !map.isChangingMembers else { return nil }
    let choices = map.balancedLeaders
    return choices.isEmpty ? nil : .preferLeaders(choices)
  }

  private mutating func placement(for map: ClusterMap) -> Placement {
    if let target, target.members == map.members, !Self.isReached(target.placement, by: map) {
      return target.placement
    }
    let placement = map.targetPlacement
    target = (map.members, placement)
    return placement
  }

  private static func isReached(_ placement: Placement, by map: ClusterMap) -> Bool {
    zip(map.replicaSets.dropFirst(), placement.replicas).allSatisfy { $0.nextVoters.are(on: $1) }
  }

  /// Every node has a replica of the map, also one that leaves, until it has handed all over.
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
    let renewed = map.members.filter { $0.incarnation != 0 && $0.firstMove > 0 }
    let awaited = map.awaitedNodes
    var next: MetaCommand?
    for (number, nodes) in placement.replicas.enumerated() where !nodes.isEmpty {
      let group = GroupID(UInt32(number + 1))
      let set = map.replicaSets[number + 1]
      // No copy is given up for lack of a node that is about to come.
      let lacksNode = nodes.count < set.voters.count && !awaited.allSatisfy(nodes.contains)
      let wouldWait =
        lacksNode || map.nodesNeeded(toMove: set, to: nodes).contains(where: unreachable.contains)
      if let move = set.move, map.canAbortMove(of: set),
        set.voters.are(on: nodes) || set.incoming.contains(where: { unreachable.contains($0.node) })
      {
        return .abortMove(group, number: move.number)
      }
      // A missing copy comes before all else, whatever the limit is.
      if renewed.live(of: set.nextVoters) != set.nextVoters {
        // A node that was removed as lost would never fill a new replica.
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

  /// What has been copied is not copied again for another plan, unless the move depends on a node
  /// that leaves, and that may never answer.
  private static func maySupersedeMove(of set: ReplicaSet, _ map: ClusterMap) -> Bool {
    if set.move?.stage == .announced || !map.hasHadQuorums { return true }
    return set.nextVoters.contains { replica in
      guard let member = map.member(replica.node), member.isLeaving else { return false }
      return member.hasLost(replica) || !set.voters.contains(replica)
    }
  }
}

extension ClusterMap {
  /// The nodes without any one of which a move of a partition does not end: those that get a
  /// replica and, where ap replicas move, all that have or keep one.
  func nodesNeeded(toMove set: ReplicaSet, to nodes: [NodeID]) -> [NodeID] {
    let holders = members.live(of: set.voters).map(\.node)
    return nodes.filter { !holders.contains($0) } + (hasHadQuorums ? holders : [])
  }
}

extension [ReplicaID] {
  /// In any order: who is to lead is no reason to move anything.
  func are(on nodes: [NodeID]) -> Bool {
    count == nodes.count && allSatisfy { nodes.contains($0.node) }
  }
}
