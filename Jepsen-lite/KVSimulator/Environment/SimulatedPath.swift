import KVBase

/// The distance and the bandwidth of one direction of a link. Unlike a fault, a path never heals.
struct SimulatedPath: Sendable {
  /// The range of the paths between the nodes of a profile.
  struct Range: Sendable {
    var roundTripMilliseconds: ClosedRange<UInt64>
    /// Zero stands for an unlimited bandwidth.
    var bytesPerSecond: UInt64 = 0

    func draw(_ random: inout SeededRandom) -> SimulatedPath {
      // Half of the paths are as long as the range allows, because those are the hardest.
      let shortening: UInt64 =
        random.chance(1, in: 2) ? 0 : random.below(UInt64(roundTripMilliseconds.count))
      return SimulatedPath(
        longestLatency: (roundTripMilliseconds.upperBound - shortening) * 500_000,
        phase: random.below(SimulatedPath.period), bytesPerSecond: bytesPerSecond)
    }
  }

  /// The latency falls to half of its maximum and rises again within this many nanoseconds.
  private static let period: UInt64 = 20_000_000_000

  fileprivate(set) var longestLatency: UInt64 = 0
  fileprivate(set) var phase: UInt64 = 0
  fileprivate(set) var bytesPerSecond: UInt64 = 0
  /// The time at which the last byte in the link's queue is sent.
  fileprivate(set) var idleAt: UInt64 = 0

  func latency(at time: UInt64) -> UInt64 {
    guard longestLatency > 0 else { return 0 }
    let position: UInt64 = (time + phase) % Self.period
    let thousandths: UInt64 = 500 + min(position, Self.period - position) * 1000 / Self.period
    return longestLatency / 1000 * thousandths
  }

  /// Queues bytes behind those of all connections on the link, and returns their arrival time.
  mutating func carry(_ bytes: Int, at time: UInt64) -> UInt64 {
    guard bytesPerSecond > 0 else { return time + latency(at: time) }
    idleAt = max(idleAt, time) + UInt64(bytes) * 1_000_000_000 / bytesPerSecond
    return idleAt + latency(at: idleAt)
  }
}
