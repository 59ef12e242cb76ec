internal import CLibUV
internal import Glibc
package import KVBase

/// A TCP connection on an event loop.
///
/// To send, append frames to `output` and call `setNeedsFlush`. Everything appended during an event
/// loop iteration is normally sent in one write at the end of that iteration, or earlier if
/// `output` reaches `LoopLimits.flushBytes`. Bytes that the socket does not accept stay buffered.
/// The connection is congested above `LoopLimits.congestedBytes` buffered bytes, and is closed
/// above `outputLimit`.
@safe
package final class Connection: LoopHandle, @unchecked Sendable {
  enum State {
    case connecting(ConnectAttempt)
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
  /// The buffer of outgoing bytes.
  package var output = ByteWriter()
  /// Whether to stop reading while the peer is not consuming this connection's output. True for
  /// accepted connections. At most one side may enable this, because two congested sides would
  /// otherwise deadlock.
  package var pausesWhenCongested: Bool
  package var outputLimit = LoopLimits.connectionOutputBytes

  package private(set) var isCongested = false
  package internal(set) var bytesRead: UInt64 = 0
  package internal(set) var bytesWritten: UInt64 = 0
  /// Byte counts at the last `hasDrained` call: acknowledged by the peer (`taken`), and not yet
  /// acknowledged (`waiting`).
  private var drain = (taken: 0, waiting: 0)

  var state: State
  /// Bytes in the write that libuv is performing, or 0. At most one write is in flight.
  var inFlightWriteBytes = 0
  var flushScheduled = false
  /// Whether the write side has been shut down.
  var sendingShutDown = false
  private var pausedByOwner = false
  private var reading = false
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

  /// Accepts the pending connection of `listener`. Returns `nil` if accepting fails, for example
  /// because the peer has gone away.
  init?(acceptedBy listener: Listener) {
    let loop = listener.loop
    loop.connectionsMade += 1
    id = loop.connectionsMade
    pausesWhenCongested = true
    state = .open
    super.init(loop: loop)
    guard unsafe adopt(uv_tcp_t.self, start: { unsafe uv_tcp_init(loop.raw, $0) }) == 0 else {
      return nil
    }
    let status = unsafe uv_accept(listener.rawAs(uv_stream_t.self), rawAs(uv_stream_t.self))
    guard status == 0 else {
      state = .closing(.failed(LoopError(code: status, attempt: "accept a connection")))
      releaseRaw()
      return nil
    }
    setSocketOptions()
  }

  /// The peer's numeric `host:port`, or `nil` if there is no connected peer.
  package var remoteAddress: String? { unsafe address(uv_tcp_getpeername) }

  private func address(
    _ ask: (UnsafePointer<uv_tcp_t>?, UnsafeMutablePointer<sockaddr>?, UnsafeMutablePointer<Int32>?)
      -> Int32
  ) -> String? {
    loop.checkCurrent()
    guard let tcp = unsafe rawAs(uv_tcp_t.self) else { return nil }
    return unsafe SocketAddress(asking: { unsafe ask(tcp, $0, $1) })?.description
  }

  package var isOpen: Bool {
    if case .open = state { return true }
    return false
  }

  // MARK: Reading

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
    let mustRead =
      switch state {
      case .open: !pausedByOwner && !(isCongested && pausesWhenCongested)
      // Keep reading and discard the data. Closing a socket with unread bytes resets the
      // connection, and the peer could lose the last responses.
      case .finishing: true
      case .connecting, .closing, .closed: false
      }
    guard mustRead != reading else { return }
    reading = mustRead
    guard mustRead else {
      unsafe uv_read_stop(stream)
      return
    }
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
    unsafe buffer?.pointee.len = shared.count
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
    guard case .open = state, let handler else { return }
    let source = unsafe UnsafeRawBufferPointer(rebasing: loop.readBuffer[0..<count])
    let bytes = unsafe [UInt8](unsafeUninitializedCapacity: count) { target, initialized in
      unsafe UnsafeMutableRawBufferPointer(target).copyMemory(from: source)
      initialized = count
    }
    handler.connection(self, didRead: Bytes(bytes))
  }

  private func receivedEnd() {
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
    var descriptor: Int32 = -1
    var unacknowledged: Int32 = 0
    guard unsafe uv_fileno(rawAs(uv_handle_t.self), &descriptor) == 0,
      unsafe ioctl(descriptor, UInt(TIOCOUTQ), &unacknowledged) == 0
    else { return false }
    let queued = unsafe stream.pointee.write_queue_size
    let last = drain
    drain.taken = Int(bytesWritten) + inFlightWriteBytes - queued - Int(unacknowledged)
    drain.waiting = Int(unacknowledged) + queued + output.count
    return last.waiting >= LoopLimits.idleOutputBytes && drain.taken > last.taken
  }

  /// The bytes in `output` plus those of the write in flight.
  package var pendingBytes: Int { inFlightWriteBytes + output.count }

  /// Checks the pending bytes against the congestion and output limits.
  func updateCongestion() {
    let pending = pendingBytes
    if pending > outputLimit { return close(reason: .outputLimit(bytes: pending)) }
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
    case .open: break
    }
    state = .closing(reason)
    reading = false
    output = ByteWriter()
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
