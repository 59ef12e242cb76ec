package import KVBase

/// A reply in the Redis protocol. The RESP3 types fall back to their RESP2 forms when encoded for
/// a RESP2 client.
package enum RESPValue: Sendable {
  case simple(String)
  /// The text starts with the error code, as in `ERR syntax error`.
  case error(String)
  case integer(Int64)
  case bulk(Bytes)
  case null
  case nullArray
  case array([RESPValue])
  case map([(RESPValue, RESPValue)])
  case set([RESPValue])
  /// Plain text that a client displays without quoting.
  case verbatim(String)
  /// The text of a floating-point number.
  case double(Bytes)
  case boolean(Bool)
  /// A message of pub/sub, which is not the reply to a command.
  case push([RESPValue])
  /// A reply that is already encoded in the client's protocol.
  case encoded(Bytes)

  package static var ok: RESPValue { .simple("OK") }
  package static func count(_ count: Int) -> RESPValue { .integer(Int64(count)) }
  package static func flag(_ isSet: Bool) -> RESPValue { .integer(isSet ? 1 : 0) }
  package static func bulk(ifAny bytes: Bytes?) -> RESPValue { bytes.map(bulk) ?? .null }

  package var isError: Bool {
    switch self {
    case .error: true
    case .encoded(let bytes): !bytes.isEmpty && bytes[0] == ASCII.minus
    default: false
    }
  }

  /// Starts with the error code.
  package var errorMessage: String? {
    if case .error(let message) = self { return message }
    guard isError, case .encoded(let bytes) = self else { return nil }
    return String(decoding: bytes.array.dropFirst().dropLast(2), as: UTF8.self)
  }

  package var isNull: Bool {
    guard case .encoded(let bytes) = self else { return self == .null || self == .nullArray }
    return bytes == "_\r\n" || bytes == "$-1\r\n" || bytes == "*-1\r\n"
  }

  /// An upper bound of the encoded size.
  package var encodedSize: Int {
    switch self {
    case .simple(let text), .error(let text), .verbatim(let text): 20 + text.utf8.count
    case .bulk(let bytes), .double(let bytes), .encoded(let bytes):
      bytes.count + (bytes.count < 100 ? 7 : 14)
    case .integer: 23
    case .null, .nullArray, .boolean: 5
    case .array(let items), .set(let items), .push(let items):
      items.reduce(12) { $0 + $1.encodedSize }
    case .map(let pairs): pairs.reduce(12) { $0 + $1.0.encodedSize + $1.1.encodedSize }
    }
  }

  package func encode(into output: inout [UInt8], isRESP3: Bool) {
    var writer = ByteWriter()
    swap(&writer.bytes, &output)
    encode(into: &writer, isRESP3: isRESP3)
    swap(&writer.bytes, &output)
  }

  private func encode(into output: inout ByteWriter, isRESP3: Bool) {
    switch self {
    case .simple(let text): output.appendLine("+", text: text)
    case .error(let text): output.appendLine("-", text: text)
    case .integer(let number): output.appendLine(":", number: number)
    case .bulk(let bytes): output.appendString("$", bytes)
    case .null where isRESP3, .nullArray where isRESP3: output.appendLine("_", text: "")
    case .null: output.appendLine("$", number: -1)
    case .nullArray: output.appendLine("*", number: -1)
    case .array(let items): Self.encode("*", items, into: &output, isRESP3: isRESP3)
    case .set(let items): Self.encode(isRESP3 ? "~" : "*", items, into: &output, isRESP3: isRESP3)
    case .push(let items): Self.encode(isRESP3 ? ">" : "*", items, into: &output, isRESP3: isRESP3)
    case .double(let text) where isRESP3: output.appendLine(",", text: text.text ?? "")
    case .double(let text): output.appendString("$", text)
    case .boolean(let isTrue) where isRESP3: output.appendLine("#", text: isTrue ? "t" : "f")
    case .boolean(let isTrue): output.appendLine(":", number: isTrue ? 1 : 0)
    case .encoded(let bytes): output.append(raw: bytes)
    case .map(let pairs):
      output.appendLine(isRESP3 ? "%" : "*", number: Int64(pairs.count * (isRESP3 ? 1 : 2)))
      for at in pairs.indices {
        pairs[at].0.encode(into: &output, isRESP3: isRESP3)
        pairs[at].1.encode(into: &output, isRESP3: isRESP3)
      }
    case .verbatim(let text):
      output.appendString(isRESP3 ? "=" : "$", Bytes(isRESP3 ? "txt:" + text : text))
    }
  }

  private static func encode(
    _ type: Unicode.Scalar, _ items: [RESPValue], into output: inout ByteWriter, isRESP3: Bool
  ) {
    output.appendLine(type, number: Int64(items.count))
    for at in items.indices { items[at].encode(into: &output, isRESP3: isRESP3) }
  }
}

