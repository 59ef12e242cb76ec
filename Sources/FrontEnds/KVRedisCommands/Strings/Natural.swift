/// An unsigned integer of any size, with the operations that `ExtendedFloat` needs.
struct Natural: Comparable {
  /// The least significant word is first, and the last one is not zero.
  private var words: [UInt64] = []

  /// The number of decimal digits that always fit in a word.
  private static var wordDigits: Int { 19 }

  var isZero: Bool { words.isEmpty }
  var bitWidth: Int { words.count * 64 - (words.last?.leadingZeroBitCount ?? 0) }

  static func < (a: Self, b: Self) -> Bool {
    guard a.words.count == b.words.count else { return a.words.count < b.words.count }
    return a.words.reversed().lexicographicallyPrecedes(b.words.reversed())
  }

  mutating func multiply(by factor: UInt64, adding addend: UInt64 = 0) {
    var carry = addend
    for index in words.indices {
      let product = UInt128(words[index]) * UInt128(factor) + UInt128(carry)
      words[index] = UInt64(truncatingIfNeeded: product)
      carry = UInt64(product >> 64)
    }
    if carry != 0 { words.append(carry) }
  }

  /// Returns the remainder.
  private mutating func divide(by divisor: UInt64) -> UInt64 {
    var remainder: UInt64 = 0
    for index in words.indices.reversed() {
      (words[index], remainder) = divisor.dividingFullWidth((remainder, words[index]))
    }
    trim()
    return remainder
  }

  /// Multiplies by 10 to the given power and rounds down. Returns whether the result is exact.
  @discardableResult
  mutating func scale(byPowerOfTen power: Int) -> Bool {
    var isExact = true
    for digits in stride(from: abs(power), to: 0, by: -Self.wordDigits) {
      let factor = Self.powerOfTen(min(digits, Self.wordDigits))
      if power > 0 { multiply(by: factor) } else if divide(by: factor) != 0 { isExact = false }
    }
    return isExact
  }

  /// Multiplies by 2 to the given power and rounds to the nearest integer, with ties to even.
  mutating func scale(byPowerOfTwo power: Int) {
    guard !isZero else { return }
    guard power < 0 else {
      multiply(by: 1 << UInt64(power % 64))
      return words.insert(contentsOf: repeatElement(0, count: power / 64), at: 0)
    }
    let dropped = -power
    let lowestWord = words.prefix { $0 == 0 }.count
    let isTie = lowestWord * 64 + words[lowestWord].trailingZeroBitCount == dropped - 1
    let roundsUp = bit(dropped - 1) && (!isTie || bit(dropped))
    words.removeFirst(min(words.count, dropped / 64))
    _ = divide(by: 1 << UInt64(dropped % 64))
    if roundsUp { multiply(by: 1, adding: 1) }
  }

  /// Adds or subtracts a number that is not larger than this one.
  mutating func add(_ other: Natural, negated: Bool) {
    var carry: Int128 = 0
    for index in words.indices {
      let term = index < other.words.count ? Int128(other.words[index]) : 0
      carry += Int128(words[index]) + (negated ? -term : term)
      words[index] = UInt64(truncatingIfNeeded: carry)
      carry >>= 64
    }
    words.append(UInt64(carry))
    trim()
  }

  /// The decimal digits without leading zeros, so zero has none.
  var digits: String {
    var rest = self
    var groups = [String]()
    while !rest.isZero {
      let group = String(rest.divide(by: Self.powerOfTen(Self.wordDigits)))
      let padding = rest.isZero ? 0 : Self.wordDigits - group.utf8.count
      groups.append(String(repeating: "0", count: padding) + group)
    }
    return groups.reversed().joined()
  }

  private func bit(_ position: Int) -> Bool {
    position < bitWidth && (words[position / 64] >> UInt64(position % 64)) & 1 == 1
  }

  private mutating func trim() { while words.last == 0 { words.removeLast() } }

  private static func powerOfTen(_ power: Int) -> UInt64 {
    repeatElement(10, count: power).reduce(1, *)
  }
}
