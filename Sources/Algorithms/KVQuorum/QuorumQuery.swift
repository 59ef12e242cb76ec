package import KVBase

/// A question to the state of one replica in the ap plane, as of all that was applied.
package enum QuorumQuery: Hashable, Sendable {
  /// What is held of one key; an empty record where that is nothing.
  case record(KeyName, ConflictPolicy)
  /// The same of several, in their order: as many as `Limits.pageBytes` allow, and at least one.
  /// Those of which nothing is held are left out.
  case records([KeyName])
  case page(RecordRange)
  /// Sums over the records that have versions above the stable time, for each slot of `RecentSlot`
  /// up to this time.
  case sums(through: HybridTime)
  /// The keys of these slots.
  case outlines([RecentSlot])
  /// Keys owed to a replica, from the first one after `after` on.
  case hints(ReplicaID, after: KeyName?, limit: Int)
  /// Sums over all records, below the stable time too, of the ranges between keys that are chosen
  /// by their hash: so that replicas that hold nearly the same have nearly the same ranges.
  case digests(ScrubRange)

  /// The same with buffers of its own, where it is a client's and has to wait.
  package func detached() -> QuorumQuery {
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

/// Records of a keyspace with `from` <= key < `to`, at most `limit`.
package struct RecordRange: Hashable, Sendable {
  package var keyspace: KeyspaceID
  package var from: Bytes
  /// `nil`: to the last.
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

/// Records of a keyspace with `after` < key <= `through`, `nil`: without that bound; up to `limit`
/// of them.
package struct ScrubRange: Hashable, Sendable {
  package var keyspace: KeyspaceID
  package var after: Bytes?
  package var through: Bytes?
  /// Of one sum, on average; 1: each record has its own.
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

/// Where the sums of a replica count a key: by the second of the earliest thing above the stable
/// time that its record knows, and a few bits of the key's hash, so that a difference names few
/// keys.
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

/// The sum of the digests of a set of records: equal sets have equal sums, and others as good as
/// never do. What is added can be taken away again.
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

/// XXH3-128 of a key and what its record knows above a stable time.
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

/// Of the records after the last one of the range before it.
package struct RangeSum: Hashable, Sendable {
  /// How many records a range has on average.
  package static let meanRecords: UInt16 = 64

  /// A key.
  package var last: Bytes
  package var sum: RecordSum

  package init(last: Bytes, sum: RecordSum) {
    self.last = last
    self.sum = sum
  }
}

package struct KeyOutline: Hashable, Sendable {
  package var name: KeyName
  package var digest: RecordDigest

  package init(_ name: KeyName, _ digest: RecordDigest) {
    self.name = name
    self.digest = digest
  }
}

/// An answer, and the stable time of the state that it was read from. What is said of that time
/// must not be a later one's: a version that came between the two would count as superseded.
package struct StateAnswer: Hashable, Sendable {
  package var answer: QuorumAnswer
  package var stable: HybridTime

  package init(_ answer: QuorumAnswer, stable: HybridTime) {
    self.answer = answer
    self.stable = stable
  }
}

/// Answers a `QuorumQuery`.
package enum QuorumAnswer: Hashable, Sendable {
  case record(QuorumRecord)
  /// `of`: how many of the keys, from the first one on, were looked up.
  case records([KeyedRecord], of: Int)
  case page([KeyedRecord], more: Bool)
  /// By slot; `nil`: the replica does not know all of its recent keys (see `RecentKeys`), and a
  /// scrub has to compare them. So it also answers where the outlines asked for are too many for
  /// one message.
  case sums([SlotSum]?)
  case outlines([KeyOutline])
  case hints([KeyName], more: Bool)
  case digests(RangeSums)
  case keyspaceDropped
}
