internal import CLibUV
internal import Glibc
package import KVBase
internal import KVTLS

/// A TCP connection on an event loop.
///
/// To send, append frames to `output` and call `setNeedsFlush`. Everything appended during an event
/// loop iteration is normally sent in one write at the end of that iteration, or earlier if
/// `output` reaches `LoopLimits.flushBytes`. Bytes that the socket does not accept stay buffered.
/// The connection is congested above `LoopLimits.congestedBytes` buffered bytes, and is closed
/// above `outputLimit`. With TLS, `output` and the handler's bytes are plaintext.
@safe
package final class Connection: LoopHandle, @unchecked Sendable {
  enum State {
    case connecting(ConnectAttempt)
    /// An outgoing connection in its TLS handshake. An accepted one is `open` from the start.
    case handshaking(deadline: LoopTimer?)
    case open
    /// Sending the remaining output. Then the write side is shut down, and finally the connection
    /// is closed.
    case finishing(LoopTimer)
    /// Waiting for libuv to release the handle.
    case closing(CloseReason)
    case closed
  }

  /// Unique within the event loop.
  package let id: UInt64
  /// Retained until the connection is closed.
  package var handler: (any ConnectionHandler)?
  /// Arbitrary state that the owner associates with the connection.
  package var context: AnyObject?
  /// The buffer of outgoing bytes. Code that appends to it must not call the connection meanwhile,
  /// which is not checked at run time.
  @safe @exclusivity(unchecked) package var output = ByteWriter()
  /// Whether to stop reading while the peer is not consuming this connection's output. True for
  /// accepted connections. At most one side may enable this, because two congested sides would
  /// otherwise deadlock.
  package var pausesWhenCongested: Bool
  /// Suspends the write at the end of each iteration. Large output, and output that follows a write
  /// in flight, is still sent. Call `setNeedsFlush` after clearing this.
  @safe @exclusivity(unchecked) package var holdsOutput = false
  package var outputLimit = LoopLimits.connectionOutputBytes
  /// An empty output buffer is released if its capacity exceeds this.
  package var idleOutputBytes = LoopLimits.idleOutputBytes
  /// If set, the pending output counts against a budget.
  package var share: PortBuffers.Share?
  /// Maximum bytes of the next read.
  @safe @exclusivity(unchecked) package var readLimit = Limits.readBytes

  /// Whether a TLS handshake has completed. Valid from `connectionDidOpen` or the first `didRead`.
  package private(set) var isEncrypted = false
  /// The peer's verified certificate. `nil` if there is none, or if it has no single, well-formed
  /// common name. Valid when `isEncrypted` is.
  package private(set) var peerIdentity: CertificateIdentity?
  /// Whether the peer's address is a loopback address.
  package private(set) var isLoopback = false

  @safe @exclusivity(unchecked) package private(set) var isCongested = false
  /// Whether the connection has failed, or was closed with unsent output.
  package private(set) var mayHaveLostOutput = false
  /// Bytes on the wire, including the overhead of TLS.
  @safe @exclusivity(unchecked) package internal(set) var bytesRead: UInt64 = 0
  package internal(set) var bytesWritten: UInt64 = 0
  /// Byte counts at the last `hasDrained` call: acknowledged by the peer (`taken`), and not yet
  /// acknowledged (`waiting`).
  private var drain = (taken: 0, waiting: 0)

  @safe @exclusivity(unchecked) var state: State
  /// The attempt that has opened this connection, if its host has several addresses.
  var origin: ConnectAttempt?
  /// `nil` on a plaintext connection.
  var tls: TLSLayer?
  /// Bytes in the write that libuv is performing, or 0. At most one write is in flight.
  @safe @exclusivity(unchecked) var inFlightWriteBytes = 0
  /// `nil` unless shared bytes are waiting to be sent.
  @safe @exclusivity(unchecked) var backlog: OutputBacklog?
  @safe @exclusivity(unchecked) var flushScheduled = false
  /// Whether the write side has been shut down.
  var sendingShutDown = false
  private var pausedByOwner = false
  private(set) var reading = false
  /// The listener whose connection limit this connection counts against.
  weak var listener: Listener?

  /// Creates an outgoing connection, which has no libuv handle yet.
  init(connecting attempt: ConnectAttempt, loop: EventLoop, handler: any ConnectionHandler) {
    loop.connectionsMade += 1
    id = loop.connectionsMade
    self.handler = handler
    pausesWhenCongested = false
    state = .connecting(attempt)
    super.init(loop: loop)
  }

  /// Accepts the pending connection of `listener`, or takes a `PassedSocket`. Returns `nil` if that
  /// fails, for example because the peer has gone away. The caller then still owns the socket.
  init?(acceptedBy listener: Listener, socket: Int32? = nil) {
    let loop = listener.loop
    loop.connectionsMade += 1
    id = loop.connectionsMade
    pausesWhenCongested = true
    state = .open
    super.init(loop: loop)
    guard unsafe adopt(uv_tcp_t.self, start: { unsafe uv_tcp_init(loop.raw, $0) }) == 0 else {
      return nil
    }
    let status =
      if let socket { unsafe uv_tcp_open(rawAs(uv_tcp_t.self), socket) } else {
        unsafe uv_accept(listener.rawAs(uv_stream_t.self), rawAs(uv_stream_t.self))
      }
    guard status == 0 else {
      state = .closing(.failed(LoopError(code: status, attempt: "accept a connection")))
      releaseRaw()
      return nil
    }
    socketDidConnect()
    tls = listener.tls.map { TLSLayer(accepted: self, by: $0) }
  }

  func socketDidConnect() {
    setSocketOptions()
    isLoopback = unsafe address(uv_tcp_getpeername)?.isLoopback ?? false
    if !isLoopback { DeadPeerMonitor.start(on: loop) }
  }

  func didSecure(peerIdentity: CertificateIdentity?) {
    isEncrypted = true
    self.peerIdentity = peerIdentity
    becomeReady()
  }

  /// The peer's numeric `host:port`, or `nil` if there is no connected peer.
  package var remoteAddress: String? { unsafe address(uv_tcp_getpeername)?.description }
  package var localAddress: String? { unsafe address(uv_tcp_getsockname)?.description }

  /// The socket's file descriptor, or `nil` if there is no open socket.
  package var descriptor: Int32? {
    guard let handle = unsafe rawAs(uv_handle_t.self) else { return nil }
    var descriptor: Int32 = -1
    return unsafe uv_fileno(handle, &descriptor) == 0 ? descriptor : nil
  }

  private func address(
    _ ask: (UnsafePointer<uv_tcp_t>?, UnsafeMutablePointer<sockaddr>?, UnsafeMutablePointer<Int32>?)
      -> Int32
  ) -> SocketAddress? {
    loop.checkCurrent()
    guard let tcp = unsafe rawAs(uv_tcp_t.self) else { return nil }
    return unsafe SocketAddress(asking: { unsafe ask(tcp, $0, $1) })
  }

  package var isOpen: Bool {
    if case .open = state { return true }
    return false
  }

  // MARK: Reading

  /// The bytes that wait in the socket buffer.
  package var unreadBytes: Int {
    var unread: Int32 = 0
    guard let descriptor, unsafe ioctl(descriptor, UInt(FIONREAD), &unread) == 0 else { return 0 }
    return Int(unread)
  }

  /// Stops reading until `resumeReading`, so that the peer's writes fill the socket buffers.
  package func pauseReading() {
    loop.checkCurrent()
    pausedByOwner = true
    updateReading()
  }

  /// Undoes `pauseReading`.
  package func resumeReading() {
    loop.checkCurrent()
    pausedByOwner = false
    updateReading()
  }

  /// Starts or stops reading to match the connection's state.
  func updateReading() {
    guard let stream = unsafe rawAs(uv_stream_t.self) else { return }
    let stateReads =
      switch state {
      case .open: !pausedByOwner && !(isCongested && pausesWhenCongested)
      // Keep reading and discard the data. Closing a socket with unread bytes resets the
      // connection, and the peer could lose the last responses.
      case .finishing, .handshaking: true
      case .connecting, .closing, .closed: false
      }
    let mustRead = stateReads && tls?.blocksReading != true
    guard mustRead != reading else { return }
    reading = mustRead
    guard mustRead else {
      unsafe uv_read_stop(stream)
      return
    }
    tls?.readingResumed()
    let status = unsafe uv_read_start(
      stream, { unsafe Connection.allocate($0, $1, $2) }, { unsafe Connection.didRead($0, $1, $2) })
    if status < 0 { fail(status, "read") }
  }

  private static func allocate(
    _ handle: UnsafeMutablePointer<uv_handle_t>?, _: Int,
    _ buffer: UnsafeMutablePointer<uv_buf_t>?
  ) {
    guard let data = unsafe handle?.pointee.data else { return }
    let connection = unsafe Unmanaged<Connection>.fromOpaque(data).takeUnretainedValue()
    let shared = unsafe connection.loop.readBuffer
    unsafe buffer?.pointee.base = shared.baseAddress?.assumingMemoryBound(to: CChar.self)
    unsafe buffer?.pointee.len =
      connection.tls?.isBeforeData == true
      ? LoopLimits.handshakeReadBytes : min(shared.count, connection.readLimit)
  }

  private static func didRead(
    _ stream: UnsafeMutablePointer<uv_stream_t>?, _ count: Int, _: UnsafePointer<uv_buf_t>?
  ) {
    guard count != 0, let data = unsafe stream?.pointee.data else { return }
    let connection = unsafe Unmanaged<Connection>.fromOpaque(data).takeUnretainedValue()
    connection.loop.noteWork()
    if count > 0 {
      connection.received(count)
    } else if count == Int(UV_EOF.rawValue) {
      connection.receivedEnd()
    } else {
      connection.fail(Int32(count), "read")
    }
  }

  private func received(_ count: Int) {
    bytesRead += UInt64(count)
    let source = unsafe UnsafeRawBufferPointer(rebasing: loop.readBuffer[0..<count])
    if let tls { unsafe tls.received(source) } else { unsafe deliver(source) }
  }

  /// Drops the TLS layer of an accepted connection whose first bytes are plaintext.
  func continueInPlaintext(_ first: UnsafeRawBufferPointer) {
    tls = nil
    unsafe deliver(first, detectsTLS: false)
    becomeReady()
  }

  private func deliver(_ source: UnsafeRawBufferPointer, detectsTLS: Bool = true) {
    guard case .open = state, let handler else { return }
    if source.count >= LoopLimits.largeReadBytes, unsafe handler.connection(self, consumes: source)
    {
      return
    }
    let bytes = unsafe Bytes(Array(source))
    if bytesRead == bytes.count, detectsTLS, TLSLayer.isRecord(bytes) { return rejectTLS() }
    handler.connection(self, didRead: bytes)
  }

  /// Closes a plaintext connection whose peer uses TLS.
  private func rejectTLS() {
    let attempt = "communicate with \(remoteAddress ?? "a disconnected peer")"
    let detail =
      "the peer uses TLS, but this side uses plaintext; configure certificates on both sides"
    // An answer lets a TLS client distinguish a plaintext server from one that is stopping.
    output.append(raw: Bytes("TLS is not enabled on this port\n"))
    flush()
    close(reason: .failed(LoopError(.tls, attempt: attempt, detail: detail)))
  }

  func receivedEnd() {
    if case .finishing = state { return close(reason: .requested) }
    close(reason: .endOfStream)
  }

  // MARK: Congestion

  /// Whether the peer has shown signs of life by consuming output. Returns true if a large backlog
  /// of output was outstanding at the previous call, and the peer's TCP stack has since
  /// acknowledged part of that backlog. A small backlog proves nothing, because the peer's kernel
  /// accepts small amounts even if its process hangs.
  package func hasDrained() -> Bool {
    loop.checkCurrent()
    guard let stream = unsafe rawAs(uv_stream_t.self) else { return false }
    var unacknowledged: Int32 = 0
    guard let descriptor, unsafe ioctl(descriptor, UInt(TIOCOUTQ), &unacknowledged) == 0
    else { return false }
    let queued = unsafe stream.pointee.write_queue_size
    let last = drain
    drain.taken = Int(bytesWritten) + inFlightWriteBytes - queued - Int(unacknowledged)
    drain.waiting = Int(unacknowledged) + queued + output.count
    return last.waiting >= LoopLimits.idleOutputBytes && drain.taken > last.taken
  }

  /// The bytes in `output` and the backlog, of the write in flight, and of unsent TLS records.
  package var pendingBytes: Int {
    inFlightWriteBytes + output.count + (backlog?.count ?? 0) + (tls?.session?.outputCount ?? 0)
  }

  /// Checks the pending bytes against the congestion and output limits.
  func updateCongestion() {
    let pending = pendingBytes
    if pending > outputLimit { return close(reason: .outputLimit(bytes: pending)) }
    if let backlog {
      share?.setUnsent(own: pending - backlog.count + backlog.ownBytes, shared: backlog.sharedCount)
    } else {
      share?.setUnsent(own: pending, shared: 0)
    }
    if !isCongested && pending > LoopLimits.congestedBytes {
      isCongested = true
      updateReading()
    } else if isCongested && pending <= LoopLimits.congestedBytes / 2 {
      isCongested = false
      updateReading()
      if case .open = state { handler?.connectionDidDrain(self) }
    }
  }

  // MARK: Closing

  /// Closes the connection immediately and discards pending output. The handler is notified in a
  /// later callback.
  package func close() {
    loop.checkCurrent()
    close(reason: .requested)
  }

  func close(reason: CloseReason) {
    switch state {
    case .closing, .closed: return
    case .connecting(let attempt): attempt.end(loop.resolver)
    case .finishing(let timer): timer.close()
    case .handshaking(let deadline): deadline?.close()
    case .open: break
    }
    origin.take()?.connectionClosed(loop.resolver)
    if case .failed = reason { mayHaveLostOutput = true }
    if pendingBytes > 0 { mayHaveLostOutput = true }
    state = .closing(reason)
    if let tls { state = .closing(tls.connectionWillClose(reason)) }
    reading = false
    output = ByteWriter()
    backlog = nil
    share?.setUnsent(own: 0, shared: 0)
    if unsafe raw != nil {
      releaseRaw()
    } else if !loop.post({ self.didRelease() }) {
      didRelease()
    }
  }

  func fail(_ status: Int32, _ attempt: String) {
    let peer = remoteAddress ?? "disconnected peer"
    close(reason: .failed(LoopError(code: status, attempt: "\(attempt) (\(peer))")))
  }

  override func loopIsStopping() { close(reason: .loopStopped) }

  override func didRelease() {
    guard case .closing(let reason) = state else { return }
    state = .closed
    listener?.connectionDidClose()
    listener = nil
    let notified = handler
    handler = nil
    notified?.connection(self, didClose: reason)
    context = nil
  }
}
