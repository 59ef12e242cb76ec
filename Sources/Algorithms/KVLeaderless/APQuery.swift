package import KVBase

/// A query against the state of one ap replica. The result reflects all applied entries.
package enum APQuery: Hashable, Sendable {
  /// Reads the record of one key. The result is an empty record if the key is absent.
  case record(KeyName, ConflictPolicy)
  /// Reads the records of several keys, in order, up to `Limits.pageBytes` but at least one record.
  /// Absent keys are omitted.
  case records([KeyName])
  case page(RecordRange)
  /// Returns a digest sum for each `RecentSlot` up to this time. The sums cover only records that
  /// have versions above the stable time.
  case sums(through: HybridTime)
  /// Lists the keys in these slots with their digests.
  case outlines([RecentSlot])
  /// Lists the keys that have hints for a replica, starting after the key `after`.
  case hints(ReplicaID, after: KeyName?, limit: Int)
  /// Returns digest sums by key range over all records, including those below the stable time.
  /// Range boundaries are chosen by key hash, so replicas with nearly the same data produce nearly
  /// the same ranges.
  case digests(ScrubRange)

  /// Returns a copy with its own buffers, for a client query that has to wait.
  package func detached() -> APQuery {
    switch self {
    case .record(let name, let policy): return .record(name.detached(), policy)
    case .page(var range):
      range.from = range.from.detached()
      range.to = range.to?.detached()
      return .page(range)
    case .records, .sums, .outlines, .hints, .digests: return self
    }
  }
}

/// Selects up to `limit` records of a keyspace with `from` <= key < `to`.
package struct RecordRange: Hashable, Sendable {
  package var keyspace: KeyspaceID
  package var from: Bytes
  /// Exclusive upper bound, or `nil` for the end of the keyspace.
  package var to: Bytes?
  package var descending: Bool
  package var limit: Int

  package init(
    _ keyspace: KeyspaceID, from: Bytes, to: Bytes?, descending: Bool = false, limit: Int
  ) {
    self.keyspace = keyspace
    self.from = from
    self.to = to
    self.descending = descending
    self.limit = limit
  }
}

/// Selects up to `limit` records of a keyspace with `after` < key <= `through`. A `nil` bound
/// leaves that side of the range open.
package struct ScrubRange: Hashable, Sendable {
  package var keyspace: KeyspaceID
  package var after: Bytes?
  package var through: Bytes?
  /// Average number of records per digest sum. With 1, every record gets its own sum.
  package var recordsPerSum: UInt16
  package var limit: Int

  package init(
    _ keyspace: KeyspaceID, after: Bytes?, through: Bytes? = nil,
    recordsPerSum: UInt16 = RangeSum.meanRecords, limit: Int = Limits.scannedRecords
  ) {
    self.keyspace = keyspace
    self.after = after
    self.through = through
    self.recordsPerSum = recordsPerSum
    self.limit = limit
  }
}

/// A bucket in which anti-entropy compares recently written keys. A key's slot consists of the
/// second of its record's earliest timestamp above the stable time, and a few bits of the key's
/// hash. The hash bits keep slots small, so that a mismatch narrows down to few keys.
package struct RecentSlot: Hashable, Comparable, Sendable {
  package static let bucketsPerSecond: UInt64 = 16

  package var second: UInt64
  package var bucket: UInt8

  package init(second: UInt64, bucket: UInt8) {
    self.second = second
    self.bucket = bucket
  }

  package static func < (a: Self, b: Self) -> Bool {
    a.second != b.second ? a.second < b.second : a.bucket < b.bucket
  }
}

/// The sum of the digests of a set of records. Equal sets have equal sums, and different sets
/// almost never do. Digests can be added and removed incrementally.
package struct RecordSum: Hashable, Sendable {
  package var low: UInt64 = 0
  package var high: UInt64 = 0
  package var count: UInt64 = 0

  package init() {}

  package init(low: UInt64, high: UInt64, count: UInt64) {
    self.low = low
    self.high = high
    self.count = count
  }

  package mutating func add(_ digest: RecordDigest) {
    low &+= digest.low
    high &+= digest.high
    count &+= 1
  }

  package mutating func add(_ other: RecordSum) {
    low &+= other.low
    high &+= other.high
    count &+= other.count
  }

  package mutating func remove(_ digest: RecordDigest) {
    low &-= digest.low
    high &-= digest.high
    count &-= 1
  }
}

/// XXH3-128 of a key and of its record's versions above a stable time.
package struct RecordDigest: Hashable, Sendable {
  package var low: UInt64
  package var high: UInt64

  package init(low: UInt64, high: UInt64) {
    self.low = low
    self.high = high
  }
}

package struct SlotSum: Hashable, Sendable {
  package var slot: RecentSlot
  package var sum: RecordSum

  package init(_ slot: RecentSlot, _ sum: RecordSum) {
    self.slot = slot
    self.sum = sum
  }
}

/// The digest sum of one key range, which starts after the last key of the previous range.
package struct RangeSum: Hashable, Sendable {
  /// Average number of records in a range.
  package static let meanRecords: UInt16 = 64

  /// The last key of the range, inclusive.
  package var last: Bytes
  package var sum: RecordSum

  package init(last: Bytes, sum: RecordSum) {
    self.last = last
    self.sum = sum
  }
}

/// A key and the digest of its record.
package struct KeyDigest: Hashable, Sendable {
  package var name: KeyName
  package var digest: RecordDigest

  package init(_ name: KeyName, _ digest: RecordDigest) {
    self.name = name
    self.digest = digest
  }
}

/// A query result together with the stable time of the state that it was read from. The result must
/// never be sent with a later stable time, because a version that arrived between the two times
/// would then count as superseded.
package struct APQueryResponse: Hashable, Sendable {
  package var result: APQueryResult
  package var stable: HybridTime

  package init(_ answer: APQueryResult, stable: HybridTime) {
    self.result = answer
    self.stable = stable
  }
}

/// The result of an `APQuery`.
package enum APQueryResult: Hashable, Sendable {
  case record(APRecord)
  /// `of` is the number of requested keys that were looked up, counted from the first.
  case records([KeyedRecord], of: Int)
  case page([KeyedRecord], more: Bool)
  /// Digest sums, sorted by slot. `nil` means that the replica's table of recent keys is incomplete
  /// (see `RecentKeys`), so a scrub must compare the records instead. `.sums(nil)` is also the
  /// result of a key listing that does not fit in one message.
  case sums([SlotSum]?)
  case outlines([KeyDigest])
  case hints([KeyName], more: Bool)
  case digests(RangeSums)
  case keyspaceDropped
}
