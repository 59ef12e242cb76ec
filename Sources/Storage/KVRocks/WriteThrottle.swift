/// Limits the rate of writes while compactions are behind. RocksDB's own slowdown puts the writing
/// thread to sleep, which here is an event loop. This throttle starts earlier and blocks no thread.
///
/// Each write incurs a delay in proportion to its size. Workers hold back their work during a short
/// delay. A long one counts as pressure, under which the node serves reads and refuses writes.
struct WriteThrottle: Sendable {
  /// Bytes per second at the smallest backlog. The rate halves with each of `steps` parts of it.
  private static let highestRate: Int = 128 << 20
  private static let steps: Double = 8
  private static let shortDelayMicroseconds: UInt64 = 100_000
  private static let longestDelayMicroseconds: UInt64 = 2_000_000

  /// Bytes per second, or `nil` if writes are not limited.
  private(set) var rate: Int?
  /// The end of the delay. All times are in microseconds.
  private var resumesAt: UInt64 = 0

  /// `backlog` is 0 at the first slowdown, 1 when writes stop, and negative without a slowdown.
  mutating func adjust(toBacklog backlog: Double) {
    rate = backlog < 0 ? nil : Self.highestRate >> Int(min(backlog, 1) * Self.steps)
    if rate == nil { resumesAt = 0 }
  }

  mutating func charge(bytes: Int, now: UInt64) {
    guard let rate else { return }
    // Held work resumes only at a tick, so some unused time must carry over to reach the rate.
    let earliest: UInt64 = now - min(now, Self.shortDelayMicroseconds)
    resumesAt = max(resumesAt, earliest) + UInt64(bytes * 1_000_000 / rate)
    resumesAt = min(resumesAt, now + Self.longestDelayMicroseconds)
  }

  func isDelaying(now: UInt64) -> Bool { resumesAt > now }
  func isOverloaded(now: UInt64) -> Bool { resumesAt > now + Self.shortDelayMicroseconds }
}
