internal import KVBase

/// Decides whether a generated saga ID may be placed in the partition of the saga's first step.
///
/// A partition retains a limited number of ended sagas, and admits a limited number of unfinished
/// ones. Sagas that all start with one key must not use up those limits for other callers. A client
/// therefore places only about an even share of its recent sagas in any one partition. The others
/// get random IDs.
struct SagaPlacement: Sendable {
  /// The counts are halved when they reach this mean, so that they reflect recent sagas.
  private static let countedSagas = 128

  /// The number of recent sagas that asked for each partition and were placed there.
  private var placed: [Int] = []
  private var total = 0

  /// Counts a saga, and returns whether it may be placed in `partition`.
  mutating func admits(_ partition: PartitionID, of partitions: Int) -> Bool {
    if placed.count != partitions {
      placed = Array(repeating: 0, count: partitions)
      total = 0
    }
    if total >= Self.countedSagas * partitions {
      placed = placed.map { $0 / 2 }
      total /= 2
    }
    total += 1
    let at = Int(partition.rawValue)
    // The share may be exceeded by a quarter, which allows for chance. A new client has no share
    // yet, so its first few sagas are not placed.
    guard (placed[at] + 1) * partitions * 4 <= total * 5 else { return false }
    placed[at] += 1
    return true
  }
}