extension RESPValue: Equatable {
  package static func == (a: RESPValue, b: RESPValue) -> Bool {
    switch (a, b) {
    case (.simple(let a), .simple(let b)), (.error(let a), .error(let b)),
      (.verbatim(let a), .verbatim(let b)):
      a == b
    case (.integer(let a), .integer(let b)): a == b
    case (.bulk(let a), .bulk(let b)), (.double(let a), .double(let b)),
      (.encoded(let a), .encoded(let b)):
      a == b
    case (.boolean(let a), .boolean(let b)): a == b
    case (.null, .null), (.nullArray, .nullArray): true
    case (.array(let a), .array(let b)), (.set(let a), .set(let b)),
      (.push(let a), .push(let b)):
      a == b
    case (.map(let a), .map(let b)): a.elementsEqual(b) { $0.0 == $1.0 && $0.1 == $1.1 }
    default: false
    }
  }
}

extension Bytes {
  /// The number in decimal digits. This is several times faster than a conversion of a `String`.
  package init(decimal number: Int64) {
    let digits = DecimalDigits(number)
    var writer = ByteWriter(capacity: digits.count)
    unsafe writer.append(fixed: digits.count) { unsafe digits.write(to: $0, at: 0) }
    self = writer.take()
  }
}

private struct DecimalDigits {
  private let number: Int64
  /// Includes the sign.
  let count: Int

  @inline(__always) init(_ number: Int64) {
    var count: Int = number < 0 ? 2 : 1
    var rest: UInt64 = number.magnitude
    while rest >= 10 {
      rest /= 10
      count += 1
    }
    self.number = number
    self.count = count
  }

  @inline(__always) func write(to buffer: UnsafeMutableRawBufferPointer, at start: Int) {
    var rest: UInt64 = number.magnitude
    for at in (start..<start + count).reversed() {
      unsafe buffer[at] = ASCII.zero + UInt8(truncatingIfNeeded: rest % 10)
      rest /= 10
    }
    if number < 0 { unsafe buffer[start] = ASCII.minus }
  }
}

extension ByteWriter {
  /// Line breaks become spaces, because an error can quote a client's input.
  fileprivate mutating func appendLine(_ type: Unicode.Scalar, text: String) {
    append(UInt8(ascii: type))
    for byte in text.utf8 {
      append(byte == ASCII.carriageReturn || byte == ASCII.lineFeed ? ASCII.space : byte)
    }
    endLine()
  }

  fileprivate mutating func appendLine(_ type: Unicode.Scalar, number: Int64) {
    let digits = DecimalDigits(number)
    unsafe append(fixed: 1 + digits.count) {
      unsafe $0[0] = UInt8(ascii: type)
      unsafe digits.write(to: $0, at: 1)
    }
    endLine()
  }

  fileprivate mutating func appendString(_ type: Unicode.Scalar, _ string: Bytes) {
    appendLine(type, number: Int64(string.count))
    append(raw: string)
    endLine()
  }

  private mutating func endLine() {
    unsafe append(fixed: 2) {
      unsafe $0[0] = ASCII.carriageReturn
      unsafe $0[1] = ASCII.lineFeed
    }
  }
}
