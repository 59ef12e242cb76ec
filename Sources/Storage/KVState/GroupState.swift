internal import KVBase
internal import KVCommand

/// The part of one group's state that is kept in memory: its applied index, Raft configuration,
/// client sessions, sagas and other metadata. The user's records are only in the store.
struct GroupState {
  /// A set of the group's metadata rows, which are written to the store only when they change. The
  /// row with the applied index is not in this set, because every batch with an entry of the group
  /// writes it.
  struct Rows: OptionSet {
    let rawValue: UInt8
    static let configuration = Rows(rawValue: 1)
    static let dropped = Rows(rawValue: 2)
    static let map = Rows(rawValue: 4)
  }

  let key: StateKey
  var progress = GroupProgress()
  var configuration: GroupConfiguration
  var dropped = KeyspaceIDSet()
  var meta: ClusterMap?
  var sessions: SessionTable
  /// The saga table, boxed in a one-element array. The table is large, and `GroupState` is copied
  /// with every batch.
  private var sagaTable: [SagaTable]
  var sagas: SagaTable {
    _read { yield sagaTable[0] }
    _modify { yield &sagaTable[0] }
  }

  /// It is boxed for the same reason.
  private var twoPhaseTable = [TwoPhaseTable()]
  var transactions: TwoPhaseTable {
    _read { yield twoPhaseTable[0] }
    _modify { yield &twoPhaseTable[0] }
  }

  /// It is boxed for the same reason.
  private var largeWriteBox = [LargeWrite()]
  var largeWrite: LargeWrite {
    _read { yield largeWriteBox[0] }
    _modify { yield &largeWriteBox[0] }
  }

  var stagedSagaRows = StagedSagaRows()
  var deadlines = DeadlineBounds()
  var histories = HistoryTable()
  var databases = DatabaseTable()
  /// The sum of the deltas in the applied entries of the last term. It is not stored, and is
  /// complete on that term's leader.
  var millisecondsInTerm: UInt64 = 0
  let idempotencyKeyLimit: Int
  let largeWriteLimits: LargeWriteLimits

  /// The metadata that the current batch changed, and that must be written to the store at its end.
  var changed: Rows = []
  /// Whether the current batch contains an entry of this group.
  private(set) var isTouched = false
  private var journal = SessionJournal()

  init(
    group: GroupID, generation: Generation, configuration: GroupConfiguration, meta: ClusterMap?,
    limits: ReplicaLimits
  ) {
    sessions = SessionTable(limit: limits.sessionsPerGroup)
    idempotencyKeyLimit = limits.idempotencyKeys
    largeWriteLimits = limits.largeWrites
    self.configuration = configuration
    self.meta = meta
    key = StateKey(group, generation)
    sagaTable = [SagaTable(group, limits)]
  }

  var group: GroupID { key.group }
  var generation: Generation { key.generation }

  func isDropped(_ keyspace: KeyspaceID) -> Bool {
    !dropped.isEmpty && dropped.contains(keyspace)
  }

  /// Marks a keyspace as dropped. Returns false if it does not fit in the set of dropped keyspaces.
  mutating func drop(_ keyspace: KeyspaceID) -> Bool {
    guard !isDropped(keyspace) else { return true }
    guard dropped.ranges.count < Limits.droppedKeyspaceRanges || dropped.isAdjacentToRange(keyspace)
    else { return false }
    dropped.insert(keyspace)
    if progress.stagedKeyspace == keyspace { progress.stagedKeyspace = nil }
    if progress.fence?.keyspace == keyspace || progress.fence?.successor == keyspace {
      progress.fence = nil
    }
    changed.insert(.dropped)
    return true
  }

  /// Applies a version entry.
  mutating func raise(to version: ClusterVersion) {
    if !progress.version.rules.marksLineage, version.rules.marksLineage {
      progress.markLineage(awaitsCommand: false)
    }
    progress.version = max(progress.version, version)
    meta?.raise(to: version)
    if meta != nil { changed.insert(.map) }
  }

  /// Applies `CommandBody.raiseVersions`, which preceded the version entry in earlier releases.
  mutating func raiseVersions(to threshold: UInt64) {
    raise(to: .ofVersionThresholds)
    guard progress.recordVersion.rawValue < threshold else { return }
    progress.versionBase = threshold - progress.index.rawValue
    meta?.skipDiscardedLineage(upTo: threshold)
  }

