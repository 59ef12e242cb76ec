package import KVBase

/// How long a leader waits for stalled work before it steps down.
///
/// The timeout doubles each time it expires, up to a maximum. Without the doubling, if all nodes
/// were slow, every leader would step down in turn and none would make progress.
///
/// The timeout is halved again, down to its initial value, after a series of at least `steadySteps`
/// fast operations that lasts at least `steadyTime`. An operation is fast if it takes at most a
/// quarter of the timeout, so the halved timeout is still twice as long as such an operation.
package struct AdaptiveTimeout: Sendable {
  /// How long operations must keep completing quickly before the timeout is halved.
  private static let steadyTime = TimeAmount.milliseconds(500)
  /// The minimum number of consecutive fast operations before the timeout is halved.
  private static let steadySteps = 4

  private let shortest: TimeAmount
  private let longest: TimeAmount
  /// The current timeout. Work that takes longer counts as stalled.
  package private(set) var limit: TimeAmount
  /// The start time and the length of the current series of consecutive fast operations. Tracked
  /// only while the timeout is above its initial value.
  private var steady: (since: Instant, steps: Int)?

  package init(from shortest: TimeAmount, to longest: TimeAmount) {
    self.shortest = shortest
    self.longest = longest
    limit = shortest
  }

  package mutating func expired() {
    limit = min(limit * 2, longest)
    steady = nil
  }

  /// Records that an operation completed and took `duration`.
  package mutating func stepDone(after duration: TimeAmount, now: Instant) {
    guard limit > shortest else { return }
    guard duration * 4 <= limit else {
      steady = nil
      return
    }
    guard var steady else {
      steady = (now, 1)
      return
    }
    steady.steps += 1
    self.steady = steady
    guard steady.steps >= Self.steadySteps, now - steady.since >= Self.steadyTime else { return }
    limit = max(shortest, TimeAmount(nanoseconds: limit.nanoseconds / 2))
    self.steady = nil
  }
}
