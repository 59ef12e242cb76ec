internal import KVBase
internal import KVTLS

/// The TLS state of a `Connection`, between its socket and its handler.
///
/// An accepted connection is `undecided` until its first byte arrives, and drops this layer if that
/// byte does not start a handshake. The connection's output is held back until the layer is dropped
/// or the handshake completes.
final class TLSLayer {
  private enum Phase {
    case undecided
    case handshaking
    case established
    /// The peer sent `close_notify`. The connection closes in a later iteration, unless it is
    /// paused, as it would at the end of a plaintext stream.
    case peerEnded
    /// Only an alert may still be sent.
    case failed(LoopError)
    case closed
  }

  /// The first byte of a TLS record that carries a handshake message.
  private static let handshakeRecord: UInt8 = 22
  /// The first byte of a TLS record that carries an alert.
  private static let alertRecord: UInt8 = 21

  private unowned let connection: Connection
  private let context: TLSContext
  private let role: TLSSession.Role
  /// `nil` for an outgoing connection.
  private let inbound: InboundTLS?
  private var peer = ""
  private var phase: Phase
  private(set) var session: TLSSession?
  /// Received bytes for the next handshake step.
  private var input = ByteWriter()
  private var handshakeBytes = 0
  private var hasEndedOutput = false
  /// The deadline of an inbound handshake, or the delay of `peerEnded`.
  private var timer: LoopTimer?
  /// Whether a handshake step is waiting in the `HandshakeScheduler`.
  private(set) var isQueued = false

  init(accepted connection: Connection, by inbound: InboundTLS) {
    self.connection = connection
    self.inbound = inbound
    context = inbound.context
    role = inbound.role
    phase = .undecided
  }

  init(connecting connection: Connection, to target: HostPort, context: TLSContext) {
    self.connection = connection
    self.context = context
    inbound = nil
    role = .client(host: target.host)
    peer = target.description
    phase = .handshaking
  }

  var hasStarted: Bool { session != nil }

  var isBeforeData: Bool {
    switch phase {
    case .undecided, .handshaking: true
    case .established, .peerEnded, .failed, .closed: false
    }
  }

  /// A queued handshake that has not started keeps reading, to notice a client that gives up.
  var blocksReading: Bool { isQueued && hasStarted }

  /// Whether `bytes`, the start of a stream, are a TLS handshake or alert record.
  static func isRecord(_ bytes: Bytes) -> Bool {
    bytes.count >= 2 && (bytes[0] == handshakeRecord || bytes[0] == alertRecord) && bytes[1] == 3
  }

  // MARK: Receiving

  func received(_ bytes: UnsafeRawBufferPointer) {
    switch phase {
    case .undecided:
      guard unsafe bytes[0] == Self.handshakeRecord else {
        return unsafe connection.continueInPlaintext(bytes)
      }
      if beginInboundHandshake() { unsafe receivedInHandshake(bytes) }
    case .handshaking: unsafe receivedInHandshake(bytes)
    case .established: unsafe decrypt(bytes)
    case .peerEnded, .failed, .closed: break
    }
  }

  private func decrypt(_ bytes: UnsafeRawBufferPointer) {
    // Each use of an unowned reference is an atomic operation.
    let connection = connection
    guard connection.isOpen, let session else { return }
    let (plaintext, stream) = unsafe session.decrypt(bytes)
    if case .failed(let error) = stream {
      // The handler may write, and a failed session must not encrypt.
      phase = .failed(LoopError(error, attempt: attempt))
    }
    if !plaintext.isEmpty { connection.handler?.connection(connection, didRead: plaintext) }
    switch stream {
    case .open: if session.outputCount > 0 { connection.setNeedsFlush() }
    case .failed(let error): fail(error)
    case .ended:
      guard case .established = phase else { return }
      phase = .peerEnded
      timer = LoopTimer(loop: connection.loop) { [weak self] in
        if let self, self.connection.reading { self.connection.receivedEnd() }
      }
      readingResumed()
    }
  }

  func readingResumed() {
    if case .peerEnded = phase { timer?.start(after: .milliseconds(1)) }
  }

  // MARK: Handshake

  private func beginInboundHandshake() -> Bool {
    guard let inbound else { return false }
    phase = .handshaking
    peer = connection.remoteAddress ?? "a disconnected peer"
    guard inbound.admit(self) else {
      abort("handshake limit reached (\(inbound.handshakeLimit)); the peer must retry later")
      return false
    }
    timer = LoopTimer(loop: connection.loop) { [weak self] in self?.timedOut() }
    timer?.start(after: inbound.handshakeTimeout)
    return true
  }

