/// The text form of a time to live.
package enum TimeToLiveText {
  package static let format =
    "a duration of at least 1 ms and at most 11574d, such as 30s, 10m or 1h30m (a bare number is"
    + " seconds)"

  package static func milliseconds(_ text: String) -> UInt64? {
    guard let duration = Quantity.duration(text), duration >= .milliseconds(1) else { return nil }
    let (seconds, attoseconds) = duration.components
    return UInt64(seconds) * 1000 + (UInt64(attoseconds / 1_000_000_000) + 999_999) / 1_000_000
  }
}
