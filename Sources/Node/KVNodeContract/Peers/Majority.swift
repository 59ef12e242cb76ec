package import KVBase
package import KVCommand

extension ClusterMap {
  /// Whether the other members are the majority if the `absent` ones are cut off from them. This is
  /// the rule for every decision that concerns a whole node instead of one group.
  ///
  /// Only voters count, so a member without a vote changes nothing. The side on which more
  /// partitions have a quorum is the majority, and the meta group breaks a tie. Two sides of a
  /// network partition therefore cannot both be the majority, and a side that keeps every quorum
  /// always is, however few of the members it has.
  package func hasMajority(without absent: [NodeID]) -> Bool {
    guard !absent.isEmpty, let meta: ReplicaSet = replicaSets.first else { return true }
    let lead: Int = replicaSets.dropFirst().reduce(0) { $0 + $1.lead(over: absent).signum() }
    return lead == 0 ? meta.hasMajority(without: absent) : lead > 0
  }

  /// Whether `node` has a voter in any group.
  package func hasVoter(on node: NodeID) -> Bool {
    replicaSets.contains { set in set.voters.contains { $0.node == node } }
  }
}

extension ReplicaSet {
  package func hasMajority(without absent: [NodeID]) -> Bool { lead(over: absent) > 0 }

  /// The number by which the other voters exceed those on the `absent` nodes.
  fileprivate func lead(over absent: [NodeID]) -> Int {
    voters.count - 2 * voters.count { absent.contains($0.node) }
  }
}
