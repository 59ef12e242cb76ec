internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// A record in a `RecordOverlay`.
struct OverlaySlot: Sendable {
  /// The strongest kind of write that a record has had, which the saga rules need to know.
  enum Write: UInt8, Comparable {
    case none, lifetime, addition, replacement

    static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
  }

  let name: KeyName
  var record: Record?
  /// Whether the store has the record, and the deadline that it has there.
  let isStored: Bool
  let storedDeadline: ExpiryDeadline
  var write = Write.none
  var hasExpired = false
  /// The stored record, only in a history keyspace.
  var replaced: Record?
  /// The ID in the stored record's `CollectionHead`, or 0.
  var storedCollection: UInt64 = 0
}

extension OverlaySlot {
  init(_ name: KeyName, stored: Record?) {
    self.init(
      name: name, record: stored, isStored: stored != nil, storedDeadline: stored?.deadline ?? 0)
    if stored?.hasStamp == true { replaced = stored }
    storedCollection = stored?.head?.id ?? 0
  }
}

/// The records that one log entry or one read has visited, with its writes to them. Nothing reaches
/// the store until the applier commits the slots.
///
/// The first read of an overdue record or lease expires it. An expiry therefore always acts on the
/// stored state, and remains valid if the transaction fails.
struct RecordOverlay<Store: StateStore> {
  /// Up to this number of slots, a linear search is faster than hashing.
  private static var linearSlots: Int { 8 }

  var source: RecordSource<Store>
  let context: EntryContext
  private(set) var slots: [OverlaySlot] = []
  /// Positions of the slots after the first `linearSlots`. Used only for lookups, never iterated.
  private var positions: [KeyName: Int] = [:]
  private(set) var visitedRecords = 0
  private var visitedBytes = 0
  /// The size of the values that the writes copy into a history.
  private var replacedBytes = 0
  private(set) var writtenBytes = 0

  init(_ source: consuming RecordSource<Store>, _ context: EntryContext) {
    self.source = source
    self.context = context
  }

  // MARK: Slots

  private func position(of name: KeyName) -> Int? {
    for at in 0..<min(slots.count, Self.linearSlots) where slots[at].name == name { return at }
    return positions.isEmpty ? nil : positions[name]
  }

  /// Adds the slot of a record that has none.
  private mutating func add(_ name: KeyName, stored: Record?) -> Int {
    if slots.count >= Self.linearSlots { positions[name] = slots.count }
    slots.append(OverlaySlot(name, stored: stored))
    return slots.count - 1
  }

  /// Adds a slot for the only write to a key that is absent, or has no deadline, lease or pages. No
  /// expiry can concern such a key, so `positions` omits it.
  mutating func addUnread(_ name: KeyName, isStored: Bool) -> Int {
    slots.append(OverlaySlot(name: name, record: nil, isStored: isStored, storedDeadline: 0))
    return slots.count - 1
  }

  /// Returns the position of the record's slot, after expiring the record if it is overdue.
  mutating func load(_ name: KeyName) throws(Interruption) -> Int {
    if let at = position(of: name) { return at }
    return try admit(name, stored: try source.record(name.keyspace, name.key))
  }

  /// Like `load`, for a record that will be replaced and never read or deleted. A new slot counts
  /// as not stored, so an old row in the deadline index stays until it is due.
  mutating func slot(forBlindPut name: KeyName) -> Int {
    position(of: name) ?? add(name, stored: nil)
  }

  private mutating func admit(_ name: KeyName, stored: Record?) throws(Interruption) -> Int {
    try countVisit(name.key, stored)
    let at = add(name, stored: stored)
    if try isSwept(name, stored) {
      slots[at].record = nil
      slots[at].hasExpired = true
    }
    guard let stored, stored.canExpire, !context.isRead, !context.intents.contains(name) else {
      return at
    }
    if stored.lease != 0 {
      let lease = try load(KeyName(.leases, LeaseRow.key(name.keyspace, stored.lease)))
      if slots[lease].record == nil, !slots[at].hasExpired { try remove(at, isExpiry: true) }
    } else if stored.deadline.isDue(at: context.time) {
      try remove(at, isExpiry: true)
    }
    try checkLimits()
    return at
  }

  private mutating func isSwept(_ name: KeyName, _ stored: Record?) throws(Interruption) -> Bool {
    guard context.isRead, !name.keyspace.isInternal, let stored,
      stored.hasExpired(by: context.expiredThrough)
    else { return false }
    let met = [ScannedRecord(key: name.key, record: stored)]
    return try !source.deadlines(of: met, in: name.keyspace, mayHaveIntents: context.mayHaveIntents)
      .isEmpty
  }

  mutating func set(_ at: Int, to record: Record?, _ write: OverlaySlot.Write) {
    // A lease's record is rewritten for each key that it gets, but counts only once.
    if slots[at].name.keyspace != .leases || slots[at].write == .none {
      writtenBytes += slots[at].name.key.count + (record?.value.count ?? 0)
    }
    if slots[at].write == .none { replacedBytes += slots[at].replaced?.value.count ?? 0 }
    slots[at].record = record
    slots[at].write = max(slots[at].write, write)
  }

