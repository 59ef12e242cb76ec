internal import KVBase
internal import KVFiles
internal import KVLoop

/// Finds long gaps between the ticks of an event loop, and names their cause.
struct PauseMonitor {
  /// The kernel's totals for one thread.
  struct Times {
    var running: TimeAmount
    /// The time in which the thread could run but had no CPU, which includes throttling.
    var runnable: TimeAmount

    /// The totals of the calling thread, if the kernel keeps them. The file needs no disk.
    static func current() -> Times? {
      guard let bytes = try? Files.read("/proc/thread-self/schedstat", limit: 128) else {
        return nil
      }
      let fields = String(decoding: bytes, as: UTF8.self).split(separator: " ")
      guard fields.count > 1, let running = UInt64(fields[0]), let runnable = UInt64(fields[1]),
        running > 0
      else { return nil }
      return Times(running: .init(nanoseconds: running), runnable: .init(nanoseconds: runnable))
    }
  }

  /// A pause of this length is close to costing the node its leaderships.
  static let threshold = TimeAmount.milliseconds(250)
  /// The totals are sampled at this interval, so up to this much earlier time counts as well.
  private static let sampleInterval = TimeAmount.milliseconds(100)

  /// The port or worker that the loop serves, or `nil` for the node's own loop.
  var port: String?
  /// The part of each gap that is not a pause.
  var tickInterval = TimeAmount.zero
  private var lastTick: Instant?
  private var sample: (times: Times?, at: Instant)?
  private var limit = RateLimit(every: .seconds(1))

  /// Logs the pauses of a port's event loop, which has no ticks of its own, until it stops.
  static func start(
    on loop: EventLoop, of port: String, log: @escaping @Sendable (String) -> Void
  ) {
    _ = loop.post {
      var monitor = PauseMonitor()
      monitor.port = port
      monitor.tickInterval = sampleInterval
      let timer = LoopTimer(loop: loop) {
        if let line = monitor.tick(now: SystemClock.instant()) { log(line) }
      }
      timer.start(after: .zero, every: sampleInterval)
    }
  }

  /// For a loop without ticks, whose pause can start only when an input arrives.
  mutating func resume(at arrival: Instant) { lastTick = max(lastTick ?? arrival, arrival) }

  /// Returns the line to log if the previous tick was long ago.
  mutating func tick(
    now: Instant, isIdle: Bool = false, times: () -> Times? = Times.current
  ) -> String? {
    let pause = now - min(now, (lastTick ?? now) + tickInterval)
    lastTick = now
    // An idle loop adds little to the totals.
    let interval = Self.sampleInterval * (isIdle && pause < Self.threshold ? 10 : 1)
    guard sample.map({ now - $0.at >= interval }) ?? true else { return nil }
    let before = sample?.times
    let after = times()
    sample = (after, now)
    guard pause >= Self.threshold, let suppressed = limit.take(now) else { return nil }
    var line = "warning: the event loop paused for \(pause.milliseconds) ms"
    if let port { line += " on \(port)" }
    // The totals start again if the process was restored from a checkpoint.
    if let before, let after, before.running <= after.running, before.runnable <= after.runnable {
      let running = after.running.milliseconds - before.running.milliseconds
      let runnable = after.runnable.milliseconds - before.runnable.milliseconds
      let cause =
        if (running + runnable) * 2 < pause.milliseconds {
          "it was blocked, or the process or machine was suspended"
        } else if running >= runnable { "it was busy" } else { "it was waiting for a CPU" }
      line += ": \(cause) (\(running) ms of CPU time, \(runnable) ms in the run queue)"
    }
    return line + (suppressed > 0 ? "; \(suppressed) earlier pauses were not logged" : "")
  }
}
