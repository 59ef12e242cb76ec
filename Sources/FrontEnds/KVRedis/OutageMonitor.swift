internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVNodeContract

/// Detects for one loop of the port that its node is cut off from the majority.
final class OutageMonitor {
  private static var interval: TimeAmount { .milliseconds(250) }

  private let frontEnd: FrontEnd
  private let loop: EventLoop
  private let delay: TimeAmount
  private var timer: LoopTimer?
  /// When the current outage counts as lasting. It is in the distant future once it was reported.
  private var lastingAt: Instant?

  init(frontEnd: FrontEnd, loop: EventLoop, delay: TimeAmount) {
    self.frontEnd = frontEnd
    self.loop = loop
    self.delay = delay
  }

  /// Suspected peers count as lost, because a silent link outlasts the time limit of a command.
  var isCutOff: Bool {
    guard let peers = frontEnd.localNode.redisNodes()?.peers else { return true }
    return peers.count > 1 && peers.count { $0.isSuspect || !$0.isConnected } * 2 > peers.count
  }

  var hasLasted: Bool { lastingAt == .distantFuture }

  /// Calls `onLasting` once for each outage that lasts for `delay`, until `stop`.
  func start(onLasting: @escaping () -> Void) {
    guard timer == nil else { return }
    timer = LoopTimer(loop: loop) { [weak self] in
      if self?.becameLasting() == true { onLasting() }
    }
    timer?.start(after: Self.interval, every: Self.interval)
  }

  func stop() {
    timer.take()?.close()
    lastingAt = nil
  }

  private func becameLasting() -> Bool {
    let now: Instant = SystemClock.instant()
    let lacksMajority: Bool = frontEnd.isReady && frontEnd.localNode.redisNodes() == nil
    lastingAt = lacksMajority ? lastingAt ?? now + delay : nil
    guard let due = lastingAt, now >= due else { return false }
    lastingAt = .distantFuture
    return true
  }
}
