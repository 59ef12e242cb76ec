internal import KVBase
internal import KVCommand
internal import KVPlacement

extension ClusterMap {
  /// Where the partitions should be, computed from where the moves under way take them: a node with
  /// less than its share gets the rest, and a node that leaves gives up all that it holds.
  var targetPlacement: Placement {
    func placed(_ record: MemberRecord) -> PlacementMember {
      PlacementMember(node: record.node, zone: record.zone)
    }
    let copies = Int(replication)
    var placement = Placement(replicas: replicaSets.dropFirst().map { $0.nextVoters.map(\.node) })
    let takers = members.filter { $0.incarnation != 0 && !$0.isLeaving }
    let holders = members.filter { placement.load(of: $0.node) > 0 }
    var present = holders.map(placed)
    let underloaded = placement.underloaded(among: present, replication: copies)
    for taker in takers where underloaded.contains(taker.node) || !holders.contains(taker) {
      let others = present.filter { $0.node != taker.node }
      placement = placement.adding(placed(taker), to: others, replication: copies)
      present = others + [placed(taker)]
    }
    for leaver in holders where leaver.isLeaving && present.count > 1 {
      placement = placement.removing(leaver.node, from: present, replication: copies)
      present.removeAll { $0.node == leaver.node }
    }
    return placement
  }

  /// Nodes that will take replicas once they have come.
  var awaitedNodes: [NodeID] { members.filter { $0.isExpected && !$0.isLeaving }.map(\.node) }

  /// Who should vote in the meta group: up to `Limits.metaVoters` nodes, spread over the zones.
  /// Present voters stay where that costs no spread.
  var targetMetaVoters: [NodeID] {
    let voting = replicaSets[0].nextVoters.map(\.node)
    let staying = members.filter { !$0.isLeaving && !$0.isExpected }
    var candidates =
      voting.compactMap { node in staying.first { $0.node == node } }
      + staying.filter { !voting.contains($0.node) && $0.incarnation != 0 }
    var chosen: [MemberRecord] = []
    func votersInZone(of member: MemberRecord) -> Int { chosen.count { $0.zone == member.zone } }
    while chosen.count < Limits.metaVoters,
      let next = candidates.min(by: { votersInZone(of: $0) < votersInZone(of: $1) })
    {
      chosen.append(next)
      candidates.removeAll { $0.node == next.node }
    }
    guard !awaitedNodes.isEmpty else { return chosen.map(\.node) }
    // Where too few would be left, one that leaves votes until its successor has come.
    let leaving = members.live(of: replicaSets[0].nextVoters).map(\.node).filter {
      member($0)?.isLeaving ?? false
    }
    return chosen.map(\.node)
      + leaving.prefix(max(0, min(Int(replication), Limits.metaVoters) - chosen.count))
  }
}
