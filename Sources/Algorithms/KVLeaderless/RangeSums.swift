package import KVBase

/// A replica's response in a scrub (a full comparison of replicas): one checksum for each
/// consecutive key range within the requested `ScrubRange`.
package struct RangeSums: Hashable, Sendable {
  /// Sorted by key.
  package var sums: [RangeSum]
  /// The checksums cover all of the replica's records up to this key. `nil` means that they cover
  /// the whole requested range.
  package var through: Bytes?
  /// The next keyspace in which the replica has records, even if that keyspace is not in the node's
  /// cluster map. `nil` if there is none.
  package var next: KeyspaceID?
  /// Whether this replica has dropped the keyspace. If so, any records that other replicas still
  /// have in it are irrelevant.
  package var isDropped: Bool

  package init(
    _ sums: [RangeSum], through: Bytes? = nil, next: KeyspaceID? = nil, isDropped: Bool = false
  ) {
    self.sums = sums
    self.through = through
    self.next = next
    self.isDropped = isDropped
  }

  /// Encoding: optional key `through`, u32 next keyspace ID (0 for none), u8 `isDropped`, then the
  /// list `sums`.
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
