package import KVBase
package import KVCommand

/// How many of a group's voters are live. It counts replicas rather than nodes: a replica on a lost
/// disk is not live, even if its node is up again.
package struct Redundancy: Hashable, Sendable {
  package let live: Int
  package let voters: Int

  package var majority: Int { voters / 2 + 1 }
  /// How many more replicas can fail without losing the majority. Negative if it is already lost.
  package var failuresSurvived: Int { live - majority }
}

extension ClusterMap {
  /// Returns the redundancy of each group if the nodes in `down` are down. For a group that may be
  /// in a joint configuration, returns that of the weaker voter set.
  ///
  /// - Parameter known: The actual voters of the moving groups whose voters cannot change for now.
  package func redundancy(
    without down: [NodeID], known: [GroupID: [ReplicaID]] = [:]
  ) -> [Redundancy] {
    func redundancy(_ voters: [ReplicaID]) -> Redundancy {
      Redundancy(
        live: members.live(of: voters).count { !down.contains($0.node) }, voters: voters.count)
    }
    return replicaSets.enumerated().map { at, set in
      if let voters = known[GroupID(UInt32(at))] { return redundancy(voters) }
      // Replicas of an aborted move may still be voters. Assume the worst case, in which each such
      // replica that is down or lost has taken the place of a live voter.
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
