internal import KVBase
internal import KVLoop
internal import KVWire

/// Runs the calls of one HTTP/2 connection. It is confined to the thread of the port's event loop.
///
/// Messages are delivered after the reads of an iteration, so a call that is reset at once starts
/// no work. The frames of an iteration share one write.
final class GRPCConnection: ConnectionHandler, @unchecked Sendable {
  private static let stopping = GRPCStatus(
    .unavailable, "the node is shutting down; use another node")

  let connection: Connection
  let port: GRPCPort
  let remote: String
  /// No callback runs while one of the unchecked properties is being changed.
  @safe @exclusivity(unchecked) private(set) var http2: HTTP2Session?
  @safe @exclusivity(unchecked) private(set) var calls: [Int32: GRPCCall] = [:]
  /// The stream whose headers are arriving. Header blocks cannot be interleaved.
  @safe @exclusivity(unchecked) var opening: (stream: Int32, headers: CallHeaders, since: Instant)?
  /// Whether a GOAWAY with an error has been sent.
  @safe @exclusivity(unchecked) var hasFailed = false
  private(set) var lastHeard = SystemClock.instant()
  /// The calls that may have events for their handlers.
  @safe @exclusivity(unchecked) private var ready: [GRPCCall] = []
  @safe @exclusivity(unchecked) private var isScheduled = false
  private var isStopping = false
  /// Set between the two GOAWAY frames of a shutdown, to the latest time of the second.
  private var noticeDeadline: Instant?
  private var sweep: (timer: LoopTimer?, last: Instant, next: Instant) = (nil, .zero, .zero)
  private let onClose: () -> Void

  /// Returns `nil` if the process is out of memory.
  init?(_ connection: Connection, port: GRPCPort, onClose: @escaping () -> Void) {
    self.connection = connection
    self.port = port
    self.onClose = onClose
    remote = connection.remoteAddress ?? ""
    http2 = HTTP2Session(owner: self)
    guard http2 != nil else { return nil }
    // Closing breaks this cycle. A weak reference would slow down every retain of this object.
    sweep.timer = LoopTimer(loop: connection.loop) { self.checkTimeouts() }
    checkTimeouts()
  }

  var isServing: Bool {
    isScheduled || !calls.isEmpty || connection.pendingBytes > 0 || noticeDeadline != nil
  }

  /// Accepts no further calls, and ends all but the unary ones.
  func beginShutdown() {
    isStopping = true
    noticeDeadline = SystemClock.instant() + GRPCLimits.shutdownNoticeTimeout
    http2?.announceShutdown()
    for call in calls.values where call.kind != .unary { call.cancel(Self.stopping) }
    checkTimeouts()
  }

  /// Sends the second GOAWAY, after which the connection closes when its calls have ended.
  func completeShutdown() { if noticeDeadline.take() != nil { http2?.goAway() } }

  // MARK: Events of the socket

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    lastHeard = SystemClock.instant()
    http2?.receive(bytes) == true ? schedule() : connection.close()
  }

  func connectionDidDrain(_ connection: Connection) {
    // A congested connection is not read, so its client only appears to be silent.
    lastHeard = SystemClock.instant()
    schedule()
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) {
    sweep.timer.take()?.close()
    connection.share?.end()
    http2 = nil
    for stream in Array(calls.keys) { streamClosed(stream) }
    ready = []
    onClose()
  }

  // MARK: Events of the library

  func streamOpened(_ stream: Int32) { opening = (stream, CallHeaders(), lastHeard) }

  func headersEnded(_ stream: Int32) {
    guard let opened = opening.take(), opened.stream == stream else { return }
    guard !isStopping else {
      http2?.refuse(stream)
      return
    }
    let call = GRPCCall(stream: stream, opened.headers, on: self)
    calls[stream] = call
    call.start()
    if let deadline = call.deadline, deadline < sweep.next { sweep(at: deadline, now: lastHeard) }
  }

  func streamClosed(_ stream: Int32) {
    if opening?.stream == stream { opening = nil }
    let call = calls.removeValue(forKey: stream)
    call?.streamClosed()
  }

  // MARK: Iterations

  /// Sends the queued frames later in this iteration, after delivering the events of `call`.
  func schedule(_ call: GRPCCall? = nil) {
    guard connection.isOpen else { return }
    if let call, ready.last !== call { ready.append(call) }
    guard !isScheduled else { return }
    isScheduled = connection.loop.post { self.run() }
  }

  private func run() {
    // Frames go first, because the library may have queued a GOAWAY that excludes the new calls.
    if !ready.isEmpty { sendFrames() }
    let due = exchange(&ready, with: [])
    for call in due where connection.isOpen { call.deliver() }
    isScheduled = false
    sendFrames()
    if !ready.isEmpty { schedule() }
  }

  private func sendFrames() {
    guard let http2, connection.isOpen else { return }
    while connection.isOpen, !connection.isCongested, !hasFailed {
      guard let frame = unsafe http2.nextOutput() else { return connection.close() }
      guard frame.count > 0 else { break }
      unsafe connection.output.append(raw: frame)
      connection.setNeedsFlush()
    }
    if hasFailed || calls.isEmpty && http2.hasEnded { connection.closeAfterFlush() }
  }

  // MARK: Timeouts

  private func checkTimeouts() {
    let now = SystemClock.instant()
    let headersDeadline = opening.map { $0.since + GRPCLimits.receiveTimeout } ?? .distantFuture
    guard now < headersDeadline, now < lastHeard + GRPCLimits.silenceTimeout * 2 else {
      return connection.close()
    }
    if now >= lastHeard + GRPCLimits.silenceTimeout { http2?.ping() }
    if let noticeDeadline, now >= noticeDeadline { completeShutdown() }
    var next = min(
      headersDeadline, noticeDeadline ?? .distantFuture, now + GRPCLimits.sweepInterval.upperBound)
    for call in calls.values { next = min(next, call.checkTimeouts(now: now)) }
    sweep.last = now
    sweep(at: next, now: now)
    schedule()
  }

  private func sweep(at time: Instant, now: Instant) {
    sweep.next = max(time, now, sweep.last + GRPCLimits.sweepInterval.lowerBound)
    sweep.timer?.start(after: (sweep.next - now) + .milliseconds(1))
  }
}
