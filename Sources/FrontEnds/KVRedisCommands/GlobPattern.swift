package import KVBase

/// A pattern of `KEYS` and `SCAN`, with `*`, `?`, `[a-c]`, `[^a]` and backslash escapes.
///
/// Every pattern is valid: a class may lack its closing bracket, and a final backslash is literal.
/// Matching needs no recursion, and its time is at most quadratic in the length of the key.
package struct GlobPattern: Sendable {
  struct ByteSet {
    private var low = UInt128.zero
    private var high = UInt128.zero

    func contains(_ byte: UInt8) -> Bool { (byte < 128 ? low : high) >> (byte & 127) & 1 == 1 }

    mutating func popFirst() -> UInt8? {
      guard low != 0 || high != 0 else { return nil }
      let first = low != 0 ? low.trailingZeroBitCount : 128 + high.trailingZeroBitCount
      if low != 0 { low &= low - 1 } else { high &= high - 1 }
      return UInt8(first)
    }

    mutating func insert(_ byte: UInt8) {
      if byte < 128 { low |= 1 << byte } else { high |= 1 << (byte & 127) }
    }

    /// Takes constant time, because a pattern can contain millions of ranges.
    mutating func insert(from first: UInt8, through last: UInt8) {
      low |= (UInt128.max << first) & ~(UInt128.max << (Int(last) + 1))
      high |= (UInt128.max << max(0, Int(first) - 128)) & (UInt128.max >> (255 - last))
    }
  }

  enum Element {
    case star
    case literal(UInt8)
    case oneOf(ByteSet, isNegated: Bool)
  }

  private(set) var elements: [Element] = []

  package init(_ pattern: Bytes) {
    var rest = pattern.array[...]
    var minimumLength = 0
    // No key matches a longer pattern, so its remainder does not matter.
    while minimumLength <= Limits.keyBytes, let byte = rest.popFirst() {
      switch Unicode.Scalar(byte) {
      case "*":
        if case .star? = elements.last { continue }
        elements.append(.star)
        continue
      case "?": elements.append(.oneOf(ByteSet(), isNegated: true))
      case "[": elements.append(Self.parseClass(&rest))
      case "\\": elements.append(.literal(rest.popFirst() ?? byte))
      default: elements.append(.literal(byte))
      }
      minimumLength += 1
    }
  }

  private static func parseClass(_ rest: inout ArraySlice<UInt8>) -> Element {
    let isNegated = rest.first == UInt8(ascii: "^")
    if isNegated { rest.removeFirst() }
    var set = ByteSet()
    while let byte = rest.popFirst(), byte != UInt8(ascii: "]") {
      if byte == UInt8(ascii: "\\") {
        set.insert(rest.popFirst() ?? byte)
      } else if rest.first == UInt8(ascii: "-"), let end = rest.dropFirst().first {
        set.insert(from: min(byte, end), through: max(byte, end))
        rest.removeFirst(2)
      } else {
        set.insert(byte)
      }
    }
    return .oneOf(set, isNegated: isNegated)
  }

  /// All matching keys start with these bytes. The prefix is no longer than a key can be.
  package var literalPrefix: Bytes {
    var prefix: [UInt8] = []
    for element in elements.prefix(Limits.keyBytes) {
      guard case .literal(let byte) = element else { break }
      prefix.append(byte)
    }
    return Bytes(prefix)
  }

  package func matches(_ key: Bytes) -> Bool {
    var next = 0
    var offset = 0
    // After a mismatch, only the latest star needs to take one more byte.
    var retry: (next: Int, offset: Int)?
    while offset < key.count {
      switch next < elements.count ? elements[next] : nil {
      case .star?:
        next += 1
        retry = (next, offset + 1)
      case .literal(let byte)? where byte == key[offset]:
        next += 1
        offset += 1
      case .oneOf(let set, let isNegated)? where set.contains(key[offset]) != isNegated:
        next += 1
        offset += 1
      default:
        guard let point = retry else { return false }
        (next, offset) = point
        retry = (next, offset + 1)
      }
    }
    return elements[next...].allSatisfy { if case .star = $0 { true } else { false } }
  }
}
