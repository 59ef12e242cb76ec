internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// Computes how many bytes of replica data a node may transfer per tick. The rate adapts to the
/// node's other work, up to the limit in the cluster map.
///
/// The rate drops quickly while the node is busy and rises slowly while it is idle (additive
/// increase, multiplicative decrease). A node is busy if log writes are slow, the state store is
/// under pressure, or ticks arrive late. The rate never drops to zero, because a snapshot transfer
/// may have to start over if the leader's log advances by `NodeLimits.transferLogBytes` before the
/// transfer finishes.
struct TransferRate: Sendable {
  /// The node counts as busy if log writes or ticks are delayed by more than this, because clients
  /// see the same delay. For a log write, the delay is counted beyond twice the fastest write seen,
  /// because a write may have to wait for the preceding sync. A disk that is always slow therefore
  /// does not count as busy.
  private static let tolerableDelay = TimeAmount.milliseconds(4)
  private static let lateTick = NodeConfiguration.tickInterval + tolerableDelay
  /// The number of ticks that the rate needs to rise from zero to the limit.
  private static let ticksToRise = 256
  private static let ticksPerSecond = Int(1000 / NodeConfiguration.tickInterval.milliseconds)

  private(set) var bytesPerSecond = MapLimits.transferBytesPerSecond
  private var lastTick: Instant?

  /// Updates the rate and returns the byte budget for this tick. `limit` is in bytes per second.
  mutating func tick(
    limit: Int, oldestWrite: Instant?, fastestWrite: TimeAmount, isUnderPressure: Bool, now: Instant
  ) -> Int {
    let isLate = lastTick.map { now - $0 > Self.lateTick } ?? false
    lastTick = now
    let waits = oldestWrite.map { now - $0 > fastestWrite * 2 + Self.tolerableDelay } ?? false
    // The minimum rate grows with the configured limit, so that an operator can speed up transfers
    // on a node that is always busy.
    let lowest = max(HostLimits.busyTransferBytesPerSecond, limit / 8)
    let next =
      isLate || waits || isUnderPressure
      ? max(lowest, bytesPerSecond / 2)
      : bytesPerSecond + limit / Self.ticksToRise
    bytesPerSecond = min(limit, next)
    return bytesPerSecond / Self.ticksPerSecond
  }
}
