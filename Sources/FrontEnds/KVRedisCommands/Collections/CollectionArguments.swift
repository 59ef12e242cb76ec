internal import KVBase

extension Bytes {
  /// Parses the timeout of a blocking command, which is in seconds. Returns `nil` for no limit.
  func timeoutMilliseconds() throws(CommandError) -> UInt64? {
    guard ExtendedFloat(self) != nil, let seconds = text.flatMap(Double.init) else {
      throw CommandError("ERR timeout is not a float or out of range")
    }
    let milliseconds = (seconds * 1000).rounded(.up)
    guard milliseconds >= 0 else { throw .negativeTimeout }
    guard milliseconds < Double(Self.timeoutLimit) else { throw .timeoutOutOfRange }
    return milliseconds == 0 ? nil : UInt64(milliseconds)
  }

  /// In milliseconds. It leaves room to add the wall clock.
  static var timeoutLimit: Int64 { .max - 1 << 41 }
}

extension CommandError {
  static let negativeTimeout = Self("ERR timeout is negative")
  static let timeoutOutOfRange = Self("ERR timeout is out of range")
}

/// The existing ranks between two inclusive indexes. A negative index counts from the end.
func rankRange(start: Int64, end: Int64, count: Int) -> Range<Int> {
  let first = max(Int(start) + (start < 0 ? count : 0), 0)
  let last = min(Int(end) + (end < 0 ? count : 0), count - 1)
  return first <= last ? first..<last + 1 : 0..<0
}
