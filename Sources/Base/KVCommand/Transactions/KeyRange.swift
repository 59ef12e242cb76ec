package import KVBase

/// The keys with `from` ≤ key < `to`.
package struct KeyRange: Hashable, Sendable {
  /// Empty means from the first key.
  package var from: Bytes
  /// `nil` means through the last key.
  package var to: Bytes?

  package init(from: Bytes, to: Bytes?) {
    self.from = from
    self.to = to
  }

  package init(key: Bytes) { self.init(from: key, to: KeyOrder.successor(of: key)) }
  package init(prefix: Bytes) { self.init(from: prefix, to: KeyOrder.end(ofPrefix: prefix)) }

  package func contains(_ key: Bytes) -> Bool { key >= from && to.map { key < $0 } ?? true }

  /// The only key in the range, or `nil` if there are more or none.
  package var onlyKey: Bytes? { !from.isEmpty && to == KeyOrder.successor(of: from) ? from : nil }

  /// Encoding: `from` (u16 length, bytes), u8 whether `to` follows, `to`.
  package func encode(into writer: inout ByteWriter) {
    writer.append(short: from)
    writer.append(to != nil)
    if let to { writer.append(short: to) }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    from = try reader.readShort(limit: Limits.keyBytes, what: "range start")
    to =
      try reader.readBool() ? try reader.readShort(limit: Limits.keyBytes, what: "range end") : nil
  }
}

extension ByteReader {
  /// Reads a key (u16 length, bytes), which must not be empty.
  package mutating func readKey() throws(WireError) -> Bytes {
    let key = try readShort(limit: Limits.keyBytes, what: "key")
    guard !key.isEmpty else { throw .invalid("key: must not be empty") }
    return key
  }
}
