internal import KVBase

/// Encoding of human-readable messages. A message that is too long is truncated, and invalid UTF-8
/// never causes the enclosing payload to be rejected.
extension ByteWriter {
  mutating func append(message text: String) {
    append(short: Bytes(Array(text.utf8.prefix(WireLimits.errorMessageBytes))))
  }
}

extension ByteReader {
  mutating func readMessage() throws(WireError) -> String {
    let text = try readShort(limit: WireLimits.errorMessageBytes, what: "message")
    return String(decoding: text.array, as: UTF8.self)
  }
}