  private func receivedInHandshake(_ bytes: UnsafeRawBufferPointer) {
    let first = unsafe bytes[0]
    guard handshakeBytes > 0 || first == Self.handshakeRecord || first == Self.alertRecord else {
      return abort(
        "the server answered in plaintext, so TLS is not enabled on that port; start it with"
          + " certificates, or connect without TLS")
    }
    unsafe input.append(raw: bytes)
    handshakeBytes += bytes.count
    guard handshakeBytes <= LoopLimits.handshakeBytes else {
      return abort(
        "the handshake exceeds \(LoopLimits.handshakeBytes) bytes; use a shorter certificate chain")
    }
    guard inbound != nil else { return advanceOutbound() }
    guard !isQueued else { return }
    isQueued = true
    connection.loop.handshakes.submit(self, on: connection.loop)
    connection.updateReading()
  }

  /// Outgoing handshakes run at once: this process decides how many there are.
  func advanceOutbound() {
    if let rest = stepHandshake() { completeHandshake(rest: rest) }
  }

  /// Passes the received bytes to OpenSSL and sends its response. If that completes the handshake,
  /// returns the bytes that followed it.
  func stepHandshake() -> Bytes? {
    isQueued = false
    do throws(TLSError) {
      if session == nil { session = try TLSSession(context, as: role) }
      let rest = try session?.handshake(input.take())
      connection.flush()
      connection.updateReading()
      return rest
    } catch {
      fail(error)
      return nil
    }
  }

  func completeHandshake(rest: Bytes) {
    guard case .handshaking = phase else { return }
    endHandshake()
    phase = .established
    connection.didSecure(peerIdentity: session?.peerIdentity)
    if !rest.isEmpty { unsafe rest.withUnsafeBytes { unsafe received($0) } }
  }

  private func endHandshake() {
    timer.take()?.close()
    guard case .handshaking = phase else { return }
    inbound?.remove(self)
    if isQueued { connection.loop.handshakes.cancel(self) }
    isQueued = false
    input = ByteWriter()
  }

  // MARK: Sending

  /// Encrypts the connection's output, unless the handshake is incomplete. Returns whether the
  /// output was consumed. If `isLast`, it is followed by `close_notify`.
  func encryptOutput(isLast: Bool) -> Bool {
    switch phase {
    case .undecided, .handshaking: return false
    case .failed, .closed: return true
    case .established, .peerEnded: break
    }
    guard !hasEndedOutput, let session else { return true }
    do {
      try session.encrypt(connection.output.bytes)
    } catch {
      connection.close(reason: .failed(LoopError(error, attempt: attempt)))
      return true
    }
    if isLast {
      hasEndedOutput = true
      session.endOutput()
    }
    return true
  }

  // MARK: Closing

  private var attempt: String { "use TLS with \(peer)" }

  private func loopError(_ detail: String, kind: LoopError.Kind = .tls) -> LoopError {
    LoopError(kind, attempt: attempt, detail: detail)
  }

  /// Closes the connection without an alert.
  func abort(_ detail: String) { connection.close(reason: .failed(loopError(detail))) }

  func timedOut() {
    connection.close(reason: .failed(loopError("the handshake timed out", kind: .timedOut)))
  }

  /// Sends OpenSSL's alert and closes the connection.
  private func fail(_ error: TLSError) {
    if case .closed = phase { return }
    endHandshake()
    phase = .failed(LoopError(error, attempt: attempt))
    // A TLS 1.3 client is already sending data when its certificate is rejected. Closing now would
    // reset the connection, and the client could miss the alert.
    if inbound != nil, connection.isOpen {
      return connection.closeAfterFlush(within: LoopLimits.alertTimeout)
    }
    connection.flush()
    connection.close()
  }

  /// Called once, while the socket is still open. Returns the reason to report to the handler.
  func connectionWillClose(_ reason: CloseReason) -> CloseReason {
    endHandshake()
    defer {
      phase = .closed
      session = nil
    }
    switch phase {
    case .failed(let error): return .failed(error)
    case .handshaking where inbound == nil && hasStarted: return interruptedHandshake(reason)
    case .undecided, .handshaking, .closed: return reason
    case .established where reason == .endOfStream && session?.hasPartialRecord == true:
      return .failed(loopError("the stream was truncated within a record", kind: .reset))
    case .established, .peerEnded:
      if case .failed = reason { return reason }
      // `close_notify` would misrepresent a stream whose pending output is discarded.
      if connection.pendingBytes == 0, encryptOutput(isLast: true) { _ = connection.sendRecords() }
      return reason
    }
  }

  private func interruptedHandshake(_ reason: CloseReason) -> CloseReason {
    switch reason {
    case .endOfStream: break
    case .failed(let error) where error.kind == .reset: break
    default: return reason
    }
    guard handshakeBytes == 0 else {
      return .failed(loopError("the server closed the connection in the handshake", kind: .reset))
    }
    return .failed(
      loopError(
        "the server closed the connection without answering the handshake; check that TLS is"
          + " enabled on that port, and that the server is running and not overloaded"))
  }
}
