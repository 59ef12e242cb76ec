package import KVBase

/// Exponential back-off with jitter.
///
/// Each failure doubles the interval, from `shortest` up to `longest`. The actual delay is drawn
/// from the upper half of the interval, so that parties that failed together do not retry together.
package struct Backoff: Sendable {
  package let shortest: TimeAmount
  package let longest: TimeAmount
  /// The current interval before jitter, or zero after a success.
  private var length: TimeAmount = .zero
  private var random: SeededRandom

  package init(shortest: TimeAmount, longest: TimeAmount, random: SeededRandom) {
    precondition(
      shortest > .zero && shortest <= longest,
      "invalid back-off bounds: the shortest delay (\(shortest)) must be positive and must not "
        + "exceed the longest delay (\(longest))")
    self.shortest = shortest
    self.longest = longest
    self.random = random
  }

  /// Records a failure and returns the delay before the next attempt.
  package mutating func next() -> TimeAmount {
    length = min(max(length * 2, shortest), longest)
    let half = TimeAmount(nanoseconds: length.nanoseconds / 2)
    return random.amount(from: half, to: length)
  }

  /// Records a success. The next failure uses the shortest interval again.
  package mutating func reset() { length = .zero }

  /// For tests: whether no failure has been recorded since the last `reset`.
  package var isReset: Bool { length == .zero }
}
