internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// The rows of one history keyspace as one request sees them, with the request's own writes and a
/// bound on its work. Nothing reaches the store until the applier commits `writes`.
final class HistorySource<Store: StateStore> {
  @safe @exclusivity(unchecked) var store: RecordSource<Store>
  let head: HistoryHead
  let context: EntryContext
  @safe @exclusivity(unchecked) private(set) var writes: [OverlaySlot] = []
  /// Positions in `writes`, apart from the first. Used only for lookups, never iterated.
  private var positions: [KeyName: Int] = [:]
  /// A guarded update reads its key twice.
  @safe @exclusivity(unchecked) private var lastRead: (name: KeyName, record: Record?)?
  @safe @exclusivity(unchecked) private var visited = (rows: 0, bytes: 0)
  @safe @exclusivity(unchecked) private(set) var changed = (keys: 0, bytes: 0)
  /// Whether an earlier step of the entry has changed keys, so that this one must not fail.
  let isLaterStep: Bool
  /// See `EntryEffects.deadlines`.
  @safe @exclusivity(unchecked) private(set) var deadlines:
    [(key: Bytes, deadline: ExpiryDeadline)] = []
  /// Set once the entry has left work for a further step.
  @safe @exclusivity(unchecked) var nextStep: StepCursor.Position?

  init(
    _ store: RecordSource<Store>, _ head: HistoryHead, _ context: EntryContext,
    isLaterStep: Bool = false
  ) {
    self.isLaterStep = isLaterStep
    self.store = store
    self.head = head
    self.context = context
  }

  var keyspace: KeyspaceID { head.keyspace }

  /// The approximate stored size of the rows that the request has read.
  var visitedBytes: Int { visited.bytes + 64 * visited.rows }

  // MARK: Stored rows

  private func countVisit(rows: Int = 1, bytes: Int) throws(Interruption) {
    visited = (visited.rows + rows, visited.bytes + bytes)
    guard !isLaterStep else { return }
    let factor = context.isRead ? HistoryLimits.readFactor : 1
    guard visited.rows <= HistoryLimits.visitedRows * factor,
      visited.bytes <= HistoryLimits.visitedBytes * factor
    else { throw head.refusal(.tooLarge) }
  }

  func stored(_ name: KeyName) throws(Interruption) -> Record? {
    if let lastRead, lastRead.name == name { return lastRead.record }
    let record = try store.record(name.keyspace, name.key)
    try countVisit(bytes: record?.value.count ?? 0)
    lastRead = (name, record)
    if let record, record.deadline.isAbsolute { note(record.deadline, of: name.key) }
    return record
  }

  private func note(_ deadline: ExpiryDeadline, of key: Bytes) {
    if context.isRead { deadlines.append((key.detached(), deadline)) }
  }

  /// Visits stored records until `visit` returns false. Returns whether it has reached the end.
  @discardableResult
  func scan(
    _ keyspace: KeyspaceID = .history, from: Bytes, to: Bytes?, descending: Bool = false,
    visit: (Bytes, Record) throws(Interruption) -> Bool
  ) throws(Interruption) -> Bool {
    // `visit` may read other rows, which mutates `store`.
    let store = store
    return try store.scan(keyspace, in: KeyRange(from: from, to: to), descending: descending) {
      (key, record) throws(Interruption) in
      try countVisit(bytes: key.count + record.value.count)
      if record.deadline.isAbsolute, keyspace == head.keyspace { note(record.deadline, of: key) }
      return try visit(key, record)
    }
  }

  /// Visits a key's replaced records that were written up to `revision`, newest first.
  func scanPast(
    of key: Bytes, through revision: Revision, visit: (Record, PastRecord) -> Bool
  ) throws(Interruption) {
    let from = HistoryRow.past.key(keyspace, key: key)
    let to = HistoryRow.past.key(keyspace, key: key, min(revision, head.revision).next)
    try scan(from: from, to: to, descending: true) { (_, row) throws(Interruption) in
      let past = try store.decode(row.value, PastRecord.init(from:))
      var record = row
      record.value = past.value
      return visit(record, past)
    }
  }

  // MARK: The request's writes

  /// Returns `.some(nil)` if the request has deleted the record, and `.none` if it has not written
  /// it.
  func written(_ name: KeyName) -> Record?? {
    guard !writes.isEmpty, let at = writes[0].name == name ? 0 : positions[name] else {
      return .none
    }
    return .some(writes[at].record)
  }

  /// Returns the writes within a range. The search counts as work.
  func writes(in range: KeyRange) throws(Interruption) -> [OverlaySlot] {
    try countVisit(rows: writes.count / 16, bytes: 0)
    return writes.filter { range.contains($0.name.key) }
  }

  func hasRoom(keys: Int, bytes: Int) -> Bool {
    let byteLimit = (isLaterStep ? context.largeWrites?.stepBytes : nil) ?? context.replacedBytes
    let keyLimit = isLaterStep ? HistoryLimits.laterStepKeys : HistoryLimits.changedKeys
    let total = changed.keys + keys
    return total == 1 || total <= keyLimit && changed.bytes + bytes <= byteLimit
  }

  /// Returns the `EntryEffects.remainder`. `body` is the reply so far.
  func remainder(_ body: HistoryReply.Body) -> Bytes? {
    guard let nextStep else { return nil }
    // The later steps add to the keyspace's last revision, which must be this entry's.
    requireInvariant(isLaterStep || changed.keys > 0, "a first step changes no key of \(keyspace)")
    let reply = HistoryReply(body, keyspace: keyspace, revision: head.revision, floor: head.floor)
    return StepCursor(position: nextStep, reply: reply).encoded
  }

  /// Writes a record that the request has not written yet.
  func write(_ name: KeyName, from stored: Record?, to record: Record?, isExpiry: Bool = false) {
    if name.keyspace == keyspace {
      changed = (changed.keys + 1, changed.bytes + name.key.count + (stored?.value.count ?? 0))
      requireInvariant(
        changed.keys <= HistoryLimits.changedKeys,
        "a request changes \(changed.keys) keys, but the limit is \(HistoryLimits.changedKeys)")
    }
    if !writes.isEmpty { positions[name] = writes.count }
    var slot = OverlaySlot(name, stored: stored)
    slot.record = record
    slot.write = .replacement
    slot.hasExpired = isExpiry
    writes.append(slot)
  }
}
