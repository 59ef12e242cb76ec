package import KVBase

/// Patterns that are matched together. A match takes one step for each byte of the key and each 64
/// bytes of patterns, whatever their form.
///
/// This is the Shift-And algorithm (Baeza-Yates and Gonnet, "A New Approach to Text Searching"). A
/// pattern has one bit for its start, and one for each element other than a star. A bit is set
/// while the pattern up to that element matches the bytes that have been read.
package struct GlobSet: Sendable {
  private struct Word {
    var starts: UInt64 = 0
    /// The bits that a star follows, which any byte leaves set.
    var stars: UInt64 = 0
    var ends: UInt64 = 0
    /// The bits whose element accepts the bytes that it does not list, such as `?`.
    var negated: UInt64 = 0
  }

  private var words: [Word] = []
  /// For each value of a byte, the bits whose element lists it.
  private(set) var listed: [[UInt64]] = []
  private var bits: [Bytes: ClosedRange<Int>] = [:]
  private var patternsByEnd: [Int: Bytes] = [:]
  /// The number of assigned bits, and how many of them belong to removed patterns.
  private var bitCount = 0
  private var removedBits = 0

  package init() {}

  package mutating func insert(_ pattern: Bytes) {
    guard bits[pattern] == nil else { return }
    let start = addBit()
    var last = start
    words[start / 64].starts |= Self.mask(start)
    for element in GlobPattern(pattern).elements {
      switch element {
      case .star: words[last / 64].stars |= Self.mask(last)
      case .literal(let byte):
        last = addBit()
        listed[Int(byte)][last / 64] |= Self.mask(last)
      case .oneOf(var set, let isNegated):
        last = addBit()
        if isNegated { words[last / 64].negated |= Self.mask(last) }
        while let byte = set.popFirst() { listed[Int(byte)][last / 64] |= Self.mask(last) }
      }
    }
    words[last / 64].ends |= Self.mask(last)
    bits[pattern] = start...last
    patternsByEnd[last] = pattern
  }

  /// The set is rebuilt once half of its bits are unused, so removals take linear time in total.
  package mutating func remove(_ pattern: Bytes) {
    guard let range = bits.removeValue(forKey: pattern) else { return }
    words[range.lowerBound / 64].starts &= ~Self.mask(range.lowerBound)
    patternsByEnd[range.upperBound] = nil
    removedBits += range.count
    guard 2 * removedBits > bitCount else { return }
    let remaining = patternsByEnd.sorted { $0.key < $1.key }
    self = Self()
    for (_, pattern) in remaining { insert(pattern) }
  }

  /// The patterns that match, in the order of their insertion.
  package func patterns(matching key: Bytes) -> [Bytes] {
    guard !words.isEmpty else { return [] }
    var state = words.map(\.starts)
    for offset in 0..<key.count {
      guard read(key[offset], into: &state) else { return [] }
    }
    var found: [Bytes] = []
    for at in words.indices {
      var ends = state[at] & words[at].ends
      while ends != 0 {
        if let pattern = patternsByEnd[64 * at + ends.trailingZeroBitCount] {
          found.append(pattern)
        }
        ends &= ends - 1
      }
    }
    return found
  }

  /// Returns whether any pattern can still match. No element accepts a byte at a pattern's start,
  /// so the shift carries nothing from one pattern into the next.
  private func read(_ byte: UInt8, into state: inout [UInt64]) -> Bool {
    let listing = listed[Int(byte)]
    var carry: UInt64 = 0
    var union: UInt64 = 0
    for at in words.indices {
      let old = state[at]
      let accepting = listing[at] ^ words[at].negated
      state[at] = ((old << 1 | carry) & accepting) | (old & words[at].stars)
      carry = old >> 63
      union |= state[at]
    }
    return union != 0
  }

  private mutating func addBit() -> Int {
    if bitCount == 64 * words.count {
      if words.isEmpty { listed = Array(repeating: [], count: 256) }
      words.append(Word())
      for byte in listed.indices { listed[byte].append(0) }
    }
    bitCount += 1
    return bitCount - 1
  }

  private static func mask(_ bit: Int) -> UInt64 { 1 << (bit % 64) }
}
