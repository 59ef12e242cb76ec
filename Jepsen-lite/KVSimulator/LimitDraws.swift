import KVBase

/// Decides which limits a run lowers, and to which values.
///
/// Each limit has its own random source, derived from the seed and the limit's name. Adding a limit
/// therefore changes neither the other limits of a seed nor its faults.
struct LimitDraws {
  private let seed: UInt64
  /// The name and value of each lowered limit.
  private var lowered: [String] = []

  init(seed: UInt64) { self.seed = seed }

  var text: String { lowered.isEmpty ? "none" : lowered.joined(separator: ", ") }

  /// Lowers `limit` to a value in `range`, for one seed in `oneIn`. A limit is never raised.
  mutating func lower<Limit: FixedWidthInteger>(
    _ name: String, _ limit: inout Limit, to range: ClosedRange<UInt64>, oneIn: UInt64 = 2
  ) {
    var random = SeededRandom(seed: XXH3.hash(Bytes("\(name) \(seed)")))
    guard random.chance(1, in: oneIn) else { return }
    // The second draw is bounded by the first, which favors the low end of the range.
    let value = range.lowerBound + random.below(1 + random.below(UInt64(range.count)))
    guard value < limit else { return }
    limit = Limit(value)
    lowered.append("\(name) \(value)")
  }
}
