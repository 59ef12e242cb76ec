package import KVBase

/// A read of one group's state.
package enum ReadCommand: Hashable, Sendable {
  case get(keyspace: KeyspaceID, key: Bytes)
  /// Reads several keys, from one snapshot in a cp keyspace. The results are in key list order.
  case multiGet(keyspace: KeyspaceID, keys: [Bytes])
  case scan(ScanCommand)
  /// Performs the wrapped read, but also returns the uncommitted values that running sagas have
  /// written to keys that they have locked.
  indirect case pending(ReadCommand)
  /// Runs a transaction that only reads, on one view of the state.
  indirect case transaction(Transaction)
  /// Runs a request that only reads. The settings are not encoded. The serving node takes them from
  /// its map, because the group's state has them only once the history is open. Without them, the
  /// read is refused until then.
  indirect case history(KeyspaceID, HistoryRequest, HistorySettings? = nil)

  package var keyspace: KeyspaceID {
    switch self {
    case .get(let keyspace, _), .multiGet(let keyspace, _), .history(let keyspace, _, _): keyspace
    case .scan(let scan): scan.keyspace
    case .pending(let read): read.keyspace
    case .transaction(let transaction): transaction.keyspace
    }
  }

  /// Returns a copy whose keys have their own storage. Used for reads that have to wait, because
  /// the decoded keys are slices that keep the connection's whole receive buffer alive.
  package func detached() -> ReadCommand {
    switch self {
    case .get(let keyspace, let key): return .get(keyspace: keyspace, key: key.detached())
    case .multiGet(let keyspace, let keys):
      var writer = ByteWriter(capacity: keys.reduce(0) { $0 + $1.count })
      for key in keys { writer.append(raw: key) }
      let buffer = writer.take()
      var offset = 0
      return .multiGet(
        keyspace: keyspace,
        keys: keys.map { key in
          defer { offset += key.count }
          return buffer[offset..<offset + key.count]
        })
    case .scan(var scan):
      scan.from = scan.from.detached()
      scan.to = scan.to?.detached()
      return .scan(scan)
    case .pending(let read): return .pending(read.detached())
    case .transaction(let transaction): return .transaction(transaction.detached())
    case .history(let keyspace, let request, let settings):
      var reader = ByteReader(request.encoded)
      return .history(keyspace, (try? HistoryRequest(from: &reader)) ?? request, settings)
    }
  }
}

/// Reads one page of a group's records with `from` ≤ key < `to`.
package struct ScanCommand: Hashable, Sendable {
  package var keyspace: KeyspaceID
  /// Inclusive lower bound. Empty means from the first key.
  package var from: Bytes
  /// Exclusive upper bound. `nil` means through the last key.
  package var to: Bytes?
  package var descending: Bool
  package var keysOnly: Bool
  /// A node may omit the records that this page is unlikely to need. It decides that across
  /// `otherPartitions`, or in an ap keyspace across the requests that arrive together.
  package var mergedPage: MergedPage?
  /// Maximum number of records, at most `Limits.pageRecords`. A page may end earlier, for example
  /// when it reaches `Limits.pageBytes`.
  package var limit: Int
  /// Further partitions whose pages the node should add if it can serve them, in ascending order.
  package var otherPartitions: [PartitionID] = []

  /// Lets each record of a `keysOnly` page stand for a run of keys that ends with it. Its value is
  /// then their number as one byte. The node ignores this together with `otherPartitions`.
  package var isCounted: Bool = false

  package static var maximumOtherPartitions: Int { 255 }
  /// The longest run of a counted scan.
  package static var runKeys: UInt8 { 64 }

  package init(
    keyspace: KeyspaceID, from: Bytes, to: Bytes?, descending: Bool, keysOnly: Bool, limit: Int
  ) {
    self.keyspace = keyspace
    self.from = from
    self.to = to
    self.descending = descending
    self.keysOnly = keysOnly
    self.limit = limit
  }
}

/// A value and its version, which is the index of the log entry that wrote it.
@usableFromInline package struct Record: Hashable, Sendable {
  package var version: LogIndex
  package var value: Bytes
  /// When the record expires, or 0. On the wire, only the results of transactions have this field
  /// and the next.
  @usableFromInline package var deadline: ExpiryDeadline = 0
  /// The number of the lease whose end deletes the record, or 0.
  @usableFromInline package var lease: UInt64 = 0
  /// Only a `HistoryReply` carries the stamp to clients.
  package var stamp = RevisionStamp()
  /// Whether the value is a `CollectionHead`. The flag is stored, but is not on the wire.
  package var isCollection = false

  package init(version: LogIndex, value: Bytes) {
    self.version = version
    self.value = value
  }

  @inlinable package var canExpire: Bool { deadline.rawValue | lease != 0 }

  /// The number of the record's native or etcd lease, or 0. A record has at most one of them.
  package var anyLease: UInt64 { lease | UInt64(bitPattern: stamp.lease.rawValue) }

  /// Converts the deadline into milliseconds since 1970. `elapsed` is the group's elapsed time at
  /// the time `wall`. Returns `nil` if the record is permanent or has a lease.
  package func wallExpiry(elapsed: UInt64, wall: UInt64) -> UInt64? {
    guard lease == 0, deadline != 0 else { return nil }
    if let absolute: UInt64 = deadline.wallMilliseconds { return absolute }
    return wall + min(deadline.remainingMilliseconds(at: elapsed), .max - wall)
  }

  /// Returns an error message if `value` exceeds the size limit, and `nil` otherwise.
  static func problem(withValue value: Bytes) -> String? {
    guard value.count > Limits.valueBytes else { return nil }
    return "value too large: \(value.count) bytes, the limit is \(Limits.valueBytes)"
  }
}

package struct ScannedRecord: Hashable, Sendable {
  package var key: Bytes
  package var record: Record

  package init(key: Bytes, record: Record) {
    self.key = key
    self.record = record
  }

  /// The record's size in a page (`Limits.pageBytes`). Its lengths and version count as 16 bytes.
  package var pageBytes: Int { key.count + record.value.count + 16 }

  /// The number of keys that a record of a counted scan stands for. See `ScanCommand.isCounted`.
  package var countedKeys: Int { record.value.isEmpty ? 1 : Int(record.value[0]) }
}

extension [ScannedRecord] {
  /// A sum in another module would copy every record.
  package var pageBytes: Int { indices.reduce(0) { $0 + self[$1].pageBytes } }
}

package enum ReadResult: Hashable, Sendable {
  case record(Record?)
  case records([Record?])
  /// `more` is true if further records follow this page.
  case page([ScannedRecord], more: Bool)
  case keyspaceDropped
  /// The values of a multi-get and their record headers exceed `Limits.multiGetBytes` in total.
  case tooLarge
  /// The result of a read-only transaction or `HistoryRequest`, as that of a command.
  indirect case transaction(CommandResult)
}
