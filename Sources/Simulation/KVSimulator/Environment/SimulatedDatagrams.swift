import KVBase

/// How datagrams fare on the network's links. They have chances of their own, so that they change
/// nothing of how connections do.
struct SimulatedDatagrams {
  private var random = SeededRandom(seed: 1)

  /// When one that is sent now arrives; `nil`: it gets lost. Nothing holds it: it is lost where its
  /// way is blocked, and else one in a hundred is.
  mutating func arrival(over link: SimulatedNetwork.Link, time: UInt64) -> UInt64? {
    guard link.blocks == 0, !random.chance(10 + link.lossPerMille, in: 1000) else { return nil }
    return time + 40_000 + random.below(200_000 + UInt64(link.slowness) * 500_000)
  }
}
