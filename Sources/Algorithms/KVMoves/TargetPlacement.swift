internal import KVBase
internal import KVCommand
internal import KVPlacement

extension ClusterMap {
  /// The placement that the cluster should reach, assuming that the running moves complete. See
  /// `Placement.converged`. A leaving node loses all of its replicas, unless no other node remains.
  var targetPlacement: Placement {
    let copies = Int(replication)
    let placement = Placement(
      replicas: replicaSets.dropFirst().map { set in
        // If the factor has returned to a partition's size, the partition keeps its replicas.
        let isObsolete =
          set.voters.count == copies && set.nextVoters.count != copies && canAbortMove(of: set)
        return (isObsolete ? set.voters : set.nextVoters).map(\.node)
      })
    let staying = members.filter {
      !$0.isLeaving && ($0.directoryID != 0 || placement.load(of: $0.node) > 0)
    }
    guard !staying.isEmpty else { return placement }
    return placement.converged(
      among: staying.map { PlacementMember(node: $0.node, zone: $0.zone) },
      absent: staying.filter { $0.directoryID == 0 }.map(\.node), replication: copies)
  }

  /// Nodes that are expected to join and will then receive replicas.
  var awaitedNodes: [NodeID] { members.filter { $0.isExpected && !$0.isLeaving }.map(\.node) }

  /// The target voters of the meta group: up to `MapLimits.metaVoters` nodes, spread over the
  /// zones. Current voters are kept unless that would worsen the spread.
  ///
  /// Fewer voters can survive the loss of a zone that more would not, as with zones of two, one and
  /// one nodes. The group then shrinks, but never below the replication factor, and not while moves
  /// are paused. Before cluster version 6, a leader of release 0.6.0 would enlarge it again.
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
    let nodes = chosen.map(\.node)
    let least = min(Int(replication), MapLimits.metaVoters)
    let kept: Int = version < .sixth ? nodes.count : movePolicy.isPaused ? voting.count : 0
    let size = (min(max(least, kept), nodes.count)...nodes.count).last {
      survivesZoneLoss(Array(nodes.prefix($0)))
    }
    let voters = Array(nodes.prefix(size ?? nodes.count))
    guard !awaitedNodes.isEmpty else { return voters }
    // If too few voters would remain, a leaving node keeps voting until its replacement has joined.
    let leaving = members.live(of: replicaSets[0].nextVoters).map(\.node).filter {
      member($0)?.isLeaving ?? false
    }
    return voters + leaving.prefix(max(0, least - voters.count))
  }
}
