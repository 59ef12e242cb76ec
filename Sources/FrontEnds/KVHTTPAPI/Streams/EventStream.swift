internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCoordination
internal import KVFrontEnd
internal import KVHTTP
internal import KVLoop
internal import KVWire

/// Drives an `EventSource`, and sends its events to an HTTP client. All state is confined to the
/// port's event loop.
///
/// The source starts no call while events are unsent, so a slow reader needs no queue. The pages
/// that a stream holds count against the request budget, which closes stalled readers. One large
/// write can reach thousands of streams faster than the node encodes it, which would also close
/// prompt readers. A large page therefore needs a permit until it is encoded or its reader stalls.
/// Without one, the stream discards the page, waits for a permit, and repeats the read.
final class EventStream<Source: EventSource>: @unchecked Sendable {
  private enum Step: Sendable {
    case completed(CallID, Outcome, StreamQuotas.Permit?)
    case timer(Instant)
    case encoded([UInt8], events: Int)
    case drained
  }

  private var source: Source
  private let client: Client
  private let quotas: StreamQuotas
  private var calls = CoordinationCalls()
  private var callsInFlight = 0
  /// The times of the running timers, in descending order.
  private var timers: [Instant] = []
  private var events: ArraySlice<StreamEvent> = []
  /// The memory of `events`, which includes the sent ones until all are sent.
  private var eventBytes = 0
  /// Whether events are being encoded, or the connection is draining.
  private var isWriting = false
  private var pagePermits: [StreamQuotas.Permit] = []

  private init(_ source: Source, _ call: Call) {
    (self.source, client, quotas) = (source, call.client, call.streams)
  }

  static func response(_ source: Source, to call: Call) async throws -> HTTPResponse {
    let (stream, frontEnd) = (EventStream(source, call), call.frontEnd)
    try await frontEnd.untilStop(needsMajority: true) { try await stream.run(to: nil) }
    let permit = try call.streams.admit(call.client, partitions: stream.source.partitionCount)
    // Without this header, nginx holds events back until its buffer is full.
    let headers = BrowserGuard.headers + [("X-Accel-Buffering", "no")]
    return HTTPResponse(type: "text/event-stream", headers: headers) { output in
      do {
        try await frontEnd.untilStop(needsMajority: true) { try await stream.run(to: output) }
      } catch {
        output.send(StreamEvent.frame("error", Problem(error).json))
      }
      withExtendedLifetime(permit) {}
    }
  }

  /// Runs until the source ends. Without `output`, it runs until the source is established and has
  /// no call in flight.
  private func run(to output: ResponseStream?) async throws {
    defer { (timers, events, pagePermits) = ([], [], []) }
    try await withThrowingTaskGroup(of: Step.self) { group in
      defer { group.cancelAll() }
      while !Task.isCancelled {
        let now = SystemClock.instant()
        if let output {
          guard try write(to: output, now, &group) else { return }
        } else if source.isEstablished {
          if callsInFlight == 0 { return }
        } else {
          if let error = source.error { throw KVError(error) }
          source.machine.advance(now: now, into: &calls)
        }
        startCalls(needsPermits: output != nil, &group)
        if !isWriting { startTimer(now, &group) }
        guard let step = try await group.next() else { break }
        finish(step, output, &group)
      }
      throw KVError(.rejected, .cancelled, "the stream was cancelled")
    }
  }

  /// Starts to encode the next events, or advances the source. Returns false at its end.
  private func write(
    to output: ResponseStream, _ now: Instant, _ group: inout ThrowingTaskGroup<Step, any Error>
  ) throws -> Bool {
    if !isWriting, events.isEmpty {
      source.machine.advance(now: now, into: &calls)
      guard let taken = source.take(now: now) else { return false }
      (events, eventBytes) = (taken[...], taken.reduce(0) { $0 + $1.bytes })
      if events.isEmpty {
        if let error = source.error { throw KVError(error) }
        pagePermits = []
        source.machine.advance(now: now, into: &calls)
      }
    }
    if output.isCongested { pagePermits = [] }
    output.hold(bytes: eventBytes + source.heldBytes)
    guard !isWriting, !events.isEmpty else { return true }
    isWriting = true
    group.addTask { [events, eventBytes] in
      let step = try? await ParserExecutor.run(bodyBytes: eventBytes) { Self.encode(events) }
      return step ?? .encoded([], events: 0)
    }
    return true
  }

  private static func encode(_ events: ArraySlice<StreamEvent>) -> Step {
    var (bytes, rest) = ([UInt8](), events)
    while !Task.isCancelled, bytes.count < APILimits.streamStepBytes, let event = rest.popFirst() {
      if bytes.isEmpty { bytes = event.encode() } else { bytes += event.encode() }
    }
    return .encoded(bytes, events: events.count - rest.count)
  }

  private func finish(
    _ step: Step, _ output: ResponseStream?, _ group: inout ThrowingTaskGroup<Step, any Error>
  ) {
    switch step {
    case .completed(let id, let outcome, let permit):
      callsInFlight -= 1
      if let permit { pagePermits.append(permit) }
      source.machine.completed(id, outcome, now: SystemClock.instant())
    case .timer(let time): timers.removeAll { $0 == time }
    case .drained: isWriting = false
    case .encoded(let bytes, let count):
      events = events.dropFirst(count)
      if events.isEmpty { (events, eventBytes) = ([], 0) }
      output?.send(bytes)
      isWriting = output?.isCongested == true
      guard isWriting else { return }
      group.addTask {
        await output?.drain()
        return .drained
      }
    }
  }

  private func startTimer(_ now: Instant, _ group: inout ThrowingTaskGroup<Step, any Error>) {
    guard let time = [source.machine.nextDeadline, source.deadline].compactMap({ $0 }).min(),
      timers.last.map({ time < $0 }) ?? true
    else { return }
    timers.append(time)
    group.addTask {
      try? await Task.sleep(for: .milliseconds((max(time, now) - now).milliseconds + 1))
      return .timer(time)
    }
  }

  private func startCalls(needsPermits: Bool, _ group: inout ThrowingTaskGroup<Step, any Error>) {
    for call in calls.take() {
      callsInFlight += 1
      group.addTask { [client, quotas] in
        do {
          let outcome = await client.perform(call.operation, call.options)
          guard needsPermits, Self.bytes(of: outcome) > APILimits.smallPageBytes else {
            return .completed(call.id, outcome, nil)
          }
          if let permit = quotas.pagePermit() { return .completed(call.id, outcome, permit) }
        }
        let permit = try await quotas.waitForPagePermit()
        return .completed(call.id, await client.perform(call.operation, call.options), permit)
      }
    }
  }

  private static func bytes(of outcome: Outcome) -> Int {
    switch outcome {
    case .watch(let parts): parts.lazy.flatMap(\.changes).reduce(0) { $0 + $1.encodedSize }
    case .page(let page): page.records.reduce(0) { $0 + $1.key.count + $1.record.value.count }
    default: outcome.transaction?.approximateSize ?? 0
    }
  }
}
