internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga

/// Runs one transaction on an overlay, for a log entry or for a read. See
/// Sources/Storage/KVState/Transactions/README.md.
struct TransactionExecutor<Store: StateStore> {
  typealias Overlay = RecordOverlay<Store>

  private let transaction: Transaction
  /// Whether sagas have intents and the transaction can write, so that their locks refuse it.
  private let respectsLocks: Bool
  private let context: EntryContext
  private var returnedBytes = 0
  /// Whether the remaining operations are puts that need no record.
  private var isBlind: Bool = false

  /// For a part, `isReadOnly` describes the whole transaction.
  init(_ transaction: Transaction, _ context: EntryContext, isReadOnly: Bool? = nil) {
    self.transaction = transaction
    self.context = context
    respectsLocks = !context.intents.isEmpty && !(isReadOnly ?? transaction.isReadOnly)
  }

  mutating func run(on overlay: inout Overlay) throws(Interruption) -> CommandResult {
    var succeeded = true
    // All comparisons are evaluated, so that their order does not decide which keys are touched.
    for comparison in transaction.comparisons where !StateFault.comparisonsIgnored.isPlanted {
      let at = try load(comparison.key, &overlay)
      guard let holds = comparison.holds(for: overlay.slots[at].record, rules: context.rules) else {
        throw refusal(.notANumber)
      }
      if !holds { succeeded = false }
    }
    let branch = succeeded ? transaction.then : transaction.otherwise
    var results: [OperationResult] = []
    results.reserveCapacity(branch.count)
    let firstBlindPut: Int = context.writesBlindly ? branch.firstBlindPut : branch.count
    for operation in branch {
      isBlind = results.count >= firstBlindPut
      let result = try execute(operation, &overlay)
      if case .mutated(let failure) = result, !failure.isEffective {
        throw .failed(
          .transactionFailed(succeeded: succeeded, operation: UInt8(results.count), failure))
      }
      try overlay.checkLimits()
      guard returnedBytes <= TransactionLimits.returnedBytes else { throw refusal(.tooLarge) }
      results.append(result)
    }
    return .transaction(
      TransactionResult(
        version: context.version, succeeded: succeeded,
        elapsedMilliseconds: context.elapsedMilliseconds, results: results))
  }

  private mutating func execute(
    _ operation: TransactionOperation, _ overlay: inout Overlay
  ) throws(Interruption) -> OperationResult {
    switch operation {
    case .get(let key):
      let at = try load(key, &overlay)
      returnedBytes += overlay.slots[at].record?.value.count ?? 0
      return .record(overlay.slots[at].record)
    case .range(let range, let limit, let descending, let keysOnly):
      let (found, more) = try load(range, descending: descending, limit: limit, &overlay)
      var page: [ScannedRecord] = []
      for at in found {
        guard var record = overlay.slots[at].record else { continue }
        if keysOnly { record.value = Bytes() }
        page.append(ScannedRecord(key: overlay.slots[at].name.key, record: record))
        returnedBytes += overlay.slots[at].name.key.count + record.value.count
      }
      return .page(page, more: more)
    case .mutate(let key, let mutation, let lifetime):
      return .mutated(try mutate(key, mutation, lifetime, &overlay))
    case .deleteRange(let range):
      let limit = TransactionLimits.visitedRecords
      let found = try load(range, descending: false, limit: limit, &overlay).slots
      for at in found { try overlay.remove(at, isExpiry: false) }
      return .count(UInt32(found.count))
    case .setLifetime(let key, let lifetime):
      let at = try load(key, &overlay)
      guard var record = overlay.slots[at].record else { return .count(0) }
      if try set(lifetime, of: &record, key, &overlay) { overlay.set(at, to: record, .lifetime) }
      return .count(1)
    case .grantLease(let anchor, let milliseconds, let member):
      return .lease(try grant(anchor, milliseconds, member: member, &overlay))
    case .renewLease(let id): return .lease(try renew(id, &overlay))
    case .revokeLease(let id):
      guard let lease = try lease(id, &overlay) else { return .lease(nil) }
      try overlay.remove(lease.at, isExpiry: false)
      return .lease(lease.state)
    case .readLease(let id): return .lease(try lease(id, &overlay)?.state)
    }
  }

