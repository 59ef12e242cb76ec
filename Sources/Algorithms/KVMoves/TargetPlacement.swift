internal import KVBase
internal import KVCommand
internal import KVPlacement

extension ClusterMap {
  /// The placement that the cluster should reach, assuming that the running moves complete. Nodes
  /// with less than their fair share gain replicas. A leaving node loses all of its replicas,
  /// unless no other node remains. Every partition gets `replication` replicas, or one per node.
  var targetPlacement: Placement {
    func placed(_ record: MemberRecord) -> PlacementMember {
      PlacementMember(node: record.node, zone: record.zone)
    }
    let copies = Int(replication)
    var placement = Placement(
      replicas: replicaSets.dropFirst().map { set in
        // If the factor has returned to a partition's size, the partition keeps its replicas.
        let isObsolete =
          set.voters.count == copies && set.nextVoters.count != copies && canAbortMove(of: set)
        return (isObsolete ? set.voters : set.nextVoters).map(\.node)
      })
    let takers = members.filter { $0.directoryID != 0 && !$0.isLeaving }
    var holders = members.filter { placement.load(of: $0.node) > 0 }
    // The factor has changed if a partition has a size that too few nodes cannot explain.
    let staying = members.filter { takers.contains($0) || holders.contains($0) && !$0.isLeaving }
    let sizes = min(copies, holders.count { !$0.isLeaving })...copies
    if !staying.isEmpty, placement.replicas.contains(where: { !sizes.contains($0.count) }) {
      placement = placement.resized(to: copies, among: staying.map(placed))
      holders = staying
    }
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

  /// Nodes that are expected to join and will then receive replicas.
  var awaitedNodes: [NodeID] { members.filter { $0.isExpected && !$0.isLeaving }.map(\.node) }

  /// The target voters of the meta group: up to `MapLimits.metaVoters` nodes, spread over the
  /// zones. Current voters are kept unless that would worsen the spread.
  var targetMetaVoters: [NodeID] {
    let voting = replicaSets[0].nextVoters.map(\.node)
    let staying = members.filter { !$0.isLeaving && !$0.isExpected }
    var candidates =
      voting.compactMap { node in staying.first { $0.node == node } }
      + staying.filter { !voting.contains($0.node) && $0.directoryID != 0 }
    var chosen: [MemberRecord] = []
    func votersInZone(of member: MemberRecord) -> Int { chosen.count { $0.zone == member.zone } }
    while chosen.count < MapLimits.metaVoters,
      let next = candidates.min(by: { votersInZone(of: $0) < votersInZone(of: $1) })
    {
      chosen.append(next)
      candidates.removeAll { $0.node == next.node }
    }
    guard !awaitedNodes.isEmpty else { return chosen.map(\.node) }
    // If too few voters would remain, a leaving node keeps voting until its replacement has joined.
    let leaving = members.live(of: replicaSets[0].nextVoters).map(\.node).filter {
      member($0)?.isLeaving ?? false
    }
    return chosen.map(\.node)
      + leaving.prefix(max(0, min(Int(replication), MapLimits.metaVoters) - chosen.count))
  }
}