  /// Applies `CommandBody.openHistory` or `CommandBody.raiseRevisions`.
  mutating func changeHistories(by command: CommandBody, wallMilliseconds: UInt64) {
    let time = min(wallMilliseconds, .max / 1000) * 1000
    if case .openHistory(let keyspace, let settings) = command, !isDropped(keyspace) {
      histories.open(keyspace, settings, at: time)
    }
    if case .raiseRevisions(let copiedAt) = command, !progress.isRestoring {
      histories.restore(copiedAt: copiedAt, entryTime: time, now: progress.elapsedMilliseconds)
    }
  }

  /// The queues that may expire rows. A staged keyspace must wait until its rows are complete, and
  /// a fenced one must get no further revision. The timers of sagas wait for room in memory.
  var activeDeadlines: DeadlineBounds {
    let staged = progress.stagedKeyspace
    let fenced = progress.fence?.keyspace
    let defersTimers: Bool = sagas.defersTimers
    guard staged != nil || fenced != nil || defersTimers else { return deadlines }
    return deadlines.excluding {
      $0.keyspace == staged || $0.keyspace == fenced || defersTimers && $0.kind == .sagaTimer
    }
  }

  /// See `ApplyResult.nextDeadline`. Nothing expires during a restore.
  var nextDeadlines:
    (plain: ExpiryDeadline?, unpaced: ExpiryDeadline?, history: ExpiryDeadline?, onlyReceipts: Bool)
  {
    guard !progress.isRestoring else { return (nil, nil, nil, false) }
    var own = histories.isEmpty ? nil : histories.nextToTrim?.trimAt
    if !databases.isEmpty && databases.nextToCount != nil || sagas.needsRefill { own = 0 }
    let all = firstDeadlines(before: own) { $0 != .absoluteRecord }
    let unpaced = firstDeadlines(before: own) { !$0.isPaced }
    let onlyReceipts: Bool = own == nil && deadlines.bounds.count == 1 && deadlines.mayHaveReceipts
    return (all.plain, unpaced.plain, all.history, onlyReceipts)
  }

  /// See `ApplyResult.nextAbsoluteDeadlines`.
  var nextAbsoluteDeadlines: (plain: ExpiryDeadline?, history: ExpiryDeadline?) {
    progress.isRestoring ? (nil, nil) : firstDeadlines(before: nil) { $0 == .absoluteRecord }
  }

  /// Returns the first deadlines in the queues of some kinds. `limit` bounds the plain one.
  private func firstDeadlines(
    before limit: ExpiryDeadline?, where isIncluded: (DeadlineRow.Kind) -> Bool
  ) -> (plain: ExpiryDeadline?, history: ExpiryDeadline?) {
    var plain = limit
    var history: ExpiryDeadline?
    for bound in activeDeadlines.bounds where isIncluded(bound.first.queue.kind) {
      if histories.copiesExpiries(of: bound.first.queue) {
        history = min(history ?? .distantFuture, bound.first.deadline)
      } else {
        plain = min(plain ?? .distantFuture, bound.sweepDeadline)
      }
    }
    return (plain, history)
  }

  var status: GroupStatus {
    var status = GroupStatus(
      generation: generation, appliedIndex: progress.index, appliedTerm: progress.term,
      configuration: configuration, digest: progress.digest,
      logTimeMilliseconds: progress.logTimeMilliseconds,
      sessionCutoffMilliseconds: sessions.cutoffMilliseconds, sessionCount: sessions.count,
      droppedKeyspaces: dropped, meta: meta, version: progress.version)
    status.nextDeadline = nextDeadlines.plain
    status.versionBase = progress.versionBase
    status.lineage = progress.lineage
    status.isLoading = progress.isLoading
    status.stagedKeyspace = progress.stagedKeyspace
    status.isDiscarded = progress.isDiscarded
    status.isQuarantined = progress.isQuarantined
    status.fence = progress.fence
    return status
  }

  /// Marks all of the group's metadata as changed, so that the next `writeRows` stores it.
  mutating func markAllChanged() {
    changed.insert(.configuration)
    if !dropped.isEmpty { changed.insert(.dropped) }
    if meta != nil { changed.insert(.map) }
  }

  /// Records that the current batch contains an entry of this group. Returns false if that was
  /// already recorded.
  mutating func beginBatch() -> Bool {
    guard !isTouched else { return false }
    isTouched = true
    return true
  }

  /// Ends a batch by adding the group's changed metadata and sessions to it, each row once. They
  /// are thus written atomically with the records that they describe.
  mutating func writeRows<Batch: StateBatch>(
    into batch: inout Batch, scratch: inout RowScratch
  ) {
    if !changed.isEmpty { writeMetaRows(into: &batch, scratch: &scratch.value) }
    isTouched = false
    progress.sessionCutoffMilliseconds = sessions.cutoffMilliseconds
    journal.write(progress, &sessions, key: key, into: &batch, scratch: &scratch)
  }

