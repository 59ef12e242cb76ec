internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// The effects of an entry on a history keyspace, other than changes of keys and leases.
struct HistoryEffects: Sendable {
  var head: HistoryHead
  /// Keys in the keyspace `history`.
  var trimmedRows: [Bytes] = []
  var imported: [RevisionedRecord] = []
  /// The last change of the entry's earlier steps.
  var lastChange: (isExpiry: Bool, ordinal: UInt32)?
}

/// Runs a `HistoryRequest`, for a log entry or for a read. Like any `EntryEvaluation`, it changes
/// nothing.
enum HistoryEvaluation<Store: StateStore> {
  /// Throws any `Interruption` other than `failed`.
  static func run(
    _ request: HistoryRequest, _ head: HistoryHead, _ context: EntryContext,
    on store: inout RecordSource<Store>
  ) throws(Interruption) -> EntryEffects {
    let source = HistorySource(store, head, context)
    // The batch's tables must have one owner, or the first lookup would copy them.
    store.reader = BatchReader()
    defer { swap(&store.reader, &source.store.reader) }
    var effects = EntryEffects()
    do throws(Interruption) {
      var own = HistoryEffects(head: head)
      let body = try execute(request, on: source, &own)
      if own.head != head || head.isImporting { effects.history = [own] }
      if source.changed.keys > 0 { own.head.revision = head.revision.next }
      effects.result = own.head.reply(body)
      effects.writes = source.writes
      effects.remainder = source.remainder(body)
      effects.deadlines = source.deadlines
    } catch {
      guard case .failed(let result) = error else { throw error }
      effects.result = result
    }
    return effects
  }

  /// Runs a later step of a request or an expiry entry. The last step has the entry's result.
  static func resume(
    _ command: CommandBody, at remainder: Bytes, _ table: HistoryTable, _ context: EntryContext,
    on store: RecordSource<Store>
  ) throws(Interruption) -> EntryEffects {
    let cursor = try store.decode(remainder, StepCursor.init(from:))
    guard let head = table[cursor.reply.keyspace] else {
      throw .storage(.damaged("\(cursor.reply.keyspace) has an unfinished entry, but no history"))
    }
    let source = HistorySource(store, head, context, isLaterStep: true)
    let isExpiry = if case .history = command { false } else { true }
    var body = cursor.reply.body
    if case .history(_, .operation(let operation)) = command, case .result(let partial) = body {
      body = .result(
        try OperationExecutor.resume(operation, partial, at: cursor.position, on: source))
    } else {
      try HistoryLeases(source).resume(at: cursor.position, isExpiry: isExpiry)
    }
    var effects = EntryEffects(result: isExpiry ? .done : head.reply(body), writes: source.writes)
    let ordinal = try ChangeLog(source).lastOrdinal()
    effects.history = [HistoryEffects(head: head, lastChange: (isExpiry, ordinal))]
    effects.remainder = source.remainder(body)
    return effects
  }

  private static func execute(
    _ request: HistoryRequest, on source: HistorySource<Store>, _ effects: inout HistoryEffects
  ) throws(Interruption) -> HistoryReply.Body {
    let head = source.head
    let leases = HistoryLeases(source)
    switch request {
    case .load where !head.isImporting, .finishImport where !head.isImporting:
      throw head.refusal(.cannotImport)
    case .load(let records, let granted):
      guard records.allSatisfy({ $0.stamp.modified <= head.revision }) else {
        throw head.refusal(.futureRevision)
      }
      effects.imported = records
      for lease in granted { try leases.grant(lease) }
    case .finishImport: effects.head.isImporting = false
    case _ where head.isImporting: throw head.refusal(.importing)
    case .beginImport(var revision):
      let isUnwritten = head.revision == head.settings.firstRevision
      guard isUnwritten else { throw head.refusal(.cannotImport) }
      // Clients of an earlier keyspace of this name would miss the events below their revisions.
      // Below version 6, the import lowers the revision nevertheless.
      if source.context.rules >= .sixth { revision = max(revision, head.revision) }
      effects.head.revision = revision
      effects.head.floor = revision
      effects.head.oldest = RevisionPosition(revision.next)
      effects.head.isImporting = true
    case .operation(let operation): return .result(try OperationExecutor.run(operation, on: source))
    case .head: break
    case .size:
      guard let bytes = source.context.keyspaceBytes else { throw .needsView }
      return .size(Int64(bytes))
    case .changes(let range, let first, let withPrevious):
      return try ChangeLog(source).changes(in: range, from: first, withPrevious: withPrevious)
    case .versions(let key, let last, let limit):
      return try ChangeLog(source).versions(of: key, through: last, limit: Int(limit))
    case .compact(let floor):
      guard floor > head.floor || floor == 0 && head.floor == 0 else {
        throw head.refusal(.compacted)
      }
      guard floor <= head.revision else { throw head.refusal(.futureRevision) }
      effects.head.compact(to: floor, now: source.context.elapsedMilliseconds)
      if HistoryFault.compactionLowersRevision.isPlanted { effects.head.revision = max(1, floor) }
    case .grant(let lease): try leases.grant(lease)
    case .renew(let ids): return .leases(try leases.renew(ids))
    case .revoke(let id, let prefixes): try leases.revoke(id, prefixes: prefixes)
    case .lease(let id, let prefixes): return try leases.describe(id, prefixes: prefixes)
    case .leases(let after): return .leases(try leases.list(after: after))
    }
    return .done
  }

