/// Limits the messages per interval, so that a flood of messages does not fill the log.
package struct RateLimit: Sendable {
  private let interval: TimeAmount
  private let budget: Int
  private var start: Instant?
  private var spent: Int = 0
  private var suppressed: Int = 0

  /// Once the messages of an interval have cost `budget`, the others are suppressed.
  package init(every interval: TimeAmount, budget: Int = 1) {
    self.interval = interval
    self.budget = budget
  }

  /// Returns `nil` if this message should be suppressed. Otherwise evaluates `cost`, and returns
  /// the number of messages suppressed since the last one was allowed.
  package mutating func take(_ now: Instant, cost: @autoclosure () -> Int = 1) -> Int? {
    if start.map({ now - $0 >= interval }) ?? true {
      start = now
      spent = 0
    }
    guard spent < budget else {
      suppressed += 1
      return nil
    }
    spent += cost()
    defer { suppressed = 0 }
    return suppressed
  }
}