  /// Like `writeRows(into:scratch:)`, for callers outside `apply` that have no scratch buffers.
  mutating func writeRows<Batch: StateBatch>(into batch: inout Batch) {
    var scratch = RowScratch()
    writeRows(into: &batch, scratch: &scratch)
  }

  private mutating func writeMetaRows<Batch: StateBatch>(
    into batch: inout Batch, scratch writer: inout ByteWriter
  ) {
    if changed.contains(.configuration) {
      writer.removeAll()
      configuration.encode(into: &writer)
      batch.put(key: key.meta(.configuration), header: Bytes(), value: Bytes(writer.bytes))
    }
    if changed.contains(.dropped) {
      writer.removeAll()
      GroupMetaFormat.encode(dropped: dropped, into: &writer)
      batch.put(key: key.meta(.droppedKeyspaces), header: Bytes(), value: Bytes(writer.bytes))
    }
    if changed.contains(.map), let meta {
      writer.removeAll()
      meta.encode(into: &writer)
      batch.put(key: key.meta(.map), header: Bytes(), value: Bytes(writer.bytes))
    }
    changed = []
  }
}

extension GroupState {
  /// Loads one copy (generation) of a group's state from a view of the store. Returns `nil` if the
  /// store has no applied index for it. The applied index is never written before the other rows,
  /// except for a snapshot's bulk-loaded rows. The loader must ingest them before this call.
  static func load<View: StateView>(
    _ group: GroupID, _ generation: Generation, from view: View, limits: ReplicaLimits
  ) throws(StorageError) -> GroupState? {
    let key = StateKey(group, generation)
    let progressRows = try view.rows(from: key.meta(.progress), to: key.meta(.configuration))
    guard !progressRows.isEmpty else { return nil }
    guard let configurationRow = try view.get(key.meta(.configuration)) else {
      throw .damaged("state of \(group), generation \(generation): no Raft configuration is stored")
    }
    let droppedRow = try view.get(key.meta(.droppedKeyspaces))
    let mapRow = try view.get(key.meta(.map))
    let sessionRows = try view.rows(from: key.start(of: .session), to: key.start(of: .record))
    var loaded: GroupState
    do throws(WireError) {
      var state = GroupState(
        group: group, generation: generation,
        configuration: try decode(configurationRow, GroupConfiguration.init(from:)),
        meta: try mapRow.map { (row) throws(WireError) in
          try decode(row, ClusterMap.init(from:))
        }, limits: limits)
      if let droppedRow {
        state.dropped = try decode(droppedRow, GroupMetaFormat.dropped(from:))
      }
      for row in sessionRows {
        let client = try StateKey.client(inSuffix: row.suffix)
        _ = state.sessions.insert(try SessionFormat.decode(row.value, client: client))
      }
      state.progress = try state.journal.restore(progressRows, &state.sessions)
      loaded = state
    } catch {
      throw .damaged("state of \(group), generation \(generation): \(error)")
    }
    if loaded.progress.version.rules.allowsTransactions {
      loaded.deadlines = try DeadlineBounds(key, in: view)
    }
    if loaded.progress.version.rules.allowsHistoryKeyspaces {
      loaded.histories = HistoryTable(try HistoryHead.all(of: key, in: view))
      loaded.databases = try DatabaseTable(key, in: view)
    }
    if loaded.progress.version.rules.allowsTwoPhaseCommit {
      loaded.transactions = try TwoPhaseTable(key, in: view)
      loaded.largeWrite = try LargeWrite(key, in: view)
    }
    let sagaRows = try view.sagaRows(of: key)
    if loaded.progress.isRestoring {
      for row in sagaRows { loaded.stagedSagaRows.add(row) }
    } else {
      loaded.sagas = try SagaTable(group, limits, rows: sagaRows)
    }
    return loaded
  }

  /// Decodes a value that must occupy all of `row`.
  static func decode<Value>(
    _ row: Bytes, _ body: (inout ByteReader) throws(WireError) -> Value
  ) throws(WireError) -> Value {
    var reader = ByteReader(row)
    let value = try body(&reader)
    try reader.finish()
    return value
  }
}

extension StateView {
  fileprivate func rows(
    from: Bytes, to: Bytes
  ) throws(StorageError) -> [(suffix: Bytes, value: Bytes)] {
    var rows: [(suffix: Bytes, value: Bytes)] = []
    try scan(from: from, to: to, descending: false) {
      rows.append((StateKey.suffix(of: $0), $1))
      return true
    }
    return rows
  }
}
