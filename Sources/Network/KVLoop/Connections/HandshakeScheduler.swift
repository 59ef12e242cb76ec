internal import KVBase
internal import KVTLS

/// Limits the CPU time that an event loop spends on inbound TLS handshakes, with a token bucket.
///
/// Handshakes that have started run before new ones, so that a burst of clients completes steadily
/// instead of timing out together.
final class HandshakeScheduler {
  private var started: [TLSLayer] = []
  private var new: [TLSLayer] = []
  /// Negative after a step that cost more than the remaining budget.
  private var budgetNanoseconds = 0
  private var refilled = Instant(nanoseconds: 0)
  /// Exists while steps are queued.
  private var timer: LoopTimer?

  /// Runs the layer's next handshake step, now or when the budget allows it.
  func submit(_ layer: TLSLayer, on loop: EventLoop) {
    layer.hasStarted ? started.append(layer) : new.append(layer)
    if timer == nil { run(on: loop) }
  }

  func cancel(_ layer: TLSLayer) {
    started.removeAll { $0 === layer }
    new.removeAll { $0 === layer }
    if started.isEmpty && new.isEmpty { timer.take()?.close() }
  }

  private func run(on loop: EventLoop) {
    timer.take()?.close()
    refill()
    while budgetNanoseconds > 0, !(started.isEmpty && new.isEmpty) {
      let layer = started.isEmpty ? new.removeFirst() : started.removeFirst()
      let before = SystemClock.threadNanoseconds()
      let rest = layer.stepHandshake()
      budgetNanoseconds -= Int(SystemClock.threadNanoseconds() - before)
      if let rest { layer.completeHandshake(rest: rest) }
    }
    guard !(started.isEmpty && new.isEmpty) else { return }
    let wait = -budgetNanoseconds * 100 / LoopLimits.handshakeCPUPercent
    timer = LoopTimer(loop: loop) { [weak self] in self?.run(on: loop) }
    timer?.start(after: .milliseconds(UInt64(wait / 1_000_000 + 1)))
  }

  private func refill() {
    let now = SystemClock.instant()
    let elapsed = now > refilled ? Int(now.nanoseconds - refilled.nanoseconds) : 0
    refilled = now
    budgetNanoseconds = min(
      budgetNanoseconds + elapsed / 100 * LoopLimits.handshakeCPUPercent,
      LoopLimits.handshakeBurstMilliseconds * 1_000_000)
  }
}

/// A listener's TLS settings and its handshakes in progress.
final class InboundTLS {
  let context: TLSContext
  let role: TLSSession.Role
  var handshakeLimit = LoopLimits.handshakesPerListener
  var handshakeTimeout = LoopLimits.handshakeTimeout
  /// Oldest first.
  private var handshakes: [(layer: TLSLayer, start: Instant)] = []

  init(context: TLSContext, role: TLSSession.Role) {
    self.context = context
    self.role = role
  }

  /// Returns whether the handshake may start. At the limit, it replaces one whose peer has stalled.
  func admit(_ layer: TLSLayer) -> Bool {
    let now = SystemClock.instant()
    if handshakes.count >= handshakeLimit {
      guard let oldest = handshakes.first(where: { !$0.layer.isQueued }),
        oldest.start + LoopLimits.stalledHandshakeAge <= now
      else { return false }
      oldest.layer.abort("the handshake stalled, and its slot was needed for another one")
    }
    handshakes.append((layer, now))
    return true
  }

  func remove(_ layer: TLSLayer) { handshakes.removeAll { $0.layer === layer } }
}
