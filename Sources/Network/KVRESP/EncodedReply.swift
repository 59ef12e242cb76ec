package import KVBase

/// Inspects the output of `RESPValue.encode`.
package enum EncodedReply {
  /// Returns the bulk strings and the texts of the floating-point numbers, without their nesting.
  package static func strings(in reply: Bytes) -> [Bytes] {
    var strings: [Bytes] = []
    var start = 0
    while let end = (start..<reply.count).first(where: { reply[$0] == ASCII.carriageReturn }),
      end > start
    {
      let kind = reply[start]
      let line = reply[start + 1..<end]
      start = min(end + 2, reply.count)
      if kind == ASCII.comma { strings.append(line) }
      guard kind == ASCII.dollar, let count = Int(line.text ?? ""),
        count >= 0, start + count + 2 <= reply.count
      else { continue }
      strings.append(reply[start..<start + count])
      start += count + 2
    }
    return strings
  }

  /// Never misses a bulk string, but also accepts a dollar sign in another text, such as an error.
  package static func mayHaveBulkString(_ reply: ArraySlice<UInt8>) -> Bool {
    zip(reply, reply.dropFirst()).contains { $0 == ASCII.dollar && $1 != ASCII.minus }
  }
}
