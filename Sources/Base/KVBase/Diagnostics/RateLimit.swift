/// Allows at most one message per interval, so that a flood of messages does not fill the log.
package struct RateLimit: Sendable {
  private let interval: TimeAmount
  private var last: Instant?
  private var suppressed = 0

  package init(every interval: TimeAmount) { self.interval = interval }

  /// Returns `nil` if this message should be suppressed. Otherwise returns the number of messages
  /// suppressed since the last one was allowed.
  package mutating func take(_ now: Instant) -> Int? {
    if let last, now - last < interval {
      suppressed += 1
      return nil
    }
    last = now
    defer { suppressed = 0 }
    return suppressed
  }
}
