internal import KVBase
internal import KVNodeContract
internal import KVState

/// Limits the hints that a worker has in flight, because the writes of clients wait behind them on
/// both nodes. The partitions with many hints take turns, and the others deliver at once. While
/// writes are slow, each turn ends early, which leaves the CPU to them and lets clients catch up.
struct HintTurns: Sendable {
  private static let fewKeys: Int = 64
  private static let turnMilliseconds: UInt64 = 250
  private static let shortTurnMilliseconds: UInt64 = 100
  /// A write is slow if it takes this much longer than its two round trips.
  private static let slowWrite: TimeAmount = .milliseconds(20)
  /// The number of partitions in a turn. Each `stepMilliseconds` of the round trip adds as many.
  private static let partitions: Int = 2
  private static let stepMilliseconds: UInt64 = 5
  /// The size of a batch, in which a hint counts as its record plus `hintCost`.
  private static let batchBytes: Int = 256 << 10
  private static let hintCost: Int = 512

  private var current: [PartitionID] = []
  /// The longest latency of a write since the last call of `select`.
  private var longestWrite: TimeAmount = .zero
  private var yieldsUntil: Instant = .zero

  @inline(__always) mutating func noteWrite(latency: TimeAmount) {
    longestWrite = max(longestWrite, latency)
  }

  static func needsTurn(_ backlog: HintBacklog) -> Bool { backlog.keys > fewKeys }

  /// `backlog` must have a hint.
  static func batchKeys(of backlog: HintBacklog) -> Int {
    max(1, batchBytes / (backlog.bytes / backlog.keys + hintCost))
  }

  func allows(_ backlog: HintBacklog, in partition: PartitionID) -> Bool {
    !Self.needsTurn(backlog) || current.contains(partition)
  }

  /// `waiting` are the partitions that need a turn for a reachable node.
  mutating func select(from waiting: [PartitionID], _ network: NetworkTimes, now: Now) {
    if exchange(&longestWrite, with: .zero) > Self.slowWrite + network.roundTrip * 2 {
      yieldsUntil = now.instant + .milliseconds(Self.turnMilliseconds)
    }
    // The wall clock makes the senders pause together.
    let (turn, elapsed) = now.wallMilliseconds.quotientAndRemainder(
      dividingBy: Self.turnMilliseconds)
    let isOver: Bool = now.instant < yieldsUntil && elapsed >= Self.shortTurnMilliseconds
    let steps = Int(network.roundTrip.milliseconds / Self.stepMilliseconds)
    let count: Int = isOver ? 0 : min(Self.partitions * (1 + steps), waiting.count)
    current = (0..<count).map { waiting[(Int(turn % 1_000_000) * count + $0) % waiting.count] }
  }
}
