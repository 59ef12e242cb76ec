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

/// The apply rules of a restore. See Sources/Client/KVBackupClient/Restores/README.md.
enum GroupRestore {
  static func apply(
    _ entry: RestoreEntry, wallMilliseconds: UInt64, to state: inout GroupState,
    _ records: inout BatchRecords
  ) throws(StorageError) -> CommandResult {
    if let before = state.meta?.epoch {
      let result = state.meta?.apply(entry) ?? .done
      if state.meta?.epoch != before { state.changed.insert(.map) }
      return result
    }
    let isNew = entry.attempt > state.progress.restoreAttempt
    let isCurrent = entry.attempt == state.progress.restoreAttempt
    let isLocked = state.progress.isRestoring
    // A group that looks empty can still have expired rows, which the restored time would revive.
    let hasSweptRows = isLocked && state.progress.expiredThrough != 0
    switch entry.step {
    case .lock where isNew, .lockUsed where isNew:
      let isUnused = !state.sagas.hasRows && state.databases.isEmpty
      guard entry.step == .lock ? isUnused : state.sagas.isIdle, state.transactions.isEmpty else {
        return .restoreRefused(.notEmpty)
      }
      state.progress.restoreAttempt = entry.attempt
      state.progress.isRestoring = true
    case .lock where isCurrent && isLocked, .lockUsed where isCurrent && isLocked: break
    case .clear where isNew || isCurrent && isLocked:
      guard isNew || !state.progress.isLoading else { break }
      state.progress.restoreAttempt = entry.attempt
      state.progress.isRestoring = true
      try clear(&state, &records)
    // The attempt is recorded even if the group is not locked, because its lock may still arrive.
    case .unlock where isNew || isCurrent:
      state.progress.restoreAttempt = entry.attempt
      state.progress.isRestoring = false
      // A replica that has restarted under the lock has staged the rows of the ended sagas.
      guard case let rows = state.stagedSagaRows.rows, !rows.isEmpty else { break }
      try state.sagas.replace(by: rows, dropped: [])
      state.stagedSagaRows = StagedSagaRows()
    case .rows(let encoded) where isCurrent:
      if hasSweptRows { try clear(&state, &records) }
      return store(encoded, in: &state, &records)
    case .activate(let activation) where isCurrent:
      if hasSweptRows { try clear(&state, &records) }
      if isLocked { try activate(&state, activation) }
    case .open(let keyspace) where !isLocked && !state.isDropped(keyspace):
      guard isNew || isCurrent && state.progress.stagedKeyspace == keyspace else {
        return .restoreRefused(.outdated)
      }
      state.progress.restoreAttempt = entry.attempt
      state.progress.stagedKeyspace = keyspace
      // No partition uses more than one version per microsecond.
      let time = LogIndex(min(wallMilliseconds, .max / 8000) * 1000)
      return .transaction(
        TransactionResult(
          version: max(state.progress.recordVersion, time), succeeded: true,
          elapsedMilliseconds: state.progress.elapsedMilliseconds, results: []))
    case .seal(let keyspace, let version) where isCurrent && !state.isDropped(keyspace):
      guard state.progress.stagedKeyspace == keyspace else { break }
      seal(keyspace, at: version, in: &state)
    case .inspect(let keyspace): return GroupFence.inspect(keyspace, in: state)
    case .fence(let fence): return GroupFence.set(fence, in: &state)
    default: return .restoreRefused(.outdated)
    }
    return .done
  }

  private static func seal(_ keyspace: KeyspaceID, at version: UInt64, in state: inout GroupState) {
    state.progress.stagedKeyspace = nil
    state.raiseVersions(to: version)
    guard var head = state.histories[keyspace] else { return }
    let now = state.progress.elapsedMilliseconds
    head.restore(atMicroseconds: version, now: now)
    // The revision of the replaced keyspace can be ahead of the clock. Its watchers resume at the
    // next one, which must be below the floor.
    if let fence = state.progress.fence, fence.successor == keyspace,
      let resumed = state.histories[fence.keyspace]?.revision.next, head.revision <= resumed
    {
      head.revision = resumed.next
      head.compact(to: head.revision, now: now)
    }
    state.histories.set(head)
  }

  /// A locked group takes any rows, and another group only those of its staged keyspace.
  private static func store(
    _ encoded: Bytes, in state: inout GroupState, _ records: inout BatchRecords
  ) -> CommandResult {
    let isLocked = state.progress.isRestoring
    let staged = state.progress.stagedKeyspace
    let takesAny = isLocked || StateFault.sealedGroupTakesRows.isPlanted && staged == nil
    guard takesAny || staged != nil else { return .restoreRefused(.outdated) }
    guard let page = try? BackupPage(decoding: encoded),
      let restored = try? RestoredRows.cpRecords(in: page),
      takesAny || page.rows.allSatisfy({ $0.owner == staged })
    else { return .restoreRefused(.invalidRows) }
    // Below version 3, only a node's cluster map refuses reads during a restore.
    state.progress.isLoading = isLocked && state.progress.version.rules.marksLineage
    if StateFault.loadingGroupServesReads.isPlanted { state.progress.isLoading = false }
    for (row, record) in zip(page.rows, restored) {
      if let head = row.head(in: record) { state.histories.set(head) }
      state.databases.load(row, record)
      if row.isSagaRow { state.stagedSagaRows.add(row) }
      if let scheduled = row.deadlineRow { state.deadlines.inserted(scheduled) }
      records.store(record, row.keyspace, row.key, of: state.key, isBlind: true)
      records.reader.writes.note(state.group, row.keyspace, row.key, record)
      // A recovered or converted backup has no deadline index, so the records supply its rows.
      records.reschedule(KeyName(row.keyspace, row.key), from: 0, to: record.deadline, of: &state)
    }
    return .done
  }

  private static func clear(
    _ state: inout GroupState, _ records: inout BatchRecords
  ) throws(StorageError) {
    records.batch.deleteRange(from: state.key.start(of: .record), to: state.key.start(of: .hint))
    // Later entries of this batch would still find the deleted records in the store.
    records.batch.close()
    state.progress.isLoading = false
    state.progress.stagedKeyspace = nil
    state.progress.fence = nil
    state.progress.expiredThrough = 0
    state.deadlines = DeadlineBounds()
    state.largeWrite = LargeWrite()
    state.stagedSagaRows = StagedSagaRows()
    state.histories = HistoryTable()
    state.databases = DatabaseTable()
    let old = exchange(&state.transactions, with: TwoPhaseTable())
    state.transactions.events =
      old.events + old.runs.map { .ended($0.id) } + old.parts.map { .unlocked($0.run) }
    try state.sagas.replace(by: [], dropped: [])
  }

  private static func activate(
    _ state: inout GroupState, _ activation: RestoreEntry.Activation
  ) throws(StorageError) {
    state.progress.isRestoring = false
    state.progress.isLoading = false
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
