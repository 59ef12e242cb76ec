internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// The saga rows that a locked group has received. They become its `SagaTable` when the group is
/// activated, so that no saga runs earlier and the activation reads nothing from disk.
struct StagedSagaRows {
  private var values: [KeyName: Bytes] = [:]

  mutating func add(_ row: BackupPage.Row) {
    values[KeyName(row.keyspace, row.key.detached())] = row.value.detached()
  }

  /// The rows in the order of the store.
  fileprivate var rows: [BackupPage.Row] {
    values.sorted { $0.key < $1.key }
      .map { BackupPage.Row(keyspace: $0.key.keyspace, key: $0.key.key, value: $0.value) }
  }
}

/// The apply rules of a restore. See docs/internals/restore.md.
enum GroupRestore {
  /// A record that the caller must write.
  typealias Write = (keyspace: KeyspaceID, key: Bytes, record: Record)

  static func apply(
    _ entry: RestoreEntry, to state: inout GroupState, writes: inout [Write]
  ) throws(StorageError) -> CommandResult {
    if let before = state.meta?.epoch {
      let result = state.meta?.apply(entry) ?? .done
      if state.meta?.epoch != before { state.changed.insert(.map) }
      return result
    }
    let (attempt, isLocked) = (state.progress.restoreAttempt, state.progress.isRestoring)
    switch entry.step {
    case .lock where entry.attempt > attempt:
      guard !state.sagas.hasRows, state.databases.isEmpty else { return .restoreRefused(.notEmpty) }
      (state.progress.restoreAttempt, state.progress.isRestoring) = (entry.attempt, true)
    case .lock where entry.attempt == attempt && isLocked: break
    // The attempt is recorded even if the group is not locked, because its lock may still arrive.
    case .unlock where entry.attempt >= attempt:
      (state.progress.restoreAttempt, state.progress.isRestoring) = (entry.attempt, false)
    case .rows(let encoded) where entry.attempt == attempt && isLocked:
      guard let page = try? BackupPage(decoding: encoded),
        let records = try? RestoredRows.cpRecords(in: page)
      else { return .restoreRefused(.invalidRows) }
      state.progress.isLoading = state.progress.version >= .third
      if StateFault.loadingGroupServesReads.isPlanted { state.progress.isLoading = false }
      for (row, record) in zip(page.rows, records) {
        writes.append((row.keyspace, row.key, record))
        if let head = row.head(in: record) { state.histories.set(head) }
        state.databases.load(row, record)
        if row.isSagaRow { state.stagedSagaRows.add(row) }
        if let scheduled = row.deadlineRow { state.deadlines.inserted(scheduled) }
      }
    case .activate(let activation) where entry.attempt == attempt:
      if isLocked { try activate(&state, activation) }
    default: return .restoreRefused(.outdated)
    }
    return .done
  }

  private static func activate(
    _ state: inout GroupState, _ activation: RestoreEntry.Activation
  ) throws(StorageError) {
    (state.progress.isRestoring, state.progress.isLoading) = (false, false)
    state.progress.versionBase = max(state.progress.versionBase, activation.versionBase)
    if StateFault.versionBaseIgnored.isPlanted { state.progress.versionBase = 0 }
    state.progress.logTimeMilliseconds = max(
      state.progress.logTimeMilliseconds, activation.logTimeMilliseconds)
    // The restored deadlines and the end times of sagas are on the backup's scale.
    state.progress.elapsedMilliseconds = activation.elapsedMilliseconds
    state.histories.restore(at: activation.versionBase, now: activation.elapsedMilliseconds)
    try state.sagas.replace(by: state.stagedSagaRows.rows, dropped: activation.dropped)
    state.stagedSagaRows = StagedSagaRows()
    guard !activation.dropped.isEmpty else { return }
    state.dropped = activation.dropped
    state.changed.insert(.dropped)
  }
}
