internal import KVBase

/// How many bytes of replicas a node transfers in a tick: as many as its other work leaves room
/// for, up to the limit in the map.
///
/// A busy node's rate falls fast, and an idle one's rises slowly (additive increase, multiplicative
/// decrease). Busy is a node whose log has writes waiting for long, whose state store is under
/// pressure, or whose ticks come late. The rate never falls to nothing: a follower that is not
/// served by the time that its leader's log has gone on by `Limits.transferLogBytes` begins again.
struct TransferRate: Sendable {
  /// Clients wait as long as the log and the loop do. A disk that is always slow is not busy: a
  /// write may take this on top of twice the fastest one, since it may wait for the sync before it.
  private static let tolerableDelay = TimeAmount.milliseconds(4)
  private static let lateTick = NodeCore.tickInterval + tolerableDelay
  /// From nothing to the limit.
  private static let ticksToRise = 256
  private static let ticksPerSecond = Int(1000 / NodeCore.tickInterval.milliseconds)

  private(set) var bytesPerSecond = Limits.transferBytesPerSecond
  private var lastTick: Instant?

  /// `limit`: in bytes a second.
  mutating func tick(
    limit: Int, oldestWrite: Instant?, fastestWrite: TimeAmount, isUnderPressure: Bool, now: Instant
  ) -> Int {
    let isLate = lastTick.map { now - $0 > Self.lateTick } ?? false
    lastTick = now
    let waits = oldestWrite.map { now - $0 > fastestWrite * 2 + Self.tolerableDelay } ?? false
    // So an operator can hurry a node that is always busy.
    let lowest = max(Limits.busyTransferBytesPerSecond, limit / 8)
    let next =
      isLate || waits || isUnderPressure
      ? max(lowest, bytesPerSecond / 2)
      : bytesPerSecond + limit / Self.ticksToRise
    bytesPerSecond = min(limit, next)
    return bytesPerSecond / Self.ticksPerSecond
  }
}
