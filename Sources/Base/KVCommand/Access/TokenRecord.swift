package import KVBase

/// The stored form of a user's token. The token itself is never stored.
package struct TokenRecord: Hashable, Sendable {
  /// The SHA-256 hash of the token's text.
  package let hash: Bytes
  /// The wall-clock time from which the token is invalid, or 0 if it does not expire.
  package var expiresMilliseconds: UInt64
  /// Set for a token that was restored from a backup, because it may have been revoked since.
  package var isDisabled = false

  package static var hashBytes: Int { 32 }

  package init(hash: Bytes, expiresMilliseconds: UInt64 = 0) {
    precondition(hash.count == Self.hashBytes, "a token's hash has \(hash.count) bytes")
    self.hash = hash.detached()
    self.expiresMilliseconds = expiresMilliseconds
  }

  /// Identifies the token in listings and commands: the first bytes of its hash.
  package var id: UInt64 { hash.load(UInt64.self, at: 0) }

  /// Encoding: the hash, u64 expiry time, u8 whether it is disabled.
  func encode(into writer: inout ByteWriter) {
    writer.append(raw: hash)
    writer.append(expiresMilliseconds)
    writer.append(isDisabled)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    hash = try reader.read(count: Self.hashBytes).detached()
    expiresMilliseconds = try reader.read(UInt64.self)
    isDisabled = try reader.readBool()
  }
}