  /// Writes a record that has no slot yet. It neither expires anything nor checks a limit.
  mutating func overwrite(_ name: KeyName, with record: Record?, _ write: OverlaySlot.Write)
    throws(Interruption)
  {
    let isBlind: Bool = context.writesBlindly && write == .replacement && record?.deadline == 0
    let stored: Record? = try isBlind ? nil : source.record(name.keyspace, name.key)
    set(add(name, stored: stored), to: record, write)
  }

  /// Returns the key of a record or the keys of a lease, if a prepared transaction has locked one.
  mutating func lockedKeys(of name: KeyName) throws(Interruption) -> Footprint? {
    guard !context.parts.isEmpty, !TwoPhaseFault.lockedKeyExpires.isPlanted else { return nil }
    var keys = Footprint(name.keyspace, writing: name.key)
    if name.keyspace == .leases, let lease = try source.record(.leases, name.key) {
      keys = try source.footprint(ofLease: lease, in: name.owner)
    }
    return context.parts.conflict(with: keys) ? keys : nil
  }

  /// Deletes a record, or a lease with all its keys. It checks no limit, because a lease must be
  /// able to end whatever the size of its records.
  mutating func remove(_ at: Int, isExpiry: Bool) throws(Interruption) {
    if slots[at].name.keyspace == .leases, let record = slots[at].record {
      let (keyspace, number) = LeaseRow.name(in: slots[at].name.key)
      for key in try source.decode(record.value, LeaseRow.init(from:)).keys {
        try remove(KeyName(keyspace, key), isExpiry: isExpiry) { $0.lease == number }
      }
    }
    set(at, to: nil, .replacement)
    if isExpiry { slots[at].hasExpired = true }
  }

  /// Deletes the record if it meets the condition and has no write intent. Returns whether it did.
  @discardableResult
  mutating func remove(
    _ name: KeyName, isExpiry: Bool, if condition: (Record) -> Bool
  ) throws(Interruption) -> Bool {
    guard let record = try peek(name), condition(record), !context.intents.contains(name) else {
      return false
    }
    try remove(position(of: name) ?? add(name, stored: record), isExpiry: isExpiry)
    return true
  }

  /// Returns a record without expiring it and without keeping its value in memory.
  mutating func peek(_ name: KeyName) throws(Interruption) -> Record? {
    if let at = position(of: name) { return slots[at].record }
    visitedRecords += 1
    return try source.record(name.keyspace, name.key)
  }

  /// Returns the slots to commit. After a failure, these are only the expiries.
  mutating func takeWrites(hasFailed: Bool) -> [OverlaySlot] {
    if hasFailed, !StateFault.transactionTorn.isPlanted {
      slots.removeAll { !$0.hasExpired }
      for at in slots.indices { slots[at].record = nil }
    } else {
      slots.removeAll { $0.write == .none }
    }
    defer { slots = [] }
    return slots
  }

  /// Returns all slots, and starts again from the stored state.
  mutating func restart() -> [OverlaySlot] {
    positions = [:]
    visitedRecords = 0
    visitedBytes = 0
    writtenBytes = 0
    return exchange(&slots, with: [])
  }

  // MARK: Ranges

  /// Returns the slots of the first `limit` records in the range, and whether another one follows.
  mutating func load(
    _ range: KeyRange, in keyspace: KeyspaceID, descending: Bool, limit: Int
  ) throws(Interruption) -> (slots: [Int], more: Bool) {
    var rest = range
    var chunk = limit + 1
    var found = [Int]()
    while true {
      let (stored, isComplete) = try source.records(
        keyspace, in: rest, descending: descending, limit: chunk)
      let unread = rest
      if let last = stored.last { rest.advance(past: last.key, descending: descending) }
      var keys: [(key: Bytes, stored: Record?)] = stored.map { ($0.key, $0.record) }
      for slot in slots where !slot.isStored && slot.record != nil {
        let key = slot.name.key
        guard slot.name.keyspace == keyspace, unread.contains(key) else { continue }
        if isComplete || !rest.contains(key) { keys.append((key, nil)) }
      }
      if keys.count > stored.count { keys.sort { descending ? $1.key < $0.key : $0.key < $1.key } }
      for (key, record) in keys {
        let name = KeyName(keyspace, key)
        if try isSwept(name, record) { continue }
        let known = position(of: name)
        if known != nil { try countVisit(key, record) }
        let at = if let known { known } else { try admit(name, stored: record) }
        guard slots[at].record != nil else { continue }
        guard found.count < limit else { return (found, true) }
        found.append(at)
      }
      if isComplete { return (found, false) }
      chunk = min(2 * chunk, TransactionLimits.visitedRecords)
    }
  }

  // MARK: Limits

  private mutating func countVisit(_ key: Bytes, _ stored: Record?) throws(Interruption) {
    visitedRecords += 1
    visitedBytes += key.count + (stored?.value.count ?? 0)
    try checkLimits()
  }

  func checkLimits() throws(Interruption) {
    guard context.hasLimits else { return }
    guard visitedRecords <= TransactionLimits.visitedRecords,
      replacedBytes <= HistoryLimits.replacedBytes,
      visitedBytes <= TransactionLimits.visitedBytes, writtenBytes <= TransactionLimits.writtenBytes
    else { throw .failed(.transactionRefused(.tooLarge)) }
  }
}
