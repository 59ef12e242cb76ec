package import KVBase
internal import KVCommand
internal import KVLeaderless

/// A row of the keyspace `deadlines`, which schedules the expiry of a record, a lease, an
/// idempotency key, a `RedisRow` or a saga's receipt, or the timer of a parked saga.
///
/// The row's key is u8 kind, u32 user keyspace, u64 deadline, and the key of the expiring row. Its
/// value is empty. The kind and the keyspace form a *queue*. Leases thus never wait for a mass
/// expiry of records, and a dropped keyspace's rows are one key range for each kind.
struct DeadlineRow {
  enum Kind: UInt8, CaseIterable {
    case lease, record, idempotencyKey, historyLease, redisRow
    /// A record with an absolute deadline, which has no order with the other deadlines.
    case absoluteRecord
    /// The queues of these two have their `keyspace` in place of a user keyspace.
    case sagaReceipt, sagaTimer

    /// `allCases` would allocate an array for each row.
    private static let all: [Kind] = allCases

    var isOfRecords: Bool { keyspace == nil }
    var isOfSagas: Bool { self == .sagaReceipt || self == .sagaTimer }
    /// Whether nothing waits for the deletion of the rows.
    var isOfIDs: Bool { self == .idempotencyKey || self == .sagaReceipt }
    /// Whether the leader spreads out the deletion of a backlog.
    var isPaced: Bool { isOfRecords || isOfIDs }

    /// The internal keyspace of the expiring rows. Except for sagas, their keys start with the
    /// u32 user keyspace.
    var keyspace: KeyspaceID? {
      switch self {
      case .lease: .leases
      case .record, .absoluteRecord: nil
      case .idempotencyKey: .idempotencyKeys
      case .historyLease: .history
      case .redisRow: .redis
      case .sagaReceipt: .sagaArchive
      case .sagaTimer: .parkedSagas
      }
    }

    init(of keyspace: KeyspaceID) {
      self = keyspace.isInternal ? Self.all.first { $0.keyspace == keyspace } ?? .record : .record
    }

    fileprivate var keyLengths: ClosedRange<Int> {
      switch self {
      case .lease: LeaseRow.keyBytes...LeaseRow.keyBytes
      case .record, .absoluteRecord: 1...Limits.keyBytes
      case .idempotencyKey: IdempotencyRow.keyLengths
      case .historyLease: HistoryRow.prefixSize + 8...HistoryRow.prefixSize + 8
      case .redisRow: 13...37
      case .sagaReceipt, .sagaTimer: 1...Limits.sagaIDBytes
      }
    }
  }

  struct Queue: Comparable, Sendable {
    var kind: Kind
    var keyspace: KeyspaceID

    private var rank: UInt64 { UInt64(kind.rawValue) << 32 + UInt64(keyspace.rawValue) }
    static func < (a: Self, b: Self) -> Bool { a.rank < b.rank }

    /// A key that sorts after all rows of the queue.
    var end: Bytes {
      let next = Queue(kind: kind, keyspace: KeyspaceID(keyspace.rawValue + 1))
      return DeadlineRow(queue: next, deadline: 0).encoded
    }
  }

  static var headerSize: Int { 13 }
  static var record: Record { Record(version: .zero, value: Bytes()) }

  var queue: Queue
  var deadline: ExpiryDeadline
  var key = Bytes()

  /// The record that the row refers to.
  var target: KeyName { KeyName(queue.kind.keyspace ?? queue.keyspace, key) }

  var encoded: Bytes {
    var writer = ByteWriter(capacity: Self.headerSize + key.count)
    writer.append(queue.kind.rawValue)
    writer.append(queue.keyspace.rawValue)
    writer.append(deadline)
    writer.append(raw: key)
    return writer.take()
  }
}

