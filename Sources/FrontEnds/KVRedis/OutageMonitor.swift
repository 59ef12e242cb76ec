internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVRedisStore

/// Detects for one loop of the port that its node is cut off from the majority. All state is
/// confined to that loop's thread.
final class OutageMonitor {
  private static var interval: TimeAmount { .milliseconds(250) }
  /// The time for which a check stays valid. It includes the delay of the next one.
  private static var validity: Duration { .milliseconds(500) }

  private let frontEnd: FrontEnd
  private let loop: EventLoop
  private let delay: TimeAmount
  private var timer: LoopTimer?
  /// When the current outage counts as lasting. It is in the distant future once it was reported.
  private var lastingAt: Instant?
  private var lastCutOff: ContinuousClock.Instant?

  init(frontEnd: FrontEnd, loop: EventLoop, delay: TimeAmount) {
    self.frontEnd = frontEnd
    self.loop = loop
    self.delay = delay
  }

  /// Whether an outage explains the refusal of a command. The outage may have ended meanwhile,
  /// because the command's time can run out before the returning nodes have elected a leader.
  func affectsCommand(received: ContinuousClock.Instant) -> Bool {
    guard frontEnd.localNode.redisNodes() != nil else { return true }
    guard let lastCutOff else { return false }
    return lastCutOff + Self.validity >= max(received, .now - Caller.standardTimeLimit)
  }

  var hasLasted: Bool { lastingAt == .distantFuture }

  /// Calls `onLasting` once for each outage that lasts for `delay`, until `stop`.
  func start(onLasting: @escaping () -> Void) {
    guard timer == nil else { return }
    timer = LoopTimer(loop: loop) { [weak self] in
      guard let self else { return }
      let lacksMajority: Bool = frontEnd.isReady && frontEnd.localNode.redisNodes() == nil
      if lacksMajority { lastCutOff = .now }
      if becameLasting(lacksMajority: lacksMajority) { onLasting() }
    }
    timer?.start(after: Self.interval, every: Self.interval)
  }

  func stop() {
    timer.take()?.close()
    lastingAt = nil
  }

  private func becameLasting(lacksMajority: Bool) -> Bool {
    let now: Instant = SystemClock.instant()
    lastingAt = lacksMajority ? lastingAt ?? now + delay : nil
    guard let due = lastingAt, now >= due else { return false }
    lastingAt = .distantFuture
    return true
  }
}
