package import KVBase

/// A key of an ap keyspace.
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

  /// The same in a buffer of its own, for what is kept: a key is a slice of all that came with it.
  package func detached() -> KeyName { KeyName(keyspace, key.detached()) }

  /// XXH3-64 of the key, exclusive-or the keyspace: the same on all nodes.
  var stableHash: UInt64 { XXH3.hash(key) ^ UInt64(keyspace.rawValue) }

  /// u32 keyspace, short key.
  package func encode(into writer: inout ByteWriter) {
    writer.append(keyspace.rawValue)
    writer.append(short: key)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    key = try reader.readShort(limit: Limits.keyBytes, what: "key")
    guard !key.isEmpty else { throw .invalid("key: it is empty") }
  }
}

/// A key with what a replica holds of it.
package struct KeyedRecord: Hashable, Sendable {
  package var name: KeyName
  package var record: QuorumRecord

  package init(_ name: KeyName, _ record: QuorumRecord) {
    self.name = name
    self.record = record
  }

  /// Bytes of key and record, as pages count them.
  package var size: Int { name.key.count + record.encodedSize }

  /// Key, then the sized record.
  package func encode(into writer: inout ByteWriter) {
    name.encode(into: &writer)
    record.encodeSized(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    name = try KeyName(from: &reader)
    record = try QuorumRecord(from: &reader)
  }
}
