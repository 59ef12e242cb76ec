package import KVBase

/// The page that a client merges from the pages of all partitions of a hashed keyspace.
package struct MergedPage: Hashable, Sendable {
  private let records: UInt16
  private let partitions: UInt16

  /// Both numbers must be positive.
  package init(records: Int, partitions: Int) {
    self.records = UInt16(clamping: records)
    self.partitions = UInt16(clamping: partitions)
  }

  /// The number of records that `count` partitions should supply together. Hashing makes their
  /// share binomial, so a margin of three standard deviations rarely needs a second request.
  package func share(of count: Int) -> Int {
    let fraction = min(1, Double(count) / Double(partitions))
    let mean = Double(records) * fraction
    return min(Int(records), Int(mean + 3 * (mean * (1 - fraction)).squareRoot() + 2.5))
  }

  /// The encoding has the records in its high half, and the partitions in its low half.
  package var encoded: UInt32 { UInt32(records) << 16 | UInt32(partitions) }

  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    records = try reader.read()
    partitions = try reader.read()
    try reader.finish()
    guard records > 0, partitions > 0 else {
      throw .invalid("merged page of a scan: it needs a record and a partition")
    }
  }
}

extension ScannedRecord {
  /// A boundary ends a partition's part of a `MergedPage`, and is not a record. It states that the
  /// part is complete through `key`, which belongs to another partition.
  init(boundary key: Bytes) {
    self.init(key: key, record: Record(version: LogIndex(UInt64.max), value: Bytes()))
  }

  /// Stands for a key of a multi-get that has no record. A page of such results has no keys.
  package init(found record: Record?) {
    self =
      record.map { ScannedRecord(key: Bytes(), record: $0) } ?? ScannedRecord(boundary: Bytes())
  }

  package var isBoundary: Bool { record.version.rawValue == .max }
}
