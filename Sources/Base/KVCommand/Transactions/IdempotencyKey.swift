package import KVBase

/// A name that a user gives to a transaction, so that repeating the transaction returns its first
/// result. Unlike a client session, it outlives the client. See
/// Sources/Storage/KVState/Transactions/README.md.
package struct IdempotencyKey: Hashable, Sendable {
  package static var keyBytes: Int { 128 }
  package static var userBytes: Int { 255 }
  package static var longestMilliseconds: UInt64 { 86_400_000 }

  /// The caller's name, which the node verifies. Empty while authentication is off.
  package var user: Bytes
  package var key: Bytes
  /// Identifies the request. A request with the same key and another fingerprint is refused.
  package var fingerprint: UInt64
  /// How long the partition keeps the result.
  package var milliseconds: UInt64

  package init(user: Bytes, key: Bytes, fingerprint: UInt64, milliseconds: UInt64) {
    self.user = user
    self.key = key
    self.fingerprint = fingerprint
    self.milliseconds = milliseconds
  }

  /// Encoding: user and key (each u16 length, bytes), u64 fingerprint, u64 milliseconds.
  package func encode(into writer: inout ByteWriter) {
    writer.append(short: user)
    writer.append(short: key)
    writer.append(fingerprint)
    writer.append(milliseconds)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    user = try reader.readShort(limit: Self.userBytes, what: "user")
    key = try reader.readShort(limit: Self.keyBytes, what: "idempotency key")
    fingerprint = try reader.read(UInt64.self)
    milliseconds = try reader.read(UInt64.self)
    guard !key.isEmpty, (1...Self.longestMilliseconds).contains(milliseconds) else {
      throw .invalid("idempotency key: it is empty, or its time is not between 1 ms and 24 h")
    }
  }
}
