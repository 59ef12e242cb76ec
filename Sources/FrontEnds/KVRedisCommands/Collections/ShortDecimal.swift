/// A short decimal number that converts back to a given `Double`.
///
/// This is Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers",
/// 2010, section 6), which Valkey uses. Swift's own conversion gives other digits for about one
/// number in a thousand, such as 1e23.
struct ShortDecimal {
  /// The number is `significand` times 10 to the power of `exponent`.
  private(set) var significand: UInt64
  private(set) var exponent: Int

  /// Every eighth power of ten, rounded to 64 bits.
  private static let powers = stride(from: -348, through: 340, by: 8).map { decimal in
    var number = Natural()
    let guardBits = 1280
    number.multiply(by: 1, adding: 1)
    number.scale(byPowerOfTwo: guardBits)
    number.scale(byPowerOfTen: decimal)
    let dropped = number.bitWidth - 64
    number.scale(byPowerOfTwo: -dropped)
    return (decimal: decimal, bits: UInt128(number.digits) ?? 0, binary: dropped - guardBits)
  }

  /// `value` is positive and finite.
  init(_ value: Double) {
    // The boundaries are halfway to the neighboring doubles. The upper one is scaled to 64 bits.
    let bits = value.significandBitPattern | (value.isNormal ? 1 << 52 : 0)
    let shift = bits.leadingZeroBitCount
    let binary = max(1, Int(value.exponentBitPattern)) - 1075 - shift
    let middle = bits << shift
    let half = UInt64(1) << (shift - 1)

    var index = (Int(Double(-binary - 87) * 0.30102999566398114) + 348) / 8
    while binary + Self.powers[index].binary + 64 < -60 { index += 1 }
    while binary + Self.powers[index].binary + 64 > -32 { index -= 1 }
    let power = Self.powers[index]
    func scaled(_ number: UInt64) -> UInt128 { (UInt128(number) * power.bits + 1 << 63) >> 64 }

    // The interval shrinks by the error of the scaling.
    var upper = scaled(middle + half) - 1
    var width = upper - scaled(middle - (bits == 1 << 52 ? half / 2 : half)) - 1
    var distance = upper - scaled(middle)
    let one = UInt128(1) << -(binary + power.binary + 64)
    var unit = one * 1_000_000_000
    exponent = 9 - power.decimal
    while unit > one, upper % unit > width {
      unit /= 10
      exponent -= 1
    }
    if upper % unit > width {
      repeat {
        upper *= 10
        width *= 10
        distance *= 10
        exponent -= 1
      } while upper % unit >= width
    }

    // Of the numbers of this length in the interval, the one closest to the value is chosen.
    significand = UInt64(upper / unit)
    var rest = upper % unit
    while rest + unit <= width, 2 * rest + unit < 2 * distance {
      significand -= 1
      rest += unit
    }
  }
}
