/// An error in decoding untrusted bytes.
@usableFromInline
package enum WireError: Error, Hashable, Sendable, CustomStringConvertible {
  /// The input is shorter than its format or a length field requires.
  case truncated(needed: Int, available: Int)
  /// A length or count exceeds its limit.
  case tooLong(what: StaticName, length: Int, limit: Int)
  /// A version, kind or value that this build does not know.
  case unknownValue(what: StaticName, value: UInt64)
  /// The checksum does not match the data.
  case checksum(expected: UInt64, found: UInt64)
  /// Extra bytes follow a value that must be the last.
  case trailing(count: Int)
  /// The input is well-formed but its content is invalid.
  case invalid(StaticName)

  @usableFromInline package var description: String {
    switch self {
    case .truncated(let needed, let available):
      "truncated: \(needed) bytes needed, \(available) available"
    case .tooLong(let what, let length, let limit):
      "\(what) too long: length \(length) exceeds the limit of \(limit)"
    case .unknownValue(let what, let value): "unknown \(what) \(value)"
    case .checksum(let expected, let found):
      "checksum mismatch: found \(String(found, radix: 16)), "
        + "expected \(String(expected, radix: 16))"
    case .trailing(let count): "\(count) unexpected trailing bytes"
    case .invalid(let what): "invalid \(what)"
    }
  }
}

/// A field name for use in errors. Creating one does not allocate.
@frozen
@usableFromInline
package struct StaticName: Hashable, Sendable, ExpressibleByStringLiteral, CustomStringConvertible {
  @usableFromInline let text: StaticString
  @inlinable package init(stringLiteral: StaticString) { text = stringLiteral }
  @usableFromInline package var description: String { "\(text)" }
  @usableFromInline package static func == (a: Self, b: Self) -> Bool {
    a.description == b.description
  }
  @usableFromInline package func hash(into hasher: inout Hasher) { hasher.combine(description) }
}
