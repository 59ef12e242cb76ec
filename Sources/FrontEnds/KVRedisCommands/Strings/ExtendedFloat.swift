internal import KVBase

/// A number in the 80-bit format of x86-64, in which Valkey computes `INCRBYFLOAT` there.
///
/// `Double` would give other digits. `Float80` is missing on ARM, and all nodes of a cluster should
/// give the same result.
struct ExtendedFloat {
  private static var precisionBits: Int { 64 }
  /// The exponent of the smallest subnormal number.
  private static var minimumExponent: Int { -16445 }
  /// Finite numbers are below 2 to this power.
  private static var overflowExponent: Int { 16384 }
  /// Maximum length of a number's text. A longer one is invalid.
  private static var textBytes: Int { 5119 }
  private static var fractionDigits: Int { 17 }

  private var isNegative = false
  private(set) var isInfinite = false
  /// The absolute value is `significand` times 2 to the power of `exponent`.
  private var significand = Natural()
  private var exponent = 0

  /// Parses a decimal or hexadecimal number, or infinity, in the syntax of C's `strtold`. Fails for
  /// spaces, for NaN, and if the number overflows or underflows to zero.
  init?(_ text: Bytes) {
    guard text.count <= Self.textBytes else { return nil }
    var rest = text.array.map { (65...90).contains($0) ? $0 + 32 : $0 }[...]
    isNegative = Self.takeSign(&rest)
    isInfinite = rest.elementsEqual("inf".utf8) || rest.elementsEqual("infinity".utf8)
    if isInfinite { return }
    let isHexadecimal = Self.take("0x", &rest)
    let radix = isHexadecimal ? 16 : 10
    let whole = Self.takeDigits(radix: radix, &rest)
    let fraction = Self.take(".", &rest) ? Self.takeDigits(radix: radix, &rest) : []
    var power = 0
    if Self.take(isHexadecimal ? "p" : "e", &rest) {
      let sign = Self.takeSign(&rest) ? -1 : 1
      let digits = Self.takeDigits(radix: 10, &rest)
      guard !digits.isEmpty else { return nil }
      power = sign * digits.reduce(0) { min($0 * 10 + $1, 1 << 20) }
    }
    guard rest.isEmpty, !whole.isEmpty || !fraction.isEmpty else { return nil }
    for digit in whole + fraction { significand.multiply(by: UInt64(radix), adding: UInt64(digit)) }
    if significand.isZero { return }
    if isHexadecimal {
      exponent = power - 4 * fraction.count
    } else if !scale(byPowerOfTen: power - fraction.count) {
      return nil
    }
    guard round(), !significand.isZero else { return nil }
  }

  /// Returns `nil` if the sum is not finite.
  func adding(_ other: Self) -> Self? {
    guard !isInfinite, !other.isInfinite else { return nil }
    var sum = self
    var smaller = other
    let common = min(exponent, other.exponent)
    sum.rescale(toExponent: common)
    smaller.rescale(toExponent: common)
    if sum.significand < smaller.significand { swap(&sum, &smaller) }
    sum.significand.add(smaller.significand, negated: isNegative != other.isNegative)
    return sum.round() ? sum : nil
  }

  /// A finite number, rounded to 17 decimal places, without an exponent or trailing zeros.
  var decimal: String {
    var scaled = significand
    scaled.scale(byPowerOfTen: Self.fractionDigits)
    scaled.scale(byPowerOfTwo: exponent)
    let digits = scaled.digits
    let padded =
      String(repeating: "0", count: max(0, Self.fractionDigits + 1 - digits.count)) + digits
    var fraction = padded.suffix(Self.fractionDigits)
    while fraction.last == "0" { fraction.removeLast() }
    let sign = isNegative && !scaled.isZero ? "-" : ""
    return "\(sign)\(padded.dropLast(Self.fractionDigits))\(fraction.isEmpty ? "" : ".")\(fraction)"
  }

  /// Returns false if the result is certainly out of range, which bounds the work.
  private mutating func scale(byPowerOfTen power: Int) -> Bool {
    // A decimal digit is worth between 3 and 4 bits.
    guard 3 * power < Self.overflowExponent,
      significand.bitWidth + 3 * power > Self.minimumExponent - 2
    else { return false }
    if power < 0 { rescale(toExponent: 4 * power - Self.precisionBits - 2) }
    // One more low bit records a remainder, so that rounding does not mistake it for a tie.
    let isExact = significand.scale(byPowerOfTen: power)
    significand.multiply(by: 2, adding: isExact ? 0 : 1)
    exponent -= 1
    return true
  }

  /// Rounds to the format's precision. Returns false on overflow.
  private mutating func round() -> Bool {
    let lowestBit = exponent + significand.bitWidth - Self.precisionBits
    rescale(toExponent: max(exponent, lowestBit, Self.minimumExponent))
    return significand.isZero || exponent + significand.bitWidth <= Self.overflowExponent
  }

  private mutating func rescale(toExponent new: Int) {
    significand.scale(byPowerOfTwo: exponent - new)
    exponent = new
  }

  private static func take(_ prefix: String, _ rest: inout ArraySlice<UInt8>) -> Bool {
    guard rest.starts(with: prefix.utf8) else { return false }
    rest.removeFirst(prefix.utf8.count)
    return true
  }

  /// Returns whether the sign is negative.
  private static func takeSign(_ rest: inout ArraySlice<UInt8>) -> Bool {
    !take("+", &rest) && take("-", &rest)
  }

  private static func takeDigits(radix: Int, _ rest: inout ArraySlice<UInt8>) -> [Int] {
    var digits: [Int] = []
    while let digit = rest.first.flatMap(Encodings.hexDigit), digit < radix {
      digits.append(Int(digit))
      rest.removeFirst()
    }
    return digits
  }
}
