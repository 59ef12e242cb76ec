package import KVBase
package import KVCommand
internal import KVPlacement

extension ClusterMap {
  /// The changes of preferred leader that would spread leadership evenly over the nodes.
  package var balancedLeaders: [LeaderChoice] { balancedLeaders(in: nil) }

  /// The same for the nodes of `zone`. A partition without a voter there may use any node.
  package func balancedLeaders(in zone: String?) -> [LeaderChoice] {
    let groups = replicaSets.indices.dropFirst().map { GroupID(UInt32($0)) }
    let present = zip(groups, replicaSets.dropFirst()).map { group, set in
      let voters: [NodeID] = set.voters.map(\.node)
      let inZone: [NodeID] = voters.filter { zone != nil && member($0)?.zone == zone }
      let nodes: [NodeID] = inZone.isEmpty ? voters : inZone
      let preferred = preferredLeader(of: group)
      return nodes.filter { $0 == preferred } + nodes.filter { $0 != preferred }
    }
    let balanced = Placement(replicas: present).balancingLeaders(over: members.map(\.node))
    return groups.indices.compactMap { at in
      guard let node = balanced.replicas[at].first, node != preferredLeader(of: groups[at]) else {
        return nil
      }
      return LeaderChoice(groups[at], node)
    }
  }

  /// Returns the node that should lead `group`, which may be its current `leader`. `nil` also means
  /// that the leader stays.
  ///
  /// Normally this is the preferred leader. A group keeps its leader during a replica move, because
  /// a new leader would restart the snapshot transfer. A leader whose node is being drained, or
  /// whose own replica is moving away, transfers leadership even during a move, provided that an
  /// eligible voter is not in `down`. Gathered leaders pass to the lowest ID, to stay together.
  /// A `sick` node counts as drained, provided that a healthy voter can lead. Otherwise only those
  /// that are `cutOff` from a peer do, provided that any other voter can lead.
  ///
  /// If the leaders are gathered in a zone, any node there takes the place of a preferred leader
  /// that cannot lead, or that moves have left outside the zone.
  package func nextLeader(
    of group: GroupID, after leader: NodeID, avoiding down: [NodeID], sick: [NodeID] = [],
    cutOff: [NodeID] = []
  ) -> NodeID? {
    guard let set = replicaSet(of: group), let preferred = preferredLeader(of: group) else {
      return nil
    }
    let running: [NodeID] = members.live(of: set.voters).map(\.node).filter { !down.contains($0) }
    var eligible = set.nextVoters.map(\.node).filter { member($0)?.state == .active }
    for avoided in [cutOff, sick]
    where eligible.contains(where: { running.contains($0) && !avoided.contains($0) }) {
      eligible.removeAll(where: avoided.contains)
    }
    var ready: [NodeID] = running.filter(eligible.contains)
    let inZone: [NodeID] = ready.filter { group != .meta && member($0)?.zone == gatheringZone }
    // Until the next move, a preferred leader outside the zone is the operator's exception.
    let mayStay: [NodeID] = leaderChoices.asOfMove < lastMove ? inZone : ready
    if !inZone.isEmpty, !mayStay.contains(preferred) {
      if eligible.contains(leader), inZone.contains(leader) || set.move != nil { return nil }
      ready = inZone
    } else if eligible.contains(leader) {
      return set.move == nil && eligible.contains(preferred) ? preferred : nil
    }
    guard !ready.isEmpty else { return nil }
    if ready.contains(preferred) { return preferred }
    return leader == gatheringNode ? ready.min() : ready[Int(group.rawValue) % ready.count]
  }
}