extension DeadlineRow {
  init(_ target: KeyName, deadline: ExpiryDeadline) {
    let kind: Kind = deadline.isAbsolute ? .absoluteRecord : Kind(of: target.keyspace)
    let queue = Queue(kind: kind, keyspace: target.owner)
    self.init(queue: queue, deadline: deadline, key: target.key)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    guard let kind = Kind(rawValue: try reader.read(UInt8.self)) else {
      throw .invalid("row of the deadline index")
    }
    queue = Queue(kind: kind, keyspace: KeyspaceID(try reader.read(UInt32.self)))
    deadline = try reader.readDeadline()
    key = reader.readRest()
    let hasOwner: Bool =
      kind.isOfSagas ? queue.keyspace == kind.keyspace : !queue.keyspace.isInternal
    guard hasOwner, deadline > 0, kind.keyLengths.contains(key.count) else {
      throw .invalid("row of the deadline index")
    }
  }
}

extension KeyspaceID {
  /// The key prefixes of this user keyspace's leases, idempotency keys, history and Redis rows.
  package var rowPrefix: Bytes {
    var writer = ByteWriter(capacity: 4)
    writer.append(rawValue)
    return writer.take()
  }
}

extension KeyName {
  /// The user keyspace of a row whose key starts with a `rowPrefix`. Otherwise its own.
  var owner: KeyspaceID {
    let kind = DeadlineRow.Kind(of: keyspace)
    guard kind != .record, !kind.isOfSagas, key.count >= 4 else { return keyspace }
    return KeyspaceID(key.load(UInt32.self, at: 0))
  }
}

/// A lower bound for each queue of the deadline index that may have rows.
///
/// Scans start at the bounds, so they skip the tombstones of earlier expiries. The bounds are not
/// replicated, and the effect of an entry never depends on how tight they are.
struct DeadlineBounds: Sendable {
  struct Bound {
    /// No row of the queue sorts before this one.
    var first: DeadlineRow
    /// Whether the first row may have been deleted. The next `expireDue` entry then scans the
    /// queue, so that the leader stops ticking once nothing has a deadline.
    var isLoose = false

    /// When the queue needs an expiry entry. IDs wait, so that one entry deletes many of them.
    var sweepDeadline: ExpiryDeadline {
      guard first.queue.kind.isOfIDs else { return first.deadline }
      return ExpiryDeadline(
        milliseconds: StateLimits.idSweepDelayMilliseconds, after: first.deadline.rawValue)
    }
  }

  /// In the order of the queues.
  private(set) var bounds: [Bound] = []

  var mayHaveReceipts: Bool { bounds.suffix(2).contains { $0.first.queue.kind == .sagaReceipt } }

  /// Returns the bounds of the other queues.
  func excluding(_ isExcluded: (DeadlineRow.Queue) -> Bool) -> Self {
    Self(bounds: bounds.filter { !isExcluded($0.first.queue) })
  }

  private func position(of queue: DeadlineRow.Queue) -> Int? {
    bounds.firstIndex { $0.first.queue == queue }
  }

  mutating func inserted(_ row: DeadlineRow) {
    let first = DeadlineRow(queue: row.queue, deadline: row.deadline)
    guard let at = position(of: row.queue) else {
      return bounds.insert(Bound(first: first), at: bounds.count { $0.first.queue < row.queue })
    }
    if row.deadline <= bounds[at].first.deadline { bounds[at] = Bound(first: first) }
  }

  mutating func deleted(_ row: DeadlineRow) {
    guard let at = position(of: row.queue), row.deadline <= bounds[at].first.deadline else {
      return
    }
    bounds[at].isLoose = true
  }

  /// Records the first row that a scan has left in a queue. Returns false if the queue was already
  /// known to be empty.
  @discardableResult
  mutating func advance(_ queue: DeadlineRow.Queue, to first: DeadlineRow?) -> Bool {
    guard let at = position(of: queue) else { return false }
    if let first { bounds[at] = Bound(first: first) } else { bounds.remove(at: at) }
    return true
  }
}

extension DeadlineBounds {
  /// Reads the first row of each queue.
  init(_ key: StateKey, in view: some StateView) throws(StorageError) {
    var (from, to) = key.records(of: .deadlines)
    while let found = try view.firstRow(from: from, to: to) {
      do throws(WireError) {
        let row = try GroupState.decode(StateKey.userKey(in: found), DeadlineRow.init(from:))
        bounds.append(Bound(first: row))
        from = key.record(.deadlines, row.queue.end)
      } catch {
        throw .damaged("cannot decode the deadline index of \(key.group): \(error)")
      }
    }
  }
}
