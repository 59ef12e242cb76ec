internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// The state outside the store on which a transaction or an expiry depends.
struct EntryContext: Sendable {
  /// The version of the entry's writes, or of the state that a read sees.
  var version: LogIndex
  var elapsedMilliseconds: UInt64
  /// The entry's wall time. A read does not use it.
  var wallMilliseconds: UInt64 = 0
  /// The group's version.
  var rules: ClusterVersion
  var intents = SagaIntents()
  /// Only set for a batch of expiries, which skips their keys.
  var parts: [PreparedPart] = []
  /// A read expires nothing. It reports the deadlines instead (`AppliedRead.deadlines`).
  var isRead = false
  /// Only a read has these two, with which it omits the `ExpiredRecords`.
  var expiredThrough: GroupTime = GroupTime(elapsed: 0, wall: 0)
  var mayHaveIntents: Bool = false
  var idempotencyKeyLimit = 0
  /// False for a `RedisEntry`, whose size the leader has checked.
  var hasLimits = true
  /// Only set if the group has a Redis database, or the entry opens one.
  var databases: DatabaseTable?
  /// Whether the entry concerns one history keyspace.
  var hasHistory = false
  /// See `GroupState.writesBlindly`.
  var writesBlindly: Bool = false
  /// The size of the records that the entry may copy into a history.
  var replacedBytes = HistoryLimits.replacedBytes
  /// `nil` in a read, and if the group's version does not permit an `EntryEffects.remainder`.
  var largeWrites: LargeWriteLimits?
  var spaceAllowance: UInt64?
  /// The limit of a `CommandBody.sweep`.
  var sweptRecords: Int?
  /// Whether the entry has only one step, because its `DryRun` has exceeded the allowance.
  var lacksSpace = false
  /// Only set for a batch of expiries in a group with parked sagas.
  var sagas: Boxed<SagaSweep>?
  /// Only a read of a view has these two, because they differ between replicas.
  var counts: CountCache?
  var keyspaceBytes: Int?

  var time: GroupTime { GroupTime(elapsed: elapsedMilliseconds, wall: wallMilliseconds) }
  var leaseKeys: Int { hasHistory ? HistoryLimits.nativeLeaseKeys : TransactionLimits.leaseKeys }

  func deadline(after milliseconds: UInt64) -> ExpiryDeadline {
    ExpiryDeadline(milliseconds: milliseconds, after: elapsedMilliseconds)
  }
}

/// The effects of an `EntryEvaluation`, which the applier commits.
struct EntryEffects: Sendable {
  enum Vote {
    case absent
    indirect case prepared(PreparedPart, PartVote)
  }

  enum Part {
    case absent, unreadable
    indirect case redis(RedisEntry)
  }

  var result = CommandResult.done
  var writes: [OverlaySlot] = []
  /// Due rows of the deadline index that expired nothing.
  var staleRows: [DeadlineRow] = []
  /// The keys of the first records and leases that a lock has kept from expiring.
  var contested: [Footprint] = []
  /// The first remaining row of each queue that was scanned.
  var scannedQueues: [(queue: DeadlineRow.Queue, first: DeadlineRow?)] = []
  var history: [HistoryEffects] = []
  /// The absolute deadlines that a read of a history keyspace has met.
  var deadlines: [(key: Bytes, deadline: ExpiryDeadline)] = []
  var redis: RedisEffects?
  var sagas: Boxed<SagaSweep>?
  var vote = Vote.absent
  /// The cursor of the entry's next step, if it needs one. The last step has the result.
  var remainder: Bytes?
  /// The command of the staged part that this step applies.
  var part = Part.absent
}

/// The part of a log entry that can depend on many records: a transaction or an expiry.
///
/// An evaluation changes nothing, and its effects are a function of the group's state before the
/// entry. It first runs on the event loop. If that would block, the entry is parked and the
/// evaluation runs again on another thread, while the group's state cannot change.
struct EntryEvaluation: Sendable {
  enum Work: Sendable {
    case transaction(Transaction)
    case expire(KeyspaceID, keys: [Bytes])
    case expireDue(DeadlineBounds, HistoryTable)
    indirect case history(HistoryRequest, HistoryHead)
    indirect case redis(RedisEntry)
    indirect case twoPhase(TwoPhaseEvaluation)
    /// A later step of an entry in a history keyspace, with the last `EntryEffects.remainder`.
    indirect case remainder(Bytes, CommandBody, HistoryTable, firstStep: Work)
    case stagedPart(UInt32)

