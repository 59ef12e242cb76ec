package import KVBase

/// The progress of a scrub that runs for an anti-entropy round. For the keys up to this position,
/// all replicas of `epoch` have durably stored the versions up to `through`.
package struct ScrubCursor: Hashable, Sendable {
  package let epoch: Epoch
  /// The target time of the round that started the scrub.
  package let through: HybridTime
  /// Whether that round was a repair round, which has set no write fence.
  package let isRepair: Bool
  /// Starts at the system keyspace, which has no records, to discover the first real keyspace.
  package var keyspace: KeyspaceID = .system
  package var after: Bytes?

  package init(epoch: Epoch, through: HybridTime, isRepair: Bool) {
    self.epoch = epoch
    self.through = through
    self.isRepair = isRepair
  }

  /// Encoding: u64 epoch, u64 time, u8 `isRepair`, u32 keyspace ID, optional key `after`.
  package func encode(into writer: inout ByteWriter) {
    writer.append(epoch.rawValue)
    writer.append(through.rawValue)
    writer.append(isRepair)
    writer.append(keyspace.rawValue)
    writer.append(optionalKey: after)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    epoch = Epoch(try reader.read(UInt64.self))
    through = HybridTime(try reader.read(UInt64.self))
    isRepair = try reader.readBool()
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    after = try reader.readOptionalKey()?.detached()
  }
}
