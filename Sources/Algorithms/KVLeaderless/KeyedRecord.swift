package import KVBase

/// Identifies a key in an ap keyspace by keyspace ID and key bytes.
package struct KeyName: Hashable, Comparable, Sendable {
  package var keyspace: KeyspaceID
  package var key: Bytes

  package init(_ keyspace: KeyspaceID, _ key: Bytes) {
    self.keyspace = keyspace
    self.key = key
  }

  package static func < (a: Self, b: Self) -> Bool {
    a.keyspace != b.keyspace ? a.keyspace < b.keyspace : a.key < b.key
  }

  /// Returns a copy with its own buffer, for long-term storage. A decoded key is a slice that keeps
  /// the whole message buffer alive.
  package func detached() -> KeyName { KeyName(keyspace, key.detached()) }

  /// XXH3-64 of the key, XORed with the keyspace ID. Identical on all nodes.
  var stableHash: UInt64 { XXH3.hash(key) ^ UInt64(keyspace.rawValue) }

  /// Encoding: u32 keyspace ID, length-prefixed key.
  package func encode(into writer: inout ByteWriter) {
    writer.append(keyspace.rawValue)
    writer.append(short: key)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    key = try reader.readShort(limit: Limits.keyBytes, what: "key")
    guard !key.isEmpty else { throw .invalid("key: must not be empty") }
  }
}

/// A key and the record that a replica stores for it.
package struct KeyedRecord: Hashable, Sendable {
  package var name: KeyName
  package var record: APRecord

  package init(_ name: KeyName, _ record: APRecord) {
    self.name = name
    self.record = record
  }

  /// Size of the key and record in bytes. Used to limit the size of a page of results.
  package var size: Int { name.key.count + record.encodedSize }

  /// Encoding: the key, then the length-prefixed record.
  package func encode(into writer: inout ByteWriter) {
    name.encode(into: &writer)
    record.encodeSized(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    name = try KeyName(from: &reader)
    record = try APRecord(from: &reader)
  }
}
