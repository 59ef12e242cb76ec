package import KVBase
package import KVLeaderless

/// Computes the key hashes and record digests that replicas compare.
struct APDigests {
  private var writer = ByteWriter(capacity: 512)

  /// Returns the XXH3-64 of the encoded key name, which is identical on all replicas.
  mutating func hash(of name: KeyName) -> UInt64 {
    writer.removeAll()
    name.encode(into: &writer)
    return writer.checksum(from: 0)
  }

  /// Hashes a key and those versions of its record that are later than `stableTime`. Values are
  /// omitted, because a version uniquely identifies its value. A counter is hashed as a whole.
  mutating func digest(of name: KeyName, _ record: APRecord, after stableTime: HybridTime)
    -> RecordDigest
  {
    writer.removeAll()
    name.encode(into: &writer)
    for value in record.live where value.version.time > stableTime {
      value.version.encode(into: &writer)
      writer.append(value.value == nil)
      writer.append(value.expiry.rawValue)
      if record.policy == .counter { writer.append(raw: value.value ?? Bytes()) }
    }
    if record.policy != .lastWriteWins { record.seen.encode(into: &writer) }
    let hash = unsafe writer.bytes.withUnsafeBytes { unsafe XXH3.hash128($0) }
    return RecordDigest(low: hash.low, high: hash.high)
  }
}

extension KeyedRecord {
  /// The digest that a replica with this record and this stable time lists for the key.
  package func digest(after stableTime: HybridTime) -> RecordDigest {
    var digests = APDigests()
    return digests.digest(of: name, record.trimmed(through: stableTime), after: stableTime)
  }
}

/// The in-memory summary of a recently written record, which anti-entropy compares across replicas.
/// See `RecentKeys`.
struct RecentRecord {
  var slot: RecentSlot
  var digest: RecordDigest
  /// The latest live version, or zero if there is none.
  var version: Version
  var due: PurgeTime?
  /// Size of the key and record, in bytes.
  var bytes: UInt32
  /// The record's versions above the stable time without their values, or a whole counter. Used to
  /// recompute `slot` and `digest` when that time advances. It is `nil` for `lastWriteWins`.
  var outline: APRecord?

  /// Summarizes the versions later than the replica's `stableTime`. Returns `nil` if there
  /// are none. `record` must already be trimmed at `stableTime`.
  init?(
    _ name: KeyName, hash: UInt64, _ record: APRecord, after stableTime: HybridTime,
    _ digests: inout APDigests
  ) {
    guard let earliest = record.earliest(after: stableTime) else { return nil }
    slot = RecentSlot(
      second: earliest.seconds, bucket: UInt8(hash % RecentSlot.bucketsPerSecond))
    digest = digests.digest(of: name, record, after: stableTime)
    version = record.live.last?.version ?? .zero
    due = PurgeTime(record)
    bytes = record.hintedBytes(name)
    guard record.policy != .lastWriteWins else { return }
    guard record.policy != .counter else {
      outline = record
      return
    }
    outline = APRecord(
      record.policy,
      live: record.live.filter { $0.version.time > stableTime }.map {
        VersionedValue($0.version, Bytes(), expiry: $0.expiry)
      }, seen: record.seen)
  }

  /// Returns this summary without the versions at or below the replica's new `stableTime`.
  /// Returns `nil` if no version remains.
  func raised(
    to stableTime: HybridTime, _ name: KeyName, hash: UInt64, _ digests: inout APDigests
  ) -> RecentRecord? {
    guard let outline else { return version.time > stableTime ? self : nil }
    var raised = RecentRecord(
      name, hash: hash, outline.trimmed(through: stableTime), after: stableTime, &digests)
    // These fields describe the whole record. They cannot be recomputed from `outline`, which has
    // only the recent versions.
    raised?.version = version
    raised?.due = due
    raised?.bytes = bytes
    return raised
  }
}

/// The time from which a record has only tombstones and expired values. See `PurgeSchedule`.
struct PurgeTime: Equatable {
  /// The latest of the record's timestamps and expiries.
  var time: HybridTime
  /// The latest expiry, or zero if the record has no values.
  var expiry = HybridTime.zero

  var isDeletion: Bool { expiry == .zero }

  /// The time of the record's row in the purge index.
  func rowTime(at version: ClusterVersion) -> HybridTime {
    isDeletion || !version.rules.storesPurgePoints
      ? PurgeSchedule.Section.stableTime.rowTime(time)
      : PurgeSchedule.Section.wallTime.rowTime(expiry)
  }

  /// Returns `nil` if the record is empty or has a value that never expires.
  init?(_ record: APRecord) {
    if record.policy == .counter {
      guard !record.hasValue else { return nil }
      time = record.counter.purgeTime
      if time == .zero { return nil }
      return
    }
    time = record.seen.latest
    for value in record.live {
      if value.value != nil {
        guard value.expiry > .zero else { return nil }
        expiry = max(expiry, value.expiry)
      }
      time = max(time, value.version.time, value.value == nil ? .zero : value.expiry)
    }
    guard time > .zero else { return nil }
  }
}

extension APRecord {
  /// Approximate size in bytes of the data that a hint for this record would deliver.
  func hintedBytes(_ name: KeyName) -> UInt32 {
    let values = live.reduce(0) { $0 + Self.headerSize + ($1.value?.count ?? 0) }
    return UInt32(name.key.count + values)
  }

  /// The earliest timestamp after `stableTime` in `live` or `seen`, or `nil` if there is none.
  fileprivate func earliest(after stableTime: HybridTime) -> HybridTime? {
    // A counter does not show the versions that later ones have replaced.
    if policy == .counter { return latest > stableTime ? stableTime.next : nil }
    var earliest = live.first { $0.version.time > stableTime }?.version.time
    // `seen` is already trimmed, so it starts at or after `stableTime`.
    if let after = seen.earliest { earliest = min(earliest ?? after.next, after.next) }
    return earliest
  }
}
