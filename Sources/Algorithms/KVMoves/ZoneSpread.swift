package import KVBase
package import KVCommand

extension ClusterMap {
  /// The groups that have more voters in one zone than the zones of the members require. The moves
  /// of `MovePlan` repair them.
  package var misplacedGroups: [GroupID] {
    let zones = members.filter { !$0.isLeaving && $0.directoryID != 0 }.map(\.zone).sorted()
    guard zones.first != zones.last else { return [] }
    var sizes: [Int] = []
    for at in zones.indices {
      if at == 0 || zones[at] != zones[at - 1] { sizes.append(0) }
      sizes[sizes.count - 1] += 1
    }
    return replicaSets.indices.filter { at in
      let voters = replicaSets[at].voters.map(\.node)
      guard at > 0 else { return !survivesZoneLoss(voters) && survivesZoneLoss(targetMetaVoters) }
      let lowerLimit = mostInOneZone(voters) - 1
      return sizes.reduce(0) { $0 + min($1, lowerLimit) } >= voters.count
    }.map { GroupID(UInt32($0)) }
  }

  /// Whether a majority of `voters` remains after the loss of any one zone, if the nodes in `lost`
  /// are already gone.
  func survivesZoneLoss(_ voters: [NodeID], without lost: [NodeID] = []) -> Bool {
    let live = voters.filter { !lost.contains($0) }
    return live.count - mostInOneZone(live) > voters.count / 2
  }

  private func mostInOneZone(_ nodes: [NodeID]) -> Int {
    let zones = nodes.map { member($0)?.zone }
    return zones.map { zone in zones.count { $0 == zone } }.max() ?? 0
  }
}
