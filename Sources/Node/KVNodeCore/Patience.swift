internal import KVBase

/// For how long a leader waits for work that stands still before it gives up leadership.
///
/// It doubles whenever it has run out, since where everybody is that slow giving up must not be all
/// that is done. Good work halves it again, down to what it was: `steadyTime` of steps none of
/// which took more than a quarter of the limit, so that after the halving there is still twice as
/// much room as they need.
struct Patience: Sendable {
  /// Of good steps, until the limit is halved.
  private static let steadyTime = TimeAmount.milliseconds(500)
  /// Good steps in that time that say enough.
  private static let steadySteps = 4

  private let shortest: TimeAmount
  private let longest: TimeAmount
  /// Work that takes longer than this stands still.
  private(set) var limit: TimeAmount
  /// Since when all steps have been good, and how many they were.
  private var steady: (since: Instant, steps: Int)?

  init(from shortest: TimeAmount, to longest: TimeAmount) {
    self.shortest = shortest
    self.longest = longest
    limit = shortest
  }

  mutating func ranOut() {
    limit = min(limit * 2, longest)
    steady = nil
  }

  /// A step of the work is done that took so long.
  mutating func stepDone(after duration: TimeAmount, now: Instant) {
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
