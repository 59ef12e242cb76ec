package import KVBase
package import KVCommand

/// How many of a group's voters are live. Replicas are counted and not nodes: one that went with a
/// lost disk is not live, though its node may be up again.
package struct Redundancy: Hashable, Sendable {
  package let live: Int
  package let voters: Int

  package var majority: Int { voters / 2 + 1 }
  /// Further replicas that may fail while a majority is left; negative: none is left.
  package var failuresSurvived: Int { live - majority }
}

extension ClusterMap {
  /// By group, with these nodes down. Of a group that may be in a joint configuration, the weaker
  /// of its two sets of voters.
  package func redundancy(without down: [NodeID]) -> [Redundancy] {
    func redundancy(_ voters: [ReplicaID]) -> Redundancy {
      Redundancy(
        live: members.live(of: voters).count { !down.contains($0.node) }, voters: voters.count)
    }
    return replicaSets.map { set in
      // Replicas of an aborted move may vote yet, each in the place of a live one.
      let aborted = redundancy(set.move?.leaving ?? [])
      let present = Redundancy(
        live: max(0, redundancy(set.voters).live - (aborted.voters - aborted.live)),
        voters: set.voters.count)
      guard set.move?.stage.isJoint ?? false else { return present }
      let next = redundancy(set.nextVoters)
      return next.failuresSurvived < present.failuresSurvived ? next : present
    }
  }
}