  private func refusal(_ refusal: TransactionRefusal) -> Interruption {
    .failed(.transactionRefused(refusal))
  }

  // MARK: Records

  private func load(_ key: Bytes, _ overlay: inout Overlay) throws(Interruption) -> Int {
    let name = KeyName(transaction.keyspace, key)
    if respectsLocks, let saga = context.intents.lock(on: name) {
      throw .failed(.locked(saga: saga.name))
    }
    return try isBlind ? overlay.slot(forBlindPut: name) : overlay.load(name)
  }

  private func load(
    _ range: KeyRange, descending: Bool, limit: Int, _ overlay: inout Overlay
  ) throws(Interruption) -> (slots: [Int], more: Bool) {
    if respectsLocks, let saga = context.intents.firstLock(in: range, of: transaction.keyspace) {
      throw .failed(.locked(saga: saga.name))
    }
    return try overlay.load(range, in: transaction.keyspace, descending: descending, limit: limit)
  }

  private func mutate(
    _ key: Bytes, _ mutation: KeyMutation, _ lifetime: Lifetime, _ overlay: inout Overlay
  ) throws(Interruption) -> CommandResult {
    let at = try load(key, &overlay)
    let current = overlay.slots[at].record
    let effect = mutation.effect(on: current, at: context.version)
    switch effect.change {
    case .none: break
    case .delete: overlay.set(at, to: nil, .replacement)
    case .put(let value):
      var record = mutation.record(value, replacing: current, at: context.version)
      if lifetime != .standard {
        record.deadline = current?.deadline ?? 0
        record.lease = current?.lease ?? 0
        record.stamp.lease = current?.stamp.lease ?? 0
        _ = try set(lifetime, of: &record, key, &overlay)
      }
      overlay.set(at, to: record, mutation.kind == .add ? .addition : .replacement)
    }
    return effect.result
  }

  /// Returns false if the record keeps its lifetime.
  private func set(
    _ lifetime: Lifetime, of record: inout Record, _ key: Bytes, _ overlay: inout Overlay
  ) throws(Interruption) -> Bool {
    switch lifetime {
    case .standard, .keep: return false
    case .timeToLiveIfNone where record.canExpire || record.stamp.lease != 0: return false
    case .permanent:
      record.deadline = 0
      record.lease = 0
    case .timeToLive(let milliseconds), .timeToLiveIfNone(let milliseconds):
      record.deadline = context.deadline(after: milliseconds)
      record.lease = 0
    case .until(let milliseconds):
      record.deadline = ExpiryDeadline(wallMilliseconds: milliseconds)
      record.lease = 0
    case .lease(let id):
      try attach(key, to: id, &overlay)
      record.deadline = 0
      record.lease = id.number
    }
    record.stamp.lease = 0
    return true
  }

  // MARK: Leases

  private struct Lease {
    /// The position of its slot.
    let at: Int
    var record: Record
    var row: LeaseRow

    var state: LeaseState { LeaseState(milliseconds: row.milliseconds, deadline: record.deadline) }
  }

  private func name(ofLease number: UInt64) -> KeyName {
    KeyName(.leases, LeaseRow.key(transaction.keyspace, number))
  }

  /// Returns `nil` if the lease has ended. It also does for another anchor than the lease's own,
  /// because the caller's permission was checked for that anchor.
  private func lease(_ id: LeaseID, _ overlay: inout Overlay) throws(Interruption) -> Lease? {
    let at = try overlay.load(name(ofLease: id.number))
    // A read leaves an overdue lease in place, but no later entry can renew it.
    guard let record = overlay.slots[at].record,
      !record.deadline.isDue(at: context.elapsedMilliseconds)
    else { return nil }
    let row = try overlay.source.decode(record.value, LeaseRow.init(from:))
    return row.anchor == id.anchor ? Lease(at: at, record: record, row: row) : nil
  }

