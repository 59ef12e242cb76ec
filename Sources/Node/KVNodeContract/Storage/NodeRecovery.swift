package import KVBase
package import KVCommand
internal import KVLeaderless
package import KVLog
package import KVState

/// The state that a node recovered from disk: the log and the state machine status of each group
/// that it has a replica of. The driver loads this before it creates the core.
package struct NodeRecovery: Sendable {
  package struct Group: Sendable {
    package var group: GroupID
    package var log: RecoveredLog
    package var status: GroupStatus
    /// Set if `status` may be far behind the state that the replica had before the restart.
    package var unconfirmedTail: UnconfirmedTail?

    package init(group: GroupID, log: RecoveredLog, status: GroupStatus) {
      self.group = group
      self.log = log
      self.status = status
    }

    /// Returns the ID of this node's replica: the highest ID for `node` in any configuration in
    /// the log.
    ///
    /// The latest configuration alone is not enough. A new replica catches up through entries from
    /// before it was added, and those may list an earlier replica on the same node. During that
    /// time, the configuration at the start of the log lists the new replica (see `LogRetention`).
    package func identity(on node: NodeID) -> ReplicaID {
      log.configurations.flatMap(\.configuration.members).filter { $0.node == node }.max()
        ?? ReplicaID(node: node)
    }
  }

  /// The recovered Raft groups, sorted by group ID.
  package var groups: [Group]
  /// The ap replicas, after the whole log has been applied to them.
  package var partitions: [APStatus]
  /// The progress and the rows of `PartitionID.holder`.
  package var holder = APStatus(partition: .holder)
  package var held = HolderRows()
  /// State that was found on disk for groups that the log does not know, and was deleted at
  /// startup; see `StateMachines.removeOrphanedState`.
  package var orphanedStates: [OrphanedState] = []

  package init(groups: [Group], partitions: [APStatus] = []) {
    self.groups = groups
    self.partitions = partitions
  }

  /// Combines the logs in `LogStore.recovered` with each group's state, which the driver loads in
  /// `open`.
  package init(
    _ recovered: [(group: GroupID, log: RecoveredLog)],
    open: (GroupID, RecoveredLog) throws(StorageError) -> GroupStatus
  ) throws(StorageError) {
    groups = []
    partitions = []
    for (group, log) in recovered {
      groups.append(Group(group: group, log: log, status: try open(group, log)))
    }
  }

  /// Returns a number above every version that the cluster can have assigned since this directory
  /// was copied.
  package func versionThreshold(wallMilliseconds: UInt64) -> UInt64 {
    let highest = groups.map { $0.log.lastIndex.rawValue + $0.status.versionBase }.max() ?? 0
    return GroupProgress.versionThreshold(after: highest, wallMilliseconds: wallMilliseconds)
  }

  package var meta: Group? { groups.first { $0.group == .meta } }
  package var map: ClusterMap { meta?.status.meta ?? .empty }

  /// Returns the number of the move that added this data directory, which is the ordinal of its
  /// meta group replica. It is 0 for a founder and for a blank directory.
  package func joiningMove(of node: NodeID) -> UInt32 { meta?.identity(on: node).ordinal ?? 0 }

  /// Whether the node holds no replica, because it is new or its disk was lost.
  package var isBlank: Bool { groups.isEmpty }
}
