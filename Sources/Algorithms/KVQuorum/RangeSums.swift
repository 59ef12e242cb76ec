package import KVBase

/// What a replica has summed up of a `ScrubRange`.
package struct RangeSums: Hashable, Sendable {
  /// By key.
  package var sums: [RangeSum]
  /// They are of all its records up to this key; `nil`: to the end of what was asked for.
  package var through: Bytes?
  /// The next keyspace of which the replica holds records, whether or not its node has heard of it;
  /// `nil`: there is none.
  package var next: KeyspaceID?
  /// The keyspace was dropped here: what others still hold of it means nothing.
  package var isDropped: Bool

  package init(
    _ sums: [RangeSum], through: Bytes? = nil, next: KeyspaceID? = nil, isDropped: Bool = false
  ) {
    self.sums = sums
    self.through = through
    self.next = next
    self.isDropped = isDropped
  }

  /// Optional key, u32 next keyspace (0: none), bool dropped, sums.
  package func encode(into writer: inout ByteWriter) {
    writer.append(optionalKey: through)
    writer.append((next ?? .system).rawValue)
    writer.append(isDropped)
    sums.encode(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    through = try reader.readOptionalKey()
    let next = KeyspaceID(try reader.read(UInt32.self))
    self.next = next == .system ? nil : next
    isDropped = try reader.readBool()
    sums = try [RangeSum](from: &reader)
  }
}
