internal import KVBase

/// Encoding of human-readable messages. A message that is too long is truncated, and invalid UTF-8
/// never causes the enclosing payload to be rejected.
extension ByteWriter {
  mutating func append(message text: String) {
    var text: String = text
    text.withUTF8 { all in
      let count: Int = min(all.count, WireLimits.errorMessageBytes)
      append(UInt16(count))
      unsafe append(raw: UnsafeRawBufferPointer(start: all.baseAddress, count: count))
    }
  }
}

extension ByteReader {
  mutating func readMessage() throws(WireError) -> String {
    let text = try readShort(limit: WireLimits.errorMessageBytes, what: "message")
    return text.string
  }
}