    /// Whether the work is a step of a large write, which is too slow for the event loop.
    var isStep: Bool {
      switch self {
      case .remainder, .stagedPart: true
      default: false
      }
    }

    /// Whether `DecodedEntry.recordsNamed` can supply the records that the work needs.
    var namesRecords: Bool {
      switch self {
      case .transaction, .history, .redis, .twoPhase(.prepare): true
      case .expire, .expireDue, .twoPhase(.write), .remainder, .stagedPart: false
      }
    }
  }

  /// An `expireDue` entry starts no further row once it has visited `StateLimits.expiryRecords`,
  /// deleted this size of keys, or read `TransactionLimits.visitedBytes`. All replicas must agree.
  private static var dueKeyBytes: Int { 1 << 20 }
  /// The number of locked rows that such an entry reports. A later entry reports the others.
  private static var contestedRows: Int { 16 }

  let stateKey: StateKey
  let context: EntryContext
  let work: Work

  /// Throws any `Interruption` other than `failed`.
  func run<Store>(on overlay: inout RecordOverlay<Store>) throws(Interruption) -> EntryEffects {
    if let allowance = context.spaceAllowance {
      return try DryRun.run(self, within: allowance, on: &overlay)
    }
    if case .history = work { return try execute(on: &overlay) }
    if case .twoPhase = work { return try execute(on: &overlay) }
    guard case .transaction(let transaction) = work else {
      var effects = try execute(on: &overlay)
      effects.writes += try IdempotencyTable.writes(after: effects.writes, context, &overlay.source)
      return effects
    }
    guard let id = transaction.idempotencyKey else { return try execute(on: &overlay) }
    let name = IdempotencyRow.name(id, of: transaction)
    let table = try IdempotencyTable(id, under: name, context, &overlay.source)
    if let result = try table.response(&overlay.source) { return EntryEffects(result: result) }
    var effects = try execute(on: &overlay)
    effects.writes += try table.writes(storing: effects.result, &overlay.source)
    return effects
  }

  private func execute<Store>(on overlay: inout RecordOverlay<Store>) throws(Interruption)
    -> EntryEffects
  {
    var effects = EntryEffects()
    if context.databases != nil { effects.redis = RedisEffects() }
    var hasFailed = false
    var entry = RedisEntry?.none
    do throws(Interruption) {
      switch work {
      case .transaction(let transaction):
        var executor = TransactionExecutor<Store>(transaction, context)
        effects.result = try executor.run(on: &overlay)
      case .expire(let keyspace, let keys):
        for key in keys { _ = try overlay.load(KeyName(keyspace, key)) }
      case .history(let request, let head):
        return try HistoryEvaluation.run(request, head, context, on: &overlay.source)
      case .remainder(let cursor, let command, let histories, _):
        return try HistoryEvaluation.resume(
          command, at: cursor, histories, context, on: overlay.source)
      case .twoPhase(let evaluation):
        var own = try evaluation.run(on: &overlay)
        effects.redis?.findOrphans(after: own.writes, nil)
        own.redis = effects.redis
        return own
      case .redis(let written):
        entry = written
        try RedisEffects.write(written, to: &overlay)
      case .stagedPart(let number):
        let read = try LargeWrite.read(part: number, from: &overlay.source)
        entry = read.effects
        effects.remainder = read.remainder
        effects.part = entry.map(EntryEffects.Part.redis) ?? .unreadable
        if let entry { try RedisEffects.write(entry, isPart: true, to: &overlay) }
      case .expireDue(let index, let histories):
        try effects.redis?.count(in: context.databases ?? DatabaseTable(), from: overlay.source)
        try HistoryEvaluation.expireDue(index, histories, context, on: overlay.source, &effects)
        if var sagas: SagaSweep = context.sagas?.value {
          try sagas.run(index, at: context.time, on: overlay.source, &effects)
          effects.sagas = .stored(sagas)
        }
        for bound in index.bounds
        where bound.isLoose || bound.first.deadline.isDue(at: context.time) {
          if bound.first.queue.kind == .sagaTimer { continue }
          // Older entries stop at this queue, although only some replicas may have a loose bound.
          if bound.first.queue.kind == .historyLease, context.rules >= .sixth { continue }
          guard !isExhausted(overlay), bound.first.queue.kind != .historyLease else { break }
          let first = try expire(from: bound.first, &overlay, &effects)
          effects.scannedQueues.append((bound.first.queue, first))
        }
      }
    } catch {
      guard case .failed(let result) = error else { throw error }
      hasFailed = true
      if case .transaction = work { effects.result = result }
    }
    var writes = overlay.takeWrites(hasFailed: hasFailed)
    // A renewal also runs on a full disk, so it leaves the copying of values to an expiry entry.
    if context.hasHistory, case .transaction(let transaction) = work, !transaction.changesKeys {
      writes.removeAll(where: \.hasExpired)
    }
    effects.redis?.findOrphans(after: writes, entry)
    effects.writes = effects.writes.isEmpty ? writes : effects.writes + writes
    return effects
  }

