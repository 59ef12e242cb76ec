import KVBase

/// Decides the loss and delay of datagrams. It has its own random generator, so that sending a
/// datagram does not affect the random delays of connections.
struct SimulatedDatagrams {
  private var random = SeededRandom(seed: 1)

  /// Returns the arrival time of a datagram sent at `time`, or `nil` if it is lost. Datagrams are
  /// never buffered: a blocked link drops all of them, and any other link drops 1% plus its own
  /// loss rate.
  mutating func arrival(over link: SimulatedNetwork.Link, time: UInt64) -> UInt64? {
    guard link.blocks == 0, !random.chance(10 + link.lossPerMille, in: 1000) else { return nil }
    let earliest: UInt64 = time + link.path.latency(at: time)
    return earliest + 40_000 + random.below(200_000 + UInt64(link.slowness) * 500_000)
  }
}
