/// A decimal number with a unit, such as `1.5GiB` or `30 min`. Durations and sizes consist of them.
package struct Quantity {
  /// The longest duration that is accepted, about 31 years.
  package static let longestDuration = Duration.seconds(1_000_000_000)
  /// Keeps the arithmetic within 128 bits.
  private static let maximumDigits = 20

  private let whole: Substring
  private let fraction: Substring
  private let unit: Substring

  /// Parses a duration. Its units must descend, so that a typing error such as `1m30m` is refused.
  package static func duration(_ text: String) -> Duration? {
    guard let parts = all(in: text) else { return nil }
    var total: UInt128 = 0
    var previous = UInt128.max
    for part in parts {
      let unit = part.unit.isEmpty && parts.count == 1 ? "s" : part.unit
      guard let factor = nanoseconds(in: unit), factor < previous, let value = part.times(factor)
      else { return nil }
      total += value
      previous = factor
    }
    guard let total = Int64(exactly: total), .nanoseconds(total) <= longestDuration else {
      return nil
    }
    return .nanoseconds(total)
  }

  package static func bytes(_ text: String) -> Int? {
    guard let parts = all(in: text), parts.count == 1, let factor = bytes(in: parts[0].unit),
      factor > 1 || parts[0].fraction.isEmpty
    else { return nil }
    return parts[0].times(factor).flatMap { Int(exactly: $0) }
  }

  private static func nanoseconds(in unit: Substring) -> UInt128? {
    let second: UInt128 = 1_000_000_000
    // Other tools use a capital M for months.
    guard unit != "M" else { return nil }
    return switch unit.lowercased() {
    case "ns": 1
    case "us", "\u{B5}s", "\u{3BC}s": 1_000
    case "ms", "msec": 1_000_000
    case "s", "sec", "secs", "second", "seconds": second
    case "m", "min", "mins", "minute", "minutes": 60 * second
    case "h", "hr", "hrs", "hour", "hours": 3_600 * second
    case "d", "day", "days": 86_400 * second
    case "w", "week", "weeks": 604_800 * second
    default: nil
    }
  }

  private static func bytes(in unit: Substring) -> UInt128? {
    switch unit.lowercased() {
    case "", "b", "byte", "bytes": 1
    case "k", "ki", "kib": 1 << 10
    case "m", "mi", "mib": 1 << 20
    case "g", "gi", "gib": 1 << 30
    case "t", "ti", "tib": 1 << 40
    case "kb": 1_000
    case "mb": 1_000_000
    case "gb": 1_000_000_000
    case "tb": 1_000_000_000_000
    default: nil
    }
  }

  /// Returns `nil` unless `text` consists of one or more quantities.
  private static func all(in text: String) -> [Quantity]? {
    var rest = text[...].trimmed
    func take(while matches: (Character) -> Bool) -> Substring {
      let taken = rest.prefix(while: matches)
      rest = rest[taken.endIndex...]
      return taken
    }
    var parts: [Quantity] = []
    repeat {
      let number = take { $0.isASCII && $0.isNumber || $0 == "." }
      let digits = number.split(separator: ".", omittingEmptySubsequences: false)
      guard digits.count <= 2, digits.contains(where: { !$0.isEmpty }) else { return nil }
      _ = take(while: \.isWhitespace)
      let unit = take(while: \.isLetter)
      _ = take(while: \.isWhitespace)
      parts.append(Quantity(whole: digits[0], fraction: digits.dropFirst().first ?? "", unit: unit))
    } while !rest.isEmpty
    return parts
  }

  /// Returns the number times `factor`, rounded down. Returns `nil` if the number is too large, or
  /// if it is positive and would round to zero.
  private func times(_ factor: UInt128) -> UInt128? {
    let kept = fraction.prefix(Self.maximumDigits)
    guard whole.drop(while: { $0 == "0" }).count <= Self.maximumDigits,
      let integer = UInt128("0" + whole), let numerator = UInt128("0" + kept)
    else { return nil }
    let denominator: UInt128 = kept.reduce(1) { power, _ in power * 10 }
    let product = integer * factor + numerator * factor / denominator
    return product == 0 && fraction.contains { $0 != "0" } ? nil : product
  }
}
