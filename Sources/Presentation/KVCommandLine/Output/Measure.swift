internal import KVText

/// Parses and formats durations, byte sizes and counts for the command line.
package enum Measure {
  /// Parses a duration such as `500ms`, `1.5s`, `5min` or `1h30m`. A bare number means seconds.
  package static func duration(_ text: String) -> Duration? { Quantity.duration(text) }

  /// Parses a size such as `4096`, `64Mi`, `1.5GiB` or `1GB`.
  package static func bytes(_ text: String) -> Int? { Quantity.bytes(text) }

  /// Formats a size, such as `512 B` or `3.4 MiB`.
  package static func show(bytes: UInt64) -> String {
    let units = ["B", "KiB", "MiB", "GiB", "TiB"]
    var value = Double(bytes)
    var unit = 0
    while value >= 1024, unit < units.count - 1 {
      value /= 1024
      unit += 1
    }
    return unit == 0 ? "\(bytes) B" : "\(decimal(value)) \(units[unit])"
  }

  /// Formats a size compactly for a table column, such as `512` or `3.4K`.
  package static func short(bytes: UInt64) -> String {
    let parts = show(bytes: bytes).split(separator: " ")
    guard parts.count == 2, parts[1] != "B" else { return "\(bytes)" }
    return "\(parts[0])\(parts[1].prefix(1))"
  }

  /// Formats a duration compactly for a table column, such as `12s`, `3m20s` or `3d4h`.
  package static func short(milliseconds: UInt64) -> String {
    String(show(milliseconds: milliseconds).filter { $0 != " " })
  }

  /// Formats a duration, such as `340 ms`, `12 s`, `3 m 20 s`, `5 h 10 m` or `3 d 4 h`.
  package static func show(milliseconds: UInt64) -> String {
    let seconds = milliseconds / 1000
    switch seconds {
    case 0: return "\(milliseconds) ms"
    case 1..<60: return "\(seconds) s"
    case 60..<3600: return "\(seconds / 60) m \(seconds % 60) s"
    case 3600..<86_400: return "\(seconds / 3600) h \(seconds / 60 % 60) m"
    default: return "\(seconds / 86_400) d \(seconds / 3600 % 24) h"
    }
  }

  /// Formats a number with one decimal place, or with none if it rounds to 100 or more.
  package static func decimal(_ value: Double) -> String {
    if value >= 99.95 { return "\(Int(value.rounded()))" }
    let tenths = Int((value * 10).rounded())
    return "\(tenths / 10).\(tenths % 10)"
  }

  /// Formats a record count, such as `1 record` or `1,234 records`.
  package static func records(_ count: Int) -> String { counted(count, "record") }

  /// Formats a count with a singular or plural noun, such as `1 node` or `3 nodes`.
  package static func counted(_ count: Int, _ noun: String) -> String {
    "\(grouped(count)) \(noun)\(count == 1 ? "" : "s")"
  }

  /// Formats an integer with thousands separators, such as `1,234,567`.
  package static func grouped(_ number: some BinaryInteger) -> String {
    var digits = Array(String(number.magnitude))
    var at = digits.count - 3
    while at > 0 {
      digits.insert(",", at: at)
      at -= 3
    }
    return (number < 0 ? "-" : "") + String(digits)
  }
}