  private func grant(
    _ anchor: Bytes, _ milliseconds: UInt64, member: Bytes?, _ overlay: inout Overlay
  ) throws(Interruption) -> LeaseState {
    let id = LeaseID(anchor: anchor, number: context.version.rawValue)
    var record = Record(
      version: context.version, value: LeaseRow(milliseconds: milliseconds, anchor: anchor).encoded)
    record.deadline = context.deadline(after: milliseconds)
    let at = try overlay.load(name(ofLease: id.number))
    overlay.set(at, to: record, .replacement)
    if let member { _ = try mutate(id.memberKey, .put(value: member), .lease(id), &overlay) }
    return LeaseState(milliseconds: milliseconds, deadline: record.deadline)
  }

  private func renew(
    _ id: LeaseID, _ overlay: inout Overlay
  ) throws(Interruption) -> LeaseState? {
    guard var lease = try lease(id, &overlay) else {
      guard StateFault.endedLeaseRenewed.isPlanted else { return nil }
      return LeaseState(milliseconds: 1000, deadline: context.deadline(after: 1000))
    }
    lease.record.deadline = context.deadline(after: lease.row.milliseconds)
    overlay.set(lease.at, to: lease.record, .lifetime)
    return lease.state
  }

  private func attach(
    _ key: Bytes, to id: LeaseID, _ overlay: inout Overlay
  ) throws(Interruption) {
    let keyspace = transaction.keyspace
    guard var lease = try lease(id, &overlay) else { throw refusal(.noSuchLease) }
    guard !context.intents.contains(KeyName(keyspace, key)) else { throw refusal(.usedBySaga) }
    let listed = lease.row.keys
    guard !listed.contains(key) else { return }
    lease.row.keys.append(key)
    var fits: Bool { lease.row.isWithinLimits && lease.row.keys.count <= context.leaseKeys }
    if !fits {
      lease.row.keys = []
      for other in listed where try overlay.peek(KeyName(keyspace, other))?.lease == id.number {
        lease.row.keys.append(other)
      }
      lease.row.keys.append(key)
      guard fits else { throw refusal(.leaseFull) }
    }
    lease.record.value = lease.row.encoded
    overlay.set(lease.at, to: lease.record, .replacement)
  }
}

extension CommandResult {
  fileprivate var isEffective: Bool { if case .effective = conclusion { true } else { false } }

  /// The result that a client session keeps for retries. It refers to no large buffer.
  var forSession: CommandResult {
    // A retry then loses a large task, which returns to its queue when the claim ends.
    if case .reported(let task) = self, task.count > TransactionResult.sessionBytes {
      return .sagaRefused(.taken)
    }
    if case .history(let reply) = self { return reply.forSession.map { .history($0) } ?? self }
    guard case .transaction(var result) = self else { return self }
    guard result.approximateSize <= TransactionResult.sessionBytes else {
      result.results = nil
      return .transaction(result)
    }
    guard result.results?.contains(where: \.hasBytes) == true else { return self }
    var writer = ByteWriter()
    result.encode(into: &writer)
    var reader = ByteReader(writer.take().detached())
    return .transaction((try? TransactionResult(from: &reader)) ?? result)
  }
}

extension HistoryReply {
  /// `nil` if the session can keep the reply as it is, because it is too small to have a record.
  fileprivate var forSession: HistoryReply? {
    let size = approximateSize
    guard size > RevisionStamp.encodedSize else { return nil }
    guard size <= TransactionResult.sessionBytes else {
      return HistoryReply(.forgotten, keyspace: keyspace, revision: revision, floor: floor)
    }
    var writer = ByteWriter(capacity: size + 32)
    encode(into: &writer)
    var reader = ByteReader(writer.take())
    return try? HistoryReply(from: &reader)
  }
}

extension TransactionResult {
  /// The largest `approximateSize` with which a session keeps the results. A session with
  /// `Limits.resultsPerSession` of them must fit in one row of a snapshot.
  fileprivate static var sessionBytes: Int { 512 }
}

extension OperationResult {
  fileprivate var hasBytes: Bool {
    switch self {
    case .record(.some), .page: true
    case .record(nil), .mutated, .count, .lease: false
    }
  }
}
