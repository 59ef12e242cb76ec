package import KVBase

/// A decimal number of any size and precision, such as `-12`, `0.50` or `6e1`. It can only be
/// compared, which is exact.
package struct DecimalNumber: Comparable {
  /// A longer exponent could overflow.
  private static var exponentDigits: Int { 15 }

  /// -1, 0 or 1.
  private var sign: Int = 0
  /// The magnitude is 0.`digits` times 10 to this power.
  private var exponent: Int = 0
  /// The digits as characters, without leading or trailing zeros.
  private var digits: [UInt8] = []

  /// Accepts an optional sign, digits with an optional point, and an optional exponent.
  package init?(_ text: Bytes) {
    var rest: ArraySlice<UInt8> = text.array[...]
    let sign: Int = rest.takeSign()
    let whole: ArraySlice<UInt8> = rest.takeDigits()
    let fraction: ArraySlice<UInt8> = rest.take(".") ? rest.takeDigits() : []
    var power: Int = 0
    if rest.take("e") || rest.take("E") {
      let direction: Int = rest.takeSign()
      let written: ArraySlice<UInt8> = rest.takeDigits()
      guard (1...Self.exponentDigits).contains(written.count) else { return nil }
      power = direction * written.reduce(0) { 10 * $0 + Int($1 - UInt8(ascii: "0")) }
    }
    guard rest.isEmpty, whole.count + fraction.count > 0 else { return nil }
    digits = Array([whole, fraction].joined().drop { $0 == UInt8(ascii: "0") })
    guard !digits.isEmpty else { return }
    self.sign = sign
    exponent = power + digits.count - fraction.count
    while digits.last == UInt8(ascii: "0") { digits.removeLast() }
  }

  package static func < (a: Self, b: Self) -> Bool {
    guard a.sign == b.sign else { return a.sign < b.sign }
    let (low, high) = a.sign < 0 ? (b, a) : (a, b)
    guard low.exponent == high.exponent else { return low.exponent < high.exponent }
    return low.digits.lexicographicallyPrecedes(high.digits)
  }
}

extension ArraySlice<UInt8> {
  fileprivate mutating func take(_ character: Unicode.Scalar) -> Bool {
    guard first == UInt8(ascii: character) else { return false }
    removeFirst()
    return true
  }

  fileprivate mutating func takeSign() -> Int { !take("+") && take("-") ? -1 : 1 }

  fileprivate mutating func takeDigits() -> Self {
    let digits: Self = prefix { $0 >= UInt8(ascii: "0") && $0 <= UInt8(ascii: "9") }
    removeFirst(digits.count)
    return digits
  }
}
