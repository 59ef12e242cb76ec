internal import KVBase
internal import KVLoop

/// Holds back a connection's output until the other nodes have counted its subscriptions. A client
/// that has read a confirmation is then counted on every node. Its commands keep running meanwhile.
final class ReplyBarrier {
  private let connection: Connection
  private let counts: Locked<OwnCounts>
  private var timer: LoopTimer?
  /// The first and the last change that the held output confirms.
  private var changes: (first: UInt64, last: UInt64) = (0, 0)
  private var start = Instant.zero

  init(_ connection: Connection, counts: Locked<OwnCounts>) {
    self.connection = connection
    self.counts = counts
  }

  /// Call this in the event loop iteration in which the connection's subscriptions have changed.
  func extend() {
    changes.last = counts.withLock { $0.lastChange }
    guard timer == nil, mustWait else { return }
    changes.first = changes.last
    start = SystemClock.instant()
    connection.holdsOutput = true
    timer = LoopTimer(loop: connection.loop) { self.check() }
    timer?.start(after: .milliseconds(1))
  }

  private var mustWait: Bool {
    connection.isOpen && !counts.withLock { $0.isAcknowledged(changes.last) }
  }

  private func check() {
    let waited = SystemClock.instant() - start
    if waited >= RedisLimits.countWait {
      counts.withLock { $0.stopWaiting(for: changes.first) }
    } else if mustWait {
      timer?.start(after: .milliseconds(1 + waited.milliseconds / 8))
      return
    }
    connection.holdsOutput = false
    if connection.isOpen { connection.setNeedsFlush() }
    timer.take()?.close()
  }
}
