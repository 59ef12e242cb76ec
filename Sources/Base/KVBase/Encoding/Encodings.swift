/// Hexadecimal, percent and base64 encoding and decoding.
package enum Encodings {
  /// Encodes each byte as two lowercase hexadecimal digits.
  package static func hexadecimal(_ bytes: [UInt8]) -> String {
    let digits = Array("0123456789abcdef".utf8)
    var out: [UInt8] = []
    out.reserveCapacity(bytes.count * 2)
    for byte in bytes {
      out.append(digits[Int(byte >> 4)])
      out.append(digits[Int(byte & 15)])
    }
    return String(decoding: out, as: UTF8.self)
  }

  /// Formats `number` as 16 hexadecimal digits with leading zeros.
  package static func hexadecimal(_ number: UInt64) -> String {
    hexadecimal((0..<8).map { UInt8(truncatingIfNeeded: number >> (56 - 8 * $0)) })
  }

  /// Decodes pairs of hexadecimal digits. Returns `nil` if `text` is malformed.
  package static func bytes(hexadecimal text: String) -> [UInt8]? {
    let digits = Array(text.utf8)
    guard digits.count % 2 == 0 else { return nil }
    var out: [UInt8] = []
    for i in stride(from: 0, to: digits.count, by: 2) {
      guard let high = hexDigit(digits[i]), let low = hexDigit(digits[i + 1]) else { return nil }
      out.append(high << 4 | low)
    }
    return out
  }

  /// Returns the value of a hexadecimal digit in either letter case.
  package static func hexDigit(_ byte: UInt8) -> UInt8? {
    switch byte {
    case 48...57: byte - 48
    case 65...70: byte - 55
    case 97...102: byte - 87
    default: nil
    }
  }

  /// Percent-encodes all bytes except ASCII letters, digits and those in `plain` (RFC 3986).
  package static func percentEncoded(
    _ bytes: [UInt8], keeping plain: String, isUppercase: Bool = true
  ) -> String {
    bytes.map { byte in
      if (97...122).contains(byte | 32) || (48...57).contains(byte) || plain.utf8.contains(byte) {
        return String(Unicode.Scalar(byte))
      }
      return "%" + (isUppercase ? hexadecimal([byte]).uppercased() : hexadecimal([byte]))
    }.joined()
  }

  /// Returns `nil` if `text` is malformed. In a query, `+` stands for a space.
  package static func bytes(percentEncoded text: Substring.UTF8View, isQuery: Bool = false)
    -> [UInt8]?
  {
    var decoded: [UInt8] = []
    decoded.reserveCapacity(text.count)
    var rest = text.makeIterator()
    while let byte = rest.next() {
      guard byte == UInt8(ascii: "%") else {
        decoded.append(isQuery && byte == UInt8(ascii: "+") ? .space : byte)
        continue
      }
      guard let high = rest.next().flatMap(hexDigit), let low = rest.next().flatMap(hexDigit) else {
        return nil
      }
      decoded.append(high << 4 | low)
    }
    return decoded
  }

  private static let alphabet = Array(
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)

  /// The value of each base64 symbol, indexed by its byte. Other bytes have the value 255.
  private static let symbolValues = (0...UInt8.max).map {
    UInt8(alphabet.firstIndex(of: $0) ?? 255)
  }

  /// Encodes `bytes` as base64 with padding (RFC 4648).
  package static func base64(_ bytes: [UInt8]) -> String {
    let alphabet = alphabet
    var out = [UInt8](repeating: UInt8(ascii: "="), count: (bytes.count + 2) / 3 * 4)
    for start in stride(from: 0, to: bytes.count, by: 3) {
      let count = min(3, bytes.count - start)
      var group = 0
      for i in 0..<3 { group = group << 8 | (i < count ? Int(bytes[start + i]) : 0) }
      for i in 0...count { out[start / 3 * 4 + i] = alphabet[group >> (18 - 6 * i) & 63] }
    }
    return String(decoding: out, as: UTF8.self)
  }

  /// Decodes padded base64 (RFC 4648). Returns `nil` if `text` is malformed or lacks its padding.
  package static func bytes(base64 text: String) -> [UInt8]? {
    let symbols = Array(text.utf8)
    guard symbols.count % 4 == 0 else { return nil }
    let padding = symbols.suffix(2).reversed().prefix { $0 == UInt8(ascii: "=") }.count
    let values = symbolValues
    var out = [UInt8](repeating: 0, count: symbols.count / 4 * 3)
    for start in stride(from: 0, to: symbols.count, by: 4) {
      var group = 0
      for at in start..<start + 4 {
        let value = at < symbols.count - padding ? values[Int(symbols[at])] : 0
        guard value < 64 else { return nil }
        group = group << 6 | Int(value)
      }
      for i in 0..<3 { out[start / 4 * 3 + i] = UInt8(truncatingIfNeeded: group >> (16 - 8 * i)) }
    }
    out.removeLast(padding)
    return out
  }
}
