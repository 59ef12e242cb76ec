internal import KVBase
internal import KVNodeContract
internal import KVState

/// Limits the hints that a worker has in flight, because the writes of clients wait behind them on
/// both nodes. The partitions with many hints take turns, and the others deliver at once.
struct HintTurns: Sendable {
  private static let fewKeys: Int = 64
  private static let turnMilliseconds: UInt64 = 250
  /// The number of partitions in a turn. Each `stepMilliseconds` of the round trip adds as many.
  private static let partitions: Int = 2
  private static let stepMilliseconds: UInt64 = 5
  /// The size of a batch, in which a hint counts as its record plus `hintCost`.
  private static let batchBytes: Int = 256 << 10
  private static let hintCost: Int = 512

  private var current: [PartitionID] = []

  static func needsTurn(_ backlog: HintBacklog) -> Bool { backlog.keys > fewKeys }

  /// `backlog` must have a hint.
  static func batchKeys(of backlog: HintBacklog) -> Int {
    max(1, batchBytes / (backlog.bytes / backlog.keys + hintCost))
  }

  func allows(_ backlog: HintBacklog, in partition: PartitionID) -> Bool {
    !Self.needsTurn(backlog) || current.contains(partition)
  }

  /// `waiting` are the partitions that need a turn for a reachable node.
  mutating func select(from waiting: [PartitionID], _ network: NetworkTimes, now: Instant) {
    let count: Int =
      Self.partitions * (1 + Int(network.roundTrip.milliseconds / Self.stepMilliseconds))
    let first: Int = Int((now - .zero).milliseconds / Self.turnMilliseconds) * count
    current = (0..<min(count, waiting.count)).map { waiting[(first + $0) % waiting.count] }
  }
}
