package import KVBase

/// A write that a node stores until a replica has it. It already has its final version.
package struct HeldWrite: Hashable, Sendable {
  package let partition: PartitionID
  /// Its timestamp identifies the write on the holder.
  package let version: Version
  package let record: KeyedRecord
  /// See `APEntry.update`.
  package let stableTime: HybridTime

  package init(
    _ record: KeyedRecord, in partition: PartitionID, version: Version, stableTime: HybridTime
  ) {
    self.partition = partition
    self.version = version
    self.record = record
    self.stableTime = stableTime
  }

  /// `nil` for a delete.
  package var value: Bytes? { record.record.live.last?.value }

  /// Encoding: u16 partition, version, u64 stable time, record.
  package func encode(into writer: inout ByteWriter) {
    writer.append(partition.rawValue)
    version.encode(into: &writer)
    writer.append(stableTime.rawValue)
    record.encode(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    partition = PartitionID(try reader.read(UInt16.self))
    version = try Version(from: &reader)
    stableTime = HybridTime(try reader.read(UInt64.self))
    record = try KeyedRecord(from: &reader)
    guard version.time > .zero, record.record.latest == version.time else {
      throw .invalid("held write: its version is not the latest one of its record")
    }
  }
}

extension PartitionID {
  /// The ID under which a node logs and stores its held writes. No cluster has this partition.
  package static var holder: PartitionID { PartitionID(UInt16(Limits.partitions)) }
}
