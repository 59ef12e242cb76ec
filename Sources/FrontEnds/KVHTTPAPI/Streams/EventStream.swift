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
  private var source: Source
  private let client: Client
  private let quotas: StreamQuotas
  private let shared: EncodedEvents
  private let runner: MachineRunner
  private var events: ArraySlice<StreamEvent> = []
  /// The memory of `events`, which includes the sent ones until all are sent.
  private var eventBytes = 0
  /// Whether events are being encoded, or the connection is draining.
  private var isWriting = false
  private var pagePermits: [StreamQuotas.Permit] = []
  private var permitFailure: KVError?

  private init(_ source: Source, _ call: Call) {
    self.source = source
    client = call.client
    quotas = call.streams
    shared = call.frontEnd.events
    runner = MachineRunner(call.client)
  }

  static func response(_ source: Source, to call: Call) async throws -> HTTPResponse {
    let stream = EventStream(source, call)
    let frontEnd = call.frontEnd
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
    defer {
      runner.stop()
      events = []
      pagePermits = []
    }
    while !Task.isCancelled {
      if let permitFailure { throw permitFailure }
      let now = SystemClock.instant()
      runner.deliver(to: &source.machine, now: now)
      if let output {
        guard try write(to: output, now) else { return }
      } else if source.isEstablished {
        if runner.isIdle { return }
      } else {
        if let error = source.error { throw KVError(error) }
        runner.advance(&source.machine, now: now)
      }
      let deadlines = isWriting ? [] : [source.machine.nextDeadline, source.deadline]
      runner.start(wakingAt: deadlines, now: now) {
        await self.perform($0, $1, needsPermit: output != nil)
      }
      await runner.wait()
    }
    throw KVError(.rejected, .cancelled, "the stream was cancelled")
  }

  /// Starts to encode the next events, or advances the source. Returns false at its end.
  private func write(to output: ResponseStream, _ now: Instant) throws -> Bool {
    if !isWriting, events.isEmpty {
      runner.advance(&source.machine, now: now)
      guard let taken = source.take(now: now) else { return false }
      events = taken[...]
      eventBytes = taken.reduce(0) { $0 + $1.bytes }
      if events.isEmpty {
        if let error = source.error { throw KVError(error) }
        pagePermits = []
        runner.advance(&source.machine, now: now)
      }
    }
    if output.isCongested { pagePermits = [] }
    output.hold(bytes: eventBytes + source.heldBytes)
    guard !isWriting, !events.isEmpty else { return true }
    isWriting = true
    runner.spawn { [self] in
      await sendNextEvents(to: output)
      // The stream returns its permits while its reader stalls.
      if output.isCongested { runner.wake() }
      if !Task.isCancelled { await output.drain() }
      isWriting = false
    }
    return true
  }

  private func sendNextEvents(to output: ResponseStream) async {
    let step = try? await ParserExecutor.run(bodyBytes: eventBytes) { [events, shared] in
      Self.encode(events, shared)
    }
    guard let step, !Task.isCancelled else { return }
    events = events.dropFirst(step.events)
    if events.isEmpty {
      events = []
      eventBytes = 0
    }
    output.send(step.bytes)
  }

  private static func encode(_ events: ArraySlice<StreamEvent>, _ shared: EncodedEvents)
    -> (bytes: [UInt8], events: Int)
  {
    var bytes = [UInt8]()
    var rest = events
    while !Task.isCancelled, bytes.count < APILimits.streamStepBytes, let event = rest.popFirst() {
      if bytes.isEmpty { bytes = event.encode(shared) } else { bytes += event.encode(shared) }
    }
    return (bytes, events.count - rest.count)
  }

  private func perform(
    _ operation: ClientOperation, _ options: CallOptions, needsPermit: Bool
  ) async -> Outcome {
    do {
      let outcome = await client.perform(operation, options)
      guard needsPermit, Self.bytes(of: outcome) > APILimits.smallPageBytes else { return outcome }
      if let permit = quotas.pagePermit() { return keep(outcome, permit) }
    }
    do {
      let permit = try await quotas.waitForPagePermit()
      return keep(await client.perform(operation, options), permit)
    } catch {
      permitFailure = error
      return .rejected(Failure(.unavailable, .overloaded, notStarted: true, error.message))
    }
  }

  private func keep(_ page: Outcome, _ permit: StreamQuotas.Permit) -> Outcome {
    if !Task.isCancelled { pagePermits.append(permit) }
    return page
  }

  private static func bytes(of outcome: Outcome) -> Int {
    switch outcome {
    case .watch(let parts): parts.reduce(0) { $0 + $1.contentSize }
    case .page(let page): page.records.reduce(0) { $0 + $1.key.count + $1.record.value.count }
    case .applied(.history(let reply), _): reply.approximateSize
    default: outcome.transaction?.approximateSize ?? 0
    }
  }
}
