internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// Computes how many bytes of replica data a node may transfer per tick. The rate starts from the
/// limit in the cluster map, and two factors reduce it.
///
/// The first is the cluster's load, which is the median event loop utilization of its nodes. It is
/// known before a move starts, and a joining node sees the same value as the others. The rate that
/// the nodes report therefore predicts the rate of a move. The second factor is the share of recent
/// ticks in which this node was delayed, which protects a node with a slow disk or a busy CPU.
///
/// Neither factor applies while a transfer is urgent (`CatchUpDemand`). The load also stops
/// reducing the rate while a move is overdue, because a move freezes its partition's ap stable time
/// and delays the next moves. The rate never drops to zero.
///
/// The default limit only protects clients, so an idle cluster may exceed it.
struct TransferRate: Sendable {
  /// A tick counts as delayed if it or a log write is late by more than this, because clients see
  /// the same delay. For a log write, the delay is counted beyond twice the fastest write seen,
  /// because a write may have to wait for the preceding sync. A disk that is always slow therefore
  /// does not count as delayed.
  private static let tolerableDelay = TimeAmount.milliseconds(4)
  private static let lateTick = NodeConfiguration.tickInterval + tolerableDelay
  private static let ticksPerSecond = Int(1000 / NodeConfiguration.tickInterval.milliseconds)
  /// Above this utilization, the rate is inversely proportional to the square of the load. A busier
  /// cluster has less spare time for transfers, and each delay also affects more of its requests.
  private static let lightLoad = 0.07
  /// The share of delayed ticks at which the rate would reach zero.
  private static let saturatedShare = 0.5
  /// The numbers of ticks and of load samples that the moving averages roughly cover.
  private static let averagedTicks = 128.0
  private static let averagedLoads = 32.0

  private(set) var bytesPerSecond = MapLimits.transferBytesPerSecond
  var isUrgent: Bool = false
  /// Whether all nodes are idle, and the operator has set no limit.
  var mayExceedLimit: Bool = false
  private var lastTick: Instant?
  /// Moving averages, from 0 to 1.
  private var load = 0.0
  private var delayedShare = 0.0
  /// The moves in the cluster map, with the times at which this node first saw them.
  private var moves: [(number: UInt32, since: Instant)] = []

  var moveNumbers: [UInt32] { moves.map(\.number) }

  mutating func setMoves(_ numbers: [UInt32], now: Instant) {
    moves = numbers.map { number in moves.first { $0.number == number } ?? (number, now) }
  }

  /// Records the event loop utilizations of this node and of its live peers, from 0 to 1000.
  mutating func observe(own: UInt16, peers: [UInt16]) {
    let loads = (peers + [own]).sorted()
    load += (Double(loads[loads.count / 2]) / 1000 - load) / Self.averagedLoads
  }

  /// The next tick does not count as late.
  mutating func slept() { lastTick = nil }

  /// Updates the rate and returns the byte budget for this tick. `limit` is in bytes per second.
  mutating func tick(
    limit: Int, oldestWrite: Instant?, fastestWrite: TimeAmount, isUnderPressure: Bool, now: Instant
  ) -> Int {
    let isLate = lastTick.map { now - $0 > Self.lateTick } ?? false
    lastTick = now
    let waits = oldestWrite.map { now - $0 > fastestWrite * 2 + Self.tolerableDelay } ?? false
    let isDelayed = isLate || waits || isUnderPressure
    delayedShare += ((isDelayed ? 1 : 0) - delayedShare) / Self.averagedTicks
    let isOverdue = moves.contains { now - $0.since >= HostLimits.throttledMoveTime }
    let lightness = isOverdue ? 1 : Self.lightLoad / max(Self.lightLoad, load)
    let promptness: Double = 1 - delayedShare / Self.saturatedShare
    let share = isUrgent ? 1 : lightness * lightness * promptness
    // The minimum rate grows with the configured limit, so that an operator can speed up transfers
    // on a node that is always busy.
    let lowest = max(HostLimits.busyTransferBytesPerSecond, limit / 10)
    let wanted = isUnderPressure ? 0 : Int((Double(limit) * share).rounded())
    bytesPerSecond = min(limit, max(lowest, wanted))
    if mayExceedLimit, !isUnderPressure {
      let idle = Int(Double(HostLimits.idleTransferBytesPerSecond) * promptness)
      bytesPerSecond = max(limit, idle)
    }
    return bytesPerSecond / Self.ticksPerSecond
  }
}

extension ClusterMap {
  /// The numbers of the moves in progress, in the order of their groups.
  var moveNumbers: [UInt32] { replicaSets.compactMap { $0.move?.number } }
}
