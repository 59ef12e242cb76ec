internal import KVBase

/// Measures how long the disk takes for a log write.
///
/// Each sample is the fastest write of one second, so a single slow write does not raise it. The
/// wait behind earlier writes does not count. A second without writes gives no sample.
struct SyncTimes: Sendable {
  private static var period: TimeAmount { .seconds(1) }

  private var samples: (TimeAmount, TimeAmount, TimeAmount) = (.zero, .zero, .zero)
  private var fastest: TimeAmount?
  private var lastFinished: Instant = .zero
  private var periodEnd: Instant = .zero

  var shortest: TimeAmount { min(samples.0, samples.1, samples.2) }
  var longest: TimeAmount { max(samples.0, samples.1, samples.2) }

  mutating func finished(since: Instant, now: Instant) {
    // Writes that finish together have shared a sync.
    guard now > lastFinished else { return }
    let time: TimeAmount = now - max(since, exchange(&lastFinished, with: now))
    fastest = min(fastest ?? time, time)
  }

  /// If no write has finished, the age of the oldest one is the sample.
  mutating func tick(oldestWrite: Instant?, now: Instant) {
    guard now >= periodEnd else { return }
    periodEnd = now + Self.period
    guard let sample: TimeAmount = fastest.take() ?? oldestWrite.map({ now - $0 }) else { return }
    samples = (samples.1, samples.2, sample)
  }
}
