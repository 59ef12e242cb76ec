package import KVBase
internal import KVCommand
internal import KVLog
package import KVNodeContract
internal import KVState

extension NodeRecovery.Group {
  /// Creates the recovery state of a new, empty replica.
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
        sessionCutoffMilliseconds: 0, sessionCount: 0, droppedKeyspaces: [], meta: map))
  }

  /// Returns the ID of this node's replica: the highest ID for `node` in any configuration in the
  /// log.
  ///
  /// The latest configuration alone is not enough. A new replica catches up through entries from
  /// before it was added, and those may list an earlier replica on the same node. During that time,
  /// the configuration at the start of the log lists the new replica (see `LogRetention`).
  package func identity(on node: NodeID) -> ReplicaID {
    log.configurations.flatMap(\.configuration.members).filter { $0.node == node }.max()
      ?? ReplicaID(node: node)
  }
}