  /// Performs the part of an expiry entry that concerns history keyspaces. It ends the leases of
  /// the keyspace in `index` that has waited longest, and trims one keyspace.
  static func expireDue(
    _ index: DeadlineBounds, _ table: HistoryTable, _ context: EntryContext,
    on store: RecordSource<Store>, _ effects: inout EntryEffects
  ) throws(Interruption) {
    let now = context.elapsedMilliseconds
    // Bounds differ between replicas, so only the actual first rows may decide.
    var firsts: [(queue: DeadlineRow.Queue, first: DeadlineRow?)] = []
    var earliest: (at: Int, row: DeadlineRow)?
    for bound in index.bounds where bound.first.queue.kind == .historyLease {
      guard bound.isLoose || bound.first.deadline.isDue(at: now) else { continue }
      var first: DeadlineRow?
      let rows = KeyRange(from: bound.first.encoded, to: bound.first.queue.end)
      _ = try store.scan(.deadlines, in: rows, descending: false) { (key, _) throws(Interruption) in
        first = try store.decode(key, DeadlineRow.init(from:))
        return false
      }
      if let first, first.deadline.isDue(at: now),
        first.deadline < (earliest?.row.deadline ?? .distantFuture)
      {
        earliest = (firsts.count, first)
      }
      firsts.append((bound.first.queue, first))
    }
    if let (at, row) = earliest {
      let head = table[row.queue.keyspace] ?? HistoryHead(row.queue.keyspace)
      let source = HistorySource(store, head, context)
      firsts[at].first = try HistoryLeases(source).expire(from: row, staleRows: &effects.staleRows)
      effects.writes += source.writes
      effects.remainder = source.remainder(.done)
    }
    effects.scannedQueues += firsts
    guard let head = table.nextToTrim, head.trimAt.isDue(at: now) else { return }
    effects.history = [try ChangeLog(HistorySource(store, head, context)).trim()]
  }
}

extension HistoryRequest {
  /// The records that the request names, which are worth reading in advance.
  func recordsNamed(in keyspace: KeyspaceID) -> [KeyName] {
    var names = [KeyName]()
    var leases = [HistoryLeaseID]()
    func add(_ keys: KeySelector) {
      if case .key(let key) = keys, names.last?.key != key { names.append(KeyName(keyspace, key)) }
    }
    switch self {
    case .operation(let operation):
      _ = operation.allSatisfy {
        switch $0 {
        case .range(let query): add(query.keys)
        case .delete(let keys, _): add(keys)
        case .transaction(let comparisons, _, _): for each in comparisons { add(each.keys) }
        case .put(let key, _, let lease, _):
          add(.key(key))
          if let lease, lease != 0 { leases.append(lease) }
        }
        return names.count < HistoryLimits.operations
      }
    case .grant(let lease): leases = [lease.id]
    case .renew(let ids): leases = ids
    default: break
    }
    return names + leases.map { KeyName(.history, HistoryRow.lease.key(keyspace, lease: $0)) }
  }
}