  /// Runs the evaluation on the store, which must contain all earlier entries of the group. Blocks.
  func run<Store: StateStore>(in store: Store) throws(StorageError) -> EntryEffects {
    var overlay = RecordOverlay<Store>(RecordSource(stateKey, .view(try store.makeView())), context)
    do throws(Interruption) {
      return try run(on: &overlay)
    } catch {
      throw error.storageError
    }
  }

  private func isExhausted<Store>(_ overlay: borrowing RecordOverlay<Store>) -> Bool {
    overlay.visitedRecords >= StateLimits.expiryRecords || overlay.writtenBytes >= Self.dueKeyBytes
      || overlay.source.valueBytes >= min(TransactionLimits.visitedBytes, context.replacedBytes)
  }

  /// Consumes the due rows of a queue, and returns its first remaining row.
  private func expire<Store>(
    from first: DeadlineRow, _ overlay: inout RecordOverlay<Store>, _ effects: inout EntryEffects
  ) throws(Interruption) -> DeadlineRow? {
    var rest = KeyRange(from: first.encoded, to: first.queue.end)
    var remaining: Int? = first.queue.kind.isOfRecords ? context.sweptRecords : nil
    // One more row supplies the queue's new bound.
    var chunk: Int = remaining.map { min($0, StateLimits.expiryRecords) + 1 } ?? 4
    var skipped: [DeadlineRow] = []
    while true {
      let (rows, isComplete) = try overlay.source.records(
        .deadlines, in: rest, descending: false, limit: chunk)
      for scanned in rows {
        let row = try overlay.source.decode(scanned.key, DeadlineRow.init(from:))
        guard row.deadline.isDue(at: context.time), !isExhausted(overlay),
          effects.redis?.isExhausted != true, remaining != 0
        else { return skipped.first ?? row }
        if let keys: Footprint = try overlay.lockedKeys(of: row.target) {
          if effects.contested.count < Self.contestedRows { effects.contested.append(keys) }
          skipped.append(row)
          if skipped.count == StateLimits.expiryRecords { return skipped.first }
          continue
        }
        remaining? -= 1
        let hasExpired = try overlay.remove(row.target, isExpiry: true) {
          $0.deadline == row.deadline || StateFault.oldDeadlineObeyed.isPlanted
        }
        // The row of a record with a write intent is written again when the last intent ends.
        if !hasExpired || StateFault.oldDeadlineObeyed.isPlanted { effects.staleRows.append(row) }
        if hasExpired { try effects.redis?.reclaim(row.target, from: overlay.source) }
      }
      guard !isComplete, let last = rows.last else { return skipped.first }
      rest.advance(past: last.key, descending: false)
      chunk = min(4 * chunk, StateLimits.expiryRecords / 2)
    }
  }
}

extension Interruption {
  /// The error for work on a view, which only a storage failure can interrupt.
  var storageError: StorageError {
    if case .storage(let error) = self { error } else { .misuse("read of a view stopped: \(self)") }
  }
}

extension GroupProgress {
  /// The reason why the group cannot run transactions and expiries, if any.
  var transactionRefusal: CommandResult? {
    if !version.rules.allowsTransactions { return .transactionRefused(.oldVersion) }
    return isRestoring ? .restoreRefused(.inProgress) : nil
  }

  /// The group's elapsed time once `entry`, its next entry, is applied.
  func elapsedMilliseconds(at entry: LogEntry) -> UInt64 {
    guard version.rules.countsElapsedTime else { return elapsedMilliseconds }
    guard StateFault.expiryByLogTime.isPlanted else {
      return elapsedMilliseconds + UInt64(entry.elapsedDelta)
    }
    return elapsedMilliseconds + max(entry.logTimeMilliseconds, logTimeMilliseconds)
      - logTimeMilliseconds
  }
}
