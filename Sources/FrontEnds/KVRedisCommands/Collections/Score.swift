internal import KVBase
internal import KVRESP

/// The score of a member of a sorted set. It is never NaN.
struct Score {
  static var bytes: Int { 8 }
  private static var signBit: UInt64 { 1 << 63 }

  let value: Double

  init(_ value: Double) { self.value = value }

  init(encoded: Bytes) {
    let bits = encoded.load(UInt64.self, at: 0)
    value = Double(bitPattern: bits >= Self.signBit ? bits ^ Self.signBit : ~bits)
  }

  /// Parses a decimal number or infinity. A number that overflows, or underflows to zero, is valid
  /// only if `saturates` is set.
  init?(_ text: Bytes, saturates: Bool = false) {
    // Short integers are the common case, and need no conversion to a string.
    if text.count <= 15, let integer = try? text.integer() {
      value = Double(integer)
      return
    }
    let bytes = text.array
    guard let value = Double(String(decoding: bytes, as: UTF8.self)), !value.isNaN,
      !bytes.contains(where: { $0 <= 32 || $0 | 32 == UInt8(ascii: "x") })
    else { return nil }
    let mantissa = bytes.prefix { $0 | 32 != UInt8(ascii: "e") }
    let isOutOfRange = (value.isInfinite || value == 0) && mantissa.contains { 49...57 ~= $0 }
    guard saturates || !isOutOfRange else { return nil }
    self.value = value
  }

  /// The bytes sort like the numbers.
  var encoded: Bytes {
    var writer = ByteWriter(capacity: Self.bytes)
    writer.append(value.sign == .minus ? ~value.bitPattern : value.bitPattern | Self.signBit)
    return writer.take()
  }

  /// The encoding in a sorted set. Negative zero becomes zero, as in Valkey's small sorted sets.
  var stored: Bytes { Score(value + 0).encoded }

  /// Formats the score as Valkey does.
  func text(in dataset: Dataset) throws(CommandError) -> Bytes {
    let magnitude = value.magnitude
    if magnitude <= 0x1p62, let whole = Int64(exactly: value) {
      return whole == 0 && value.sign == .minus ? "-0" : Bytes(decimal: whole)
    }
    let sign = value.sign == .minus ? "-" : ""
    if magnitude.isInfinite { return Bytes(sign + "inf") }
    try dataset.charge(1024)
    let decimal = ShortDecimal(magnitude)
    let digits = String(decimal.significand)
    let power = decimal.exponent
    let exponent = power + digits.count - 1
    if (0...7).contains(power) {
      return Bytes(sign + digits + String(repeating: "0", count: power))
    }
    if power < 0, power > -7 || abs(exponent) < 4 {
      let padded = String(repeating: "0", count: max(0, -exponent)) + digits
      return Bytes("\(sign)\(padded.dropLast(-power)).\(padded.suffix(-power))")
    }
    let fraction = digits.count > 1 ? ".\(digits.dropFirst())" : ""
    return Bytes("\(sign)\(digits.prefix(1))\(fraction)e\(exponent < 0 ? "" : "+")\(exponent)")
  }
}
