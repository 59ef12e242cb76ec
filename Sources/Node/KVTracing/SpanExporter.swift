internal import Dispatch
internal import Glibc
internal import KVBase
internal import KVLoop
package import KVMetrics

/// Sends spans to an OTLP/HTTP collector in batches, on a thread of its own. `add` never waits for
/// the collector. Spans that do not fit in the queue, and batches that fail, are dropped.
package final class SpanExporter: Sendable {
  package struct Limits: Sendable {
    /// The sizes count server spans, each of which has up to four children.
    var queue = 4096
    var batch = 512
    /// Maximum time for which a span waits for its batch to fill. Also the pause after a failure.
    var interval = TimeAmount.seconds(1)
    var postTimeout = TimeAmount.seconds(5)
    /// Maximum number of retries of a batch that the collector asks for, and of the wait for each.
    var retries = 3
    var longestRetryWait = TimeAmount.seconds(300)
    var shutdownTimeout = TimeAmount.seconds(2)

    package init() {}
  }

  private struct State {
    var queue: [Span] = []
    var exported: UInt64 = 0
    var dropped: UInt64 = 0
    var isStopping = false
  }

  private let limits: Limits
  private let state = Locked(State())
  private let wakeUp = DispatchSemaphore(value: 0)
  private let hasEnded = DispatchSemaphore(value: 0)

  /// Starts the thread, which calls `log` once when exports start to fail and once when they
  /// succeed again.
  package init(
    _ url: CollectorURL, resource: Span.Attributes, limits: Limits = Limits(),
    log: @escaping @Sendable (String) -> Void
  ) {
    self.limits = limits
    _ = NamedThread(name: "kv-traces") { [self] in
      run(url, resource, log)
      hasEnded.signal()
    }
  }

  package func add(_ span: Span) {
    let fillsBatch = state.withLock { state in
      guard state.queue.count < limits.queue, !state.isStopping else {
        state.dropped += span.count
        return false
      }
      state.queue.append(span)
      return state.queue.count == limits.batch
    }
    if fillsBatch { wakeUp.signal() }
  }

  /// Sends the queued spans and ends the thread. Waits at most `Limits.shutdownTimeout`.
  package func stop() {
    state.withLock { $0.isStopping = true }
    wakeUp.signal()
    _ = hasEnded.wait(timeout: Self.deadline(after: limits.shutdownTimeout))
  }

  package func writeMetrics(to writer: inout MetricsWriter) {
    let (exported, dropped) = state.withLock { ($0.exported, $0.dropped) }
    writer.single("spans_exported_total", .counter, "Spans that the collector accepted.", exported)
    writer.single(
      "spans_dropped_total", .counter, "Spans lost to a full queue or a failed export.", dropped)
  }

  private func run(_ url: CollectorURL, _ resource: Span.Attributes, _ log: (String) -> Void) {
    let connection = CollectorConnection(url)
    var encoder = OTLPEncoder(resource: resource, seed: .random(in: 0...UInt64.max))
    var isFailing = false
    var hasProblem = false
    while let batch = nextBatch(isFailing: isFailing) {
      guard !batch.isEmpty else { continue }
      let body = encoder.encode(batch, wallOffset: Self.wallOffset())
      var result = connection.post(body, timeout: limits.postTimeout)
      for _ in 0..<limits.retries {
        guard let delay = result.retryAfter, pause(for: delay) else { break }
        result = connection.post(body, timeout: limits.postTimeout)
      }
      let problem = result.problem
      if let problem, !hasProblem {
        log(
          "warning: cannot export spans: \(problem); dropping them until the collector at "
            + "--otlp-endpoint accepts them")
      } else if problem == nil, hasProblem {
        log("exporting spans again")
      }
      isFailing = result.rejectedSpans == .max
      hasProblem = problem != nil
      let count = batch.reduce(0) { $0 + $1.count }
      let rejected = min(count, result.rejectedSpans)
      state.withLock {
        $0.exported = $0.exported + count - rejected
        $0.dropped += rejected
      }
      if let delay = result.retryAfter { _ = pause(for: delay) }
    }
  }

  /// Returns false at once if the exporter is stopping.
  private func pause(for delay: TimeAmount) -> Bool {
    let deadline = Self.deadline(after: min(delay, limits.longestRetryWait))
    while !state.withLock({ $0.isStopping }) {
      if wakeUp.wait(timeout: deadline) == .timedOut { return true }
    }
    return false
  }

  /// Waits for a full batch or the end of the interval. Returns `nil` once the exporter is stopping
  /// and the queue is empty.
  private func nextBatch(isFailing: Bool) -> [Span]? {
    let deadline = Self.deadline(after: limits.interval)
    while !state.withLock({ $0.isStopping || !isFailing && $0.queue.count >= limits.batch }),
      wakeUp.wait(timeout: deadline) == .success
    {}
    return state.withLock { state in
      let batch = Array(state.queue.prefix(limits.batch))
      state.queue.removeFirst(batch.count)
      return batch.isEmpty && state.isStopping ? nil : batch
    }
  }

  private static func deadline(after amount: TimeAmount) -> DispatchTime {
    .now() + .nanoseconds(Int(amount.nanoseconds))
  }

  /// The difference between the wall clock and `SystemClock.instant`. The wall clock of
  /// `SystemClock` has only milliseconds, which is too coarse to align spans with their parents.
  private static func wallOffset() -> UInt64 {
    var time = timespec()
    unsafe clock_gettime(CLOCK_REALTIME, &time)
    return UInt64(truncatingIfNeeded: time.tv_sec &* 1_000_000_000 &+ time.tv_nsec)
      &- SystemClock.instant().nanoseconds
  }
}
