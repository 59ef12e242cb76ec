internal import KVBase
internal import KVQuorum

/// Digests of keys and records, as replicas compare them.
struct QuorumDigests {
  private var writer = ByteWriter(capacity: 512)

  /// XXH3-64 of a name: of its bytes as all replicas have them.
  mutating func hash(of name: KeyName) -> UInt64 {
    writer.removeAll()
    name.encode(into: &writer)
    return writer.checksum(from: 0)
  }

  /// Of a name and what its record says of versions after `floor`. A version names what was
  /// written, so values are left out.
  mutating func digest(of name: KeyName, _ record: QuorumRecord, after floor: HybridTime)
    -> RecordDigest
  {
    writer.removeAll()
    name.encode(into: &writer)
    for value in record.live where value.version.time > floor {
      value.version.encode(into: &writer)
      writer.append(value.value == nil)
      writer.append(value.expiry.rawValue)
    }
    if record.policy == .siblings { record.seen.encode(into: &writer) }
    let hash = unsafe writer.bytes.withUnsafeBytes { unsafe XXH3.hash128($0) }
    return RecordDigest(low: hash.low, high: hash.high)
  }
}

/// What the table of recent keys keeps of a record.
struct RecentRecord {
  var slot: RecentSlot
  var digest: RecordDigest
  /// The latest version that is live.
  var version: Version
  var due: DueTime?
  /// Of key and record.
  var bytes: UInt32
  /// Of `siblings`, without values: what is above the stable time, from which slot and digest are
  /// computed anew when that rises.
  var outline: QuorumRecord?

  /// `nil` where the record knows nothing above `floor`, at which it is trimmed.
  init?(
    _ name: KeyName, hash: UInt64, _ record: QuorumRecord, after floor: HybridTime,
    _ digests: inout QuorumDigests
  ) {
    guard let earliest = record.earliest(after: floor) else { return nil }
    slot = RecentSlot(
      second: earliest.seconds, bucket: UInt8(hash % RecentSlot.bucketsPerSecond))
    digest = digests.digest(of: name, record, after: floor)
    version = record.live.last?.version ?? .zero
    due = DueTime(record)
    bytes = record.hintedBytes(name)
    guard record.policy == .siblings else { return }
    outline = QuorumRecord(
      .siblings,
      live: record.live.filter { $0.version.time > floor }.map {
        VersionedValue($0.version, Bytes(), expiry: $0.expiry)
      }, seen: record.seen)
  }

  /// The same where the replica is stable through `floor`, above where it was before.
  func raised(
    to floor: HybridTime, _ name: KeyName, hash: UInt64, _ digests: inout QuorumDigests
  ) -> RecentRecord? {
    guard let outline else { return version.time > floor ? self : nil }
    var raised = RecentRecord(
      name, hash: hash, outline.trimmed(through: floor), after: floor, &digests)
    // These are of the whole record.
    raised?.version = version
    raised?.due = due
    raised?.bytes = bytes
    return raised
  }
}

/// When a record has nothing to say any more, once the replica is stable through that time.
struct DueTime: Equatable {
  var time: HybridTime
  var isDeletion: Bool

  /// `nil`: it has a value that stays.
  init?(_ record: QuorumRecord) {
    time = record.seen.latest
    isDeletion = true
    for value in record.live {
      if value.value != nil {
        guard value.expiry > .zero else { return nil }
        isDeletion = false
      }
      time = max(time, value.version.time, value.value == nil ? .zero : value.expiry)
    }
    guard time > .zero else { return nil }
  }
}

extension QuorumRecord {
  /// What a replica that is owed the record is owed, approximately.
  func hintedBytes(_ name: KeyName) -> UInt32 {
    let values = live.reduce(0) { $0 + Self.headerSize + ($1.value?.count ?? 0) }
    return UInt32(name.key.count + values)
  }

  /// The earliest time after `floor` of which it knows anything; `nil`: none.
  fileprivate func earliest(after floor: HybridTime) -> HybridTime? {
    var earliest = live.first { $0.version.time > floor }?.version.time
    // `seen` is trimmed at the floor: it begins there or later.
    if let after = seen.earliest { earliest = min(earliest ?? after.next, after.next) }
    return earliest
  }
}
