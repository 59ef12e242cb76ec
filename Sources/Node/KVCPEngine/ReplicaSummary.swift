package import KVBase
internal import KVRaft
package import KVWire

/// The status of a local replica.
package struct ReplicaSummary: Sendable {
  package let id: ReplicaID
  package let report: NodeReport.Group
  package let configuration: GroupConfiguration
  /// The version of the group's apply rules at the applied index.
  package let version: ClusterVersion

  init(_ raft: borrowing RaftCore, _ applying: ApplyProgress) {
    id = raft.id
    var report = NodeReport.Group(
      group: raft.group, role: raft.role, term: raft.term, leader: raft.leader?.node ?? NodeID(0),
      commit: raft.commitIndex, applied: applying.index, last: raft.lastIndex,
      base: raft.baseIndex, digest: applying.digest)
    configuration = raft.configuration
    if raft.role != .leader {
      let isGrowing =
        configuration.isJoint && configuration.outgoing.count < configuration.voters.count
      report.voters = isGrowing ? configuration.outgoing : configuration.voters
    } else if raft.isConfigurationCommitted, !configuration.isJoint {
      report.voters = configuration.voters
    }
    self.report = report
    version = applying.version
  }
}
