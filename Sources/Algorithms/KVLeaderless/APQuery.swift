package import KVBase

/// A query against the state of one ap replica. The result reflects all applied entries.
package enum APQuery: Hashable, Sendable {
  /// Reads the record of one key. The result is an empty record if the key is absent.
  case record(KeyName, ConflictPolicy)
  /// Reads the records of several keys, in order, up to `Limits.pageBytes` but at least one record.
  /// Absent keys are omitted.
  case records([KeyName])
  case page(RecordRange)
  /// Requests the checksums that an anti-entropy round compares. Replicas already agree up to their
  /// stable time, so the checksums cover only records with later versions. These records are
  /// grouped into buckets by time and key hash (`RecentSlot`). The result has one checksum for each
  /// bucket whose time is at or before `through`.
  case sums(through: HybridTime)
  /// Lists the keys in these anti-entropy buckets, each with a digest of its record.
  case outlines([RecentSlot])
  /// Lists the keys that have hints for a replica, starting after the key `after`.
  case hints(ReplicaID, after: KeyName?, limit: Int)
  /// Returns one checksum per key range, for a full comparison of replicas (a scrub). Unlike
  /// `sums`, it covers old records as well as recent ones. Range boundaries are chosen by key hash,
  /// so replicas with nearly the same data produce nearly the same ranges.
  case digests(ScrubRange)

  /// Returns a copy with its own buffers, for a `record` or `page` query that has to wait. Other
  /// queries are returned unchanged.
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

/// The records for which a scrub (a full comparison of replicas) requests checksums: up to `limit`
/// records of a keyspace with `after` < key <= `through`. A `nil` bound leaves that side of the
/// range open.
package struct ScrubRange: Hashable, Sendable {
  package var keyspace: KeyspaceID
  package var after: Bytes?
  package var through: Bytes?
  /// Average number of records that one checksum covers. With 1, each record gets its own until the
  /// response reaches its size limit.
  package var recordsPerSum: UInt16
  package var limit: Int

  package init(
    _ keyspace: KeyspaceID, after: Bytes?, through: Bytes? = nil,
    recordsPerSum: UInt16 = RangeSum.meanRecords, limit: Int = ReplicaLimits().scannedRecords
  ) {
    self.keyspace = keyspace
    self.after = after
    self.through = through
    self.recordsPerSum = recordsPerSum
    self.limit = limit
  }
}

/// A bucket of recently written keys. Anti-entropy compares one checksum per bucket.
///
/// A key's bucket is determined by a time and a hash:
///
/// - `second`: The record's earliest timestamp above the replica's stable time, in whole seconds.
/// - `bucket`: A few bits of the key's hash. They keep buckets small, so that a checksum mismatch
///   involves few keys.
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

/// A checksum of a set of records, computed by adding their digests. Equal sets have equal
/// checksums, and different sets almost never do. Records can be added and removed incrementally.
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

/// A hash (XXH3-128) of a key and its record's versions, used to compare replicas. Anti-entropy
/// rounds hash only the versions above the stable time. A scrub hashes all live versions.
package struct RecordDigest: Hashable, Sendable {
  package var low: UInt64
  package var high: UInt64

  package init(low: UInt64, high: UInt64) {
    self.low = low
    self.high = high
  }
}

/// The checksum of the records in one anti-entropy bucket.
package struct SlotSum: Hashable, Sendable {
  package var slot: RecentSlot
  package var sum: RecordSum

  package init(_ slot: RecentSlot, _ sum: RecordSum) {
    self.slot = slot
    self.sum = sum
  }
}

/// The checksum of the records in one key range. The range starts after the last key of the
/// previous range.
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

package struct KeyDigest: Hashable, Sendable {
  package var name: KeyName
  package var digest: RecordDigest

  package init(_ name: KeyName, _ digest: RecordDigest) {
    self.name = name
    self.digest = digest
  }
}

/// A query result, with the replica's stable time at the moment of the read.
///
/// The result must be sent with this stable time, never a later one. A receiver treats versions
/// that are at or below the stable time and missing from the result as superseded. With a later
/// time, it would discard versions that arrived after the read.
package struct APQueryResponse: Hashable, Sendable {
  package var result: APQueryResult
  package var stable: HybridTime
  /// Set if a page is complete only through this key, although it does not announce more.
  package var boundary: Bytes?

  package init(_ answer: APQueryResult, stable: HybridTime) {
    self.result = answer
    self.stable = stable
  }
}

/// The result of an `APQuery`.
package enum APQueryResult: Hashable, Sendable {
  case record(APRecord)
  /// The records that were found. `of` is the number of requested keys that were looked up, counted
  /// from the first key.
  case records([KeyedRecord], of: Int)
  case page([KeyedRecord], more: Bool)
  /// One checksum per anti-entropy bucket, sorted by bucket.
  ///
  /// `nil` means that the replica cannot complete its table of recently written keys
  /// (`RecentKeys`), or that the result does not fit in one message. A scrub must then compare all
  /// records instead. An `outlines` query returns `.sums(nil)` in the same two cases.
  case sums([SlotSum]?)
  /// The replica can answer `sums` and `outlines` only up to this time, until its stable time has
  /// risen. Zero means that it is still loading keys, and that the query should be repeated.
  case limited(through: HybridTime)
  case outlines([KeyDigest])
  case hints([KeyName], more: Bool)
  case digests(RangeSums)
  case keyspaceDropped
}
