internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommandLine

/// The text form of a time to live.
package enum TimeToLiveText {
  package static let format =
    "a duration of at least 1 ms and at most 11574d, such as 30s, 10m or 1h30m (a bare number is"
    + " seconds)"

  package static func milliseconds(_ text: String) -> UInt64? {
    guard let duration = Measure.duration(text), duration >= .milliseconds(1) else { return nil }
    return TimeAmount(duration).millisecondsRoundedUp
  }
}
