package import KVBase

/// Consecutive rows of one replica, as backups store them and as backups and restores send them.
///
/// Encoding: until the end, a u32 keyspace, a key with a u16 length and a value with a u32 length.
package struct BackupPage: Hashable, Sendable {
  /// A record as the state store has it. The value is in `RecordFormat` for a cp replica, whose
  /// rows include the internal keyspaces. It is an encoded `APRecord` for an ap replica.
  package struct Row: Hashable, Sendable {
    package var keyspace: KeyspaceID
    package var key: Bytes
    package var value: Bytes

    package init(keyspace: KeyspaceID, key: Bytes, value: Bytes) {
      self.keyspace = keyspace
      self.key = key
      self.value = value
    }

    /// An error message if the row is too large for a page.
    package var problem: String? {
      guard value.count > BackupPage.rowValueBytes else { return nil }
      return "cannot back up key \(key) of keyspace \(keyspace): its siblings have "
        + "\(value.count) bytes, and the limit is \(BackupPage.rowValueBytes); resolve them"
    }

    fileprivate var bytes: Int { 10 + key.count + value.count }
  }

  /// A page ends before it exceeds this size, unless it has only one row.
  package static let targetBytes = 512 << 10
  /// The largest row that fits in a frame. Only an ap record with many siblings can exceed it.
  package static let rowValueBytes = Limits.frameBytes - 64 << 10
  package static let maximumBytes = 10 + Limits.rowKeyBytes + rowValueBytes

  package private(set) var rows: [Row] = []
  /// The size of the encoding.
  package private(set) var bytes = 0

  package init() {}

  package func hasRoom(for row: Row) -> Bool {
    rows.isEmpty || bytes + row.bytes <= Self.targetBytes
  }

  package mutating func append(_ row: Row) {
    rows.append(row)
    bytes += row.bytes
  }

  package var encoded: Bytes {
    var writer = ByteWriter(capacity: bytes)
    for row in rows {
      writer.append(row.keyspace.rawValue)
      writer.append(short: row.key)
      writer.append(sized: row.value)
    }
    return writer.take()
  }

  package init(decoding encoded: Bytes) throws(WireError) {
    var reader = ByteReader(encoded)
    while !reader.isAtEnd {
      append(
        Row(
          keyspace: KeyspaceID(try reader.read(UInt32.self)),
          key: try reader.readShort(limit: Limits.rowKeyBytes, what: "key of a backup row"),
          value: try reader.readSized(limit: Self.rowValueBytes, what: "value of a backup row")))
    }
  }
}
