package import KVBase

/// The value of a `traceparent` header (W3C Trace Context, §3.2).
package struct TraceParent: Hashable, Sendable {
  /// The two halves of the 128-bit trace ID.
  package var traceHigh: UInt64
  package var traceLow: UInt64
  /// The ID of the caller's span.
  package var span: UInt64
  package var flags: UInt8

  /// The length of version 00, with which every later version starts.
  private static let length = 55

  /// Returns `nil` for a value that the specification tells a receiver to ignore.
  package init?(_ text: Bytes) {
    let dash = UInt8(ascii: "-")
    guard text.count >= Self.length, text[2] == dash, text[35] == dash, text[52] == dash,
      let version = Self.number(text[0..<2]), version != 0xFF,
      text.count == Self.length || version != 0 && text[Self.length] == dash,
      let high = Self.number(text[3..<19]), let low = Self.number(text[19..<35]), high | low != 0,
      let span = Self.number(text[36..<52]), span != 0, let flags = Self.number(text[53..<55])
    else { return nil }
    traceHigh = high
    traceLow = low
    self.span = span
    self.flags = UInt8(flags)
  }

  /// Whether the caller records this trace.
  package var isSampled: Bool { flags & 1 != 0 }

  /// The value in version 00.
  var text: String {
    "00-\(Self.text(high: traceHigh, low: traceLow))-\(Encodings.hexadecimal(span))-"
      + Encodings.hexadecimal([flags])
  }

  /// Formats a trace ID.
  package static func text(high: UInt64, low: UInt64) -> String {
    Encodings.hexadecimal(high) + Encodings.hexadecimal(low)
  }

  /// Parses at most 16 lowercase hexadecimal digits.
  private static func number(_ digits: Bytes) -> UInt64? {
    var value: UInt64 = 0
    for at in 0..<digits.count {
      guard let digit = Encodings.hexDigit(digits[at]), !(0x41...0x46).contains(digits[at]) else {
        return nil
      }
      value = value << 4 | UInt64(digit)
    }
    return value
  }
}
