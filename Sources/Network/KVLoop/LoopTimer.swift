internal import CLibUV
package import KVBase

/// A timer on an event loop. It lives until it is closed or the loop stops.
@safe
package final class LoopTimer: LoopHandle, @unchecked Sendable {
  private var body: (() -> Void)?

  /// `body` runs on the event loop's thread. If the loop is already stopping, the timer never
  /// fires.
  package init(loop: EventLoop, _ body: @escaping () -> Void) {
    self.body = body
    super.init(loop: loop)
    guard !loop.isStopping else { return }
    let status = unsafe adopt(uv_timer_t.self) { unsafe uv_timer_init(loop.raw, $0) }
    precondition(status == 0, "uv_timer_init returned \(status)")
  }

  /// Fires after `delay` and then, if `interval` is nonzero, repeatedly at that interval. The
  /// resolution is one millisecond. Restarts the timer if it is already running.
  package func start(after delay: TimeAmount, every interval: TimeAmount = .zero) {
    loop.checkCurrent()
    guard let timer = unsafe rawAs(uv_timer_t.self) else { return }
    // The loop's cached time dates from the start of this iteration. libuv fires timers until none
    // is due by that time, so slow timers that refreshed it could keep the loop from polling.
    var milliseconds: UInt64 = delay.milliseconds
    if loop.isFiringTimers {
      let cached: UInt64 = unsafe uv_now(loop.raw)
      milliseconds += max(cached, uv_hrtime() / 1_000_000) - cached
    } else {
      unsafe uv_update_time(loop.raw)
    }
    let status = unsafe uv_timer_start(
      timer, { unsafe LoopTimer.fired($0) }, milliseconds, interval.milliseconds)
    precondition(status == 0, "uv_timer_start returned \(status)")
  }

  package func stop() {
    loop.checkCurrent()
    guard let timer = unsafe rawAs(uv_timer_t.self) else { return }
    unsafe uv_timer_stop(timer)
  }

  package func close() {
    loop.checkCurrent()
    body = nil
    releaseRaw()
  }

  override func didRelease() { body = nil }

  private static func fired(_ handle: UnsafeMutablePointer<uv_timer_t>?) {
    guard let data = unsafe handle?.pointee.data else { return }
    let timer = unsafe Unmanaged<LoopTimer>.fromOpaque(data).takeUnretainedValue()
    timer.loop.noteWork()
    timer.loop.isFiringTimers = true
    timer.body?()
  }
}
