package import KVBase
package import KVLoop
internal import KVWire
internal import Synchronization

/// One call, confined to the thread of its port's event loop.
///
/// It counts against the port's limits from its first message until it is released. Work that
/// outlasts a cancellation must retain it, so that a client cannot pile up such work with resets.
package final class GRPCCall: @unchecked Sendable {
  private struct Input {
    var messages = IncomingMessages()
    /// Received bytes that have not been returned to the stream's window.
    var withheldBytes = 0
    /// The size of the first message, once it has been delivered.
    var requestBytes: Int?
    var isPaused = false
    var hasEnded = false
    var hasReportedEnd = false
  }

  private struct Output {
    var messages = OutgoingMessages()
    var hasStarted = false
    var awaitsDrain = false
    /// Set when the call ends.
    var status: GRPCStatus?
  }

  private static let expired = GRPCStatus(.deadlineExceeded, "context deadline exceeded")

  /// The service may lower this in `accept`.
  package var messageLimit = GRPCLimits.messageBytes
  /// The server cancels the call at this time.
  package let deadline: Instant?
  let kind: GRPCMethodKind?
  private let stream: Int32
  private let headers: CallHeaders
  private let owner: GRPCConnection
  private var handler: (any GRPCHandler)?
  /// No callback runs while one of these is being changed, so they need no run-time checks.
  @safe @exclusivity(unchecked) private var input = Input()
  @safe @exclusivity(unchecked) private var output = Output()
  /// When the client must have completed a message or, after the call's end, accepted more output.
  @safe @exclusivity(unchecked) private var stallDeadline: Instant?
  @safe @exclusivity(unchecked) private var memory = (service: 0, charged: 0)

  init(stream: Int32, _ headers: CallHeaders, on owner: GRPCConnection) {
    self.stream = stream
    self.headers = headers
    self.owner = owner
    deadline = headers.timeout.map { owner.lastHeard + $0 }
    kind = owner.port.service.kind(ofMethod: headers.path)
    owner.port.usage.streamOpened()
  }

  deinit { if let bytes = input.requestBytes { owner.port.usage.release(requestBytes: bytes) } }

  // MARK: For the service

  package var path: String { headers.path }
  /// The metadata `token`, or otherwise `authorization` without a leading `Bearer`.
  package var token: Bytes? { headers.token }
  /// Whether the metadata `hasleader` is true.
  package var requiresLeader: Bool { headers.requiresLeader }
  package var remote: String { owner.remote }
  package var isConfidential: Bool { owner.connection.isEncrypted || owner.connection.isLoopback }
  /// The client's verified certificate.
  package var peerIdentity: CertificateIdentity? { owner.connection.peerIdentity }
  package var executor: LoopTaskExecutor { owner.port.executor }
  package var isOpen: Bool { output.status == nil }
  /// Whether the service should wait for `callDidDrain`. No message is delivered until then.
  package var isCongested: Bool { output.awaitsDrain }

  /// Queues a message, unless the call has ended. If `following` is above 0, this is only a part of
  /// the message, and the next calls must supply that many bytes.
  package func send(_ part: [UInt8], following: Int) {
    guard isOpen else { return }
    output.messages.append(part, following: following)
    if output.messages.heldBytes >= GRPCLimits.congestedBytes { output.awaitsDrain = true }
    output.hasStarted ? owner.http2?.resumeResponse(on: stream) : owner.http2?.respond(on: stream)
    output.hasStarted = true
    recount()
    owner.schedule()
  }

  /// Sends the status after the queued messages, unless the call has ended. A failure after the
  /// deadline is reported as the deadline's, because the service's timeouts derive from it.
  package func finish(_ result: GRPCStatus = .ok) {
    guard isOpen else { return }
    let status = result.code != .ok && hasExpired ? Self.expired : result
    end(status)
    if output.hasStarted {
      owner.http2?.resumeResponse(on: stream)
    } else {
      let httpStatus = !headers.isGRPC ? "415" : headers.isPost ? "200" : "405"
      owner.http2?.finish(stream, status, httpStatus: httpStatus)
    }
    recount()
    owner.schedule()
  }

  package func pauseReading() { input.isPaused = true }

  package func resumeReading() {
    if input.isPaused { owner.schedule(self) }
    input.isPaused = false
  }

  /// Sets the memory that the service holds for this call. It counts against the request budget, so
  /// an increase can close this connection or others.
  package func hold(bytes: Int) {
    guard isOpen else { return }
    memory.service = bytes
    recount()
  }

  // MARK: Events of the stream

  func start() {
    do throws(GRPCStatus) {
      try owner.port.check(headers, isEncrypted: owner.connection.isEncrypted)
      let accepted = try owner.port.service.accept(self)
      guard isOpen else { return }
      handler = accepted
      if kind != .bidirectional { stallDeadline = owner.lastHeard + GRPCLimits.receiveTimeout }
      recount()
    } catch {
      finish(error)
    }
  }

  func receive(_ bytes: UnsafeRawBufferPointer) {
    guard isOpen else { return }
    unsafe input.messages.append(bytes)
    input.withheldBytes += bytes.count
    recount()
    owner.schedule(self)
  }

  func inputEnded() {
    input.hasEnded = true
    owner.schedule(self)
  }

  func moveOutput(into target: UnsafeMutableRawBufferPointer) -> (count: Int, isLast: Bool) {
    let count = unsafe output.messages.move(into: target)
    recount()
    if !isOpen { stallDeadline = nil }
    if hasDrained { owner.schedule(self) }
    guard output.messages.isEmpty, let status = output.status else { return (count, false) }
    owner.http2?.finish(stream, status, httpStatus: nil)
    return (count, true)
  }

  func streamClosed() {
    let handler = handler
    if isOpen { end(GRPCStatus(.cancelled)) }
    output.messages = OutgoingMessages()
    owner.connection.share?.heldBytes -= memory.charged
    owner.port.usage.streamClosed()
    handler?.callWasCancelled(self)
  }

  func cancel(_ status: GRPCStatus) {
    let handler = handler
    finish(status)
    handler?.callWasCancelled(self)
  }

  /// Acts on an expired timeout, and returns the time of the next one.
  func checkTimeouts(now: Instant) -> Instant {
    let isStalled = stallDeadline.map { $0 <= now } ?? false
    if !isOpen {
      if isStalled { owner.http2?.reset(stream) }
      if isStalled || stallDeadline == nil { stallDeadline = now + GRPCLimits.sendTimeout }
    } else if let deadline, deadline <= now {
      cancel(Self.expired)
    } else if isStalled, isReading {
      let limit = GRPCLimits.receiveTimeout
      cancel(GRPCStatus(.deadlineExceeded, "the request message was incomplete after \(limit)"))
    } else if isStalled {
      stallDeadline = nil
    }
    return min(stallDeadline ?? .distantFuture, (isOpen ? deadline : nil) ?? .distantFuture)
  }

  // MARK: Delivery

  private var isReading: Bool { isOpen && !input.isPaused && !isCongested }
  private var hasExpired: Bool { deadline.map { $0 <= SystemClock.instant() } ?? false }
  private var hasDrained: Bool {
    output.awaitsDrain && output.messages.heldBytes <= GRPCLimits.congestedBytes / 2
  }

  /// Passes the pending events to the handler.
  func deliver() {
    if hasDrained {
      output.awaitsDrain = false
      handler?.callDidDrain(self)
    }
    do throws(GRPCStatus) {
      while isReading, let message = try input.messages.next(limit: messageLimit) {
        guard !hasExpired else { throw Self.expired }
        stallDeadline = nil
        try admitRequest(bytes: message.count)
        recount()
        handler?.call(self, didReceive: message)
      }
      guard isReading else { return }
      try input.hasEnded ? reportEnd() : awaitInput()
    } catch {
      cancel(error)
    }
  }

  private func admitRequest(bytes: Int) throws(GRPCStatus) {
    guard input.requestBytes == nil else {
      if kind == .bidirectional { return }
      throw GRPCStatus(.internal, "the method takes one request message, but got several")
    }
    try owner.port.usage.admit(requestBytes: bytes, isStream: kind != .unary)
    input.requestBytes = bytes
  }

  private func awaitInput() {
    owner.http2?.consume(input.withheldBytes, on: stream)
    input.withheldBytes = 0
    guard stallDeadline == nil, !input.messages.isEmpty else { return }
    stallDeadline = SystemClock.instant() + GRPCLimits.receiveTimeout
  }

  private func reportEnd() throws(GRPCStatus) {
    guard input.messages.isEmpty, kind == .bidirectional || input.requestBytes != nil else {
      throw GRPCStatus(.internal, "the request ended without a complete message")
    }
    guard kind == .bidirectional, !input.hasReportedEnd else { return }
    input.hasReportedEnd = true
    handler?.callDidEndInput(self)
  }

  private func end(_ status: GRPCStatus) {
    output.status = status
    stallDeadline = nil
    memory.service = 0
    input.messages = IncomingMessages()
    owner.port.usage.record(status.code, method: kind == nil ? "unknown" : path)
    handler = nil
  }

  private func recount() {
    let buffered = input.messages.heldBytes + output.messages.heldBytes
    let change = GRPCLimits.callBytes + buffered + memory.service - memory.charged
    guard change != 0 else { return }
    memory.charged += change
    owner.connection.share?.heldBytes += change
  }
}
