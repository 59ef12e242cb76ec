internal import Glibc

/// Formats times for the node's log, its audit log and its alarms.
package enum UTCTime {
  /// Returns a time such as `2026-01-12T09:30:00.250Z`.
  package static func text(_ wallMilliseconds: UInt64, hasFraction: Bool = true) -> String {
    var seconds = Int(wallMilliseconds / 1000)
    var parts = unsafe tm()
    unsafe gmtime_r(&seconds, &parts)
    var text = [UInt8](repeating: 0, count: 64)
    let count = unsafe strftime(&text, text.count, "%Y-%m-%dT%H:%M:%S", &parts)
    let fraction = hasFraction ? "." + String(1000 + wallMilliseconds % 1000).dropFirst() : ""
    return String(decoding: text.prefix(count), as: UTF8.self) + fraction + "Z"
  }
}
