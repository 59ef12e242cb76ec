internal import KVBase
internal import KVCommand
internal import KVLog
internal import KVNodeContract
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
}
