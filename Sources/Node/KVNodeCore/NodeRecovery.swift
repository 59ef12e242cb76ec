package import KVBase
internal import KVCommand
package import KVLog
package import KVState

/// What a node found on its disk: for each group of which it holds a replica, the log and the
/// state. Read by the interpreter, before the core is made.
package struct NodeRecovery: Sendable {
  package struct Group: Sendable {
    package var group: GroupID
    package var log: RecoveredLog
    package var status: GroupStatus

    package init(group: GroupID, log: RecoveredLog, status: GroupStatus) {
      self.group = group
      self.log = log
      self.status = status
    }

    /// A replica that begins empty.
    init(
      new group: GroupID, generation: Generation, configuration: GroupConfiguration,
      map: ClusterMap?
    ) {
      self.init(
        group: group,
        log: RecoveredLog(
          hardState: HardState(), generation: generation, baseIndex: .zero, baseTerm: .zero,
          lastIndex: .zero, termRuns: [],
          configurations: [IndexedConfiguration(index: .zero, configuration: configuration)]),
        status: GroupStatus(
          generation: generation, appliedIndex: .zero, appliedTerm: .zero,
          configuration: configuration, digest: 0, logTimeMilliseconds: 0,
          sessionFloorMilliseconds: 0, sessionCount: 0, droppedKeyspaces: [], meta: map))
    }
  }

  /// By group.
  package var groups: [Group]
  /// The replicas of the ap plane, with all of the log applied.
  package var partitions: [QuorumStatus]
  /// See `StateMachines.removeLeft`.
  package var left: [LeftState] = []

  package init(groups: [Group], partitions: [QuorumStatus] = []) {
    self.groups = groups
    self.partitions = partitions
  }

  /// What `LogStore.recovered` holds, with the state that the interpreter opens for each group.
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

  /// The node holds no replica: it is new, or its disk was lost.
  package var isBlank: Bool { groups.isEmpty }
}

extension NodeRecovery.Group {
  /// The id of this node's replica: the highest that any configuration of the log has for the node.
  ///
  /// The latest configuration does not suffice. A new replica catches up through entries from
  /// before it was added, and those may name an earlier replica of the same node. The log's base
  /// names the new one meanwhile (see `LogRetention`).
  func identity(on node: NodeID) -> ReplicaID {
    log.configurations.flatMap(\.configuration.members).filter { $0.node == node }.max()
      ?? ReplicaID(node: node)
  }
}
