internal import CLibUV
package import KVBase

/// A UDP socket, for messages that may be lost.
@safe
package final class DatagramSocket: LoopHandle, @unchecked Sendable {
  private var body: ((Bytes) -> Void)?
  /// One buffer is enough, because each datagram is copied out before the next is read.
  private let buffer: UnsafeMutableBufferPointer<CChar>

  /// Binds to a numeric address or `localhost`. `body` is called on the event loop's thread for
  /// each datagram of 1 to `Limits.datagramBytes` bytes.
  package init(
    loop: EventLoop, on address: HostPort, _ body: @escaping (Bytes) -> Void
  ) throws(LoopError) {
    let attempt = "receive datagrams on \(address)"
    guard !loop.isStopping else { throw LoopError(.loopStopped, attempt: attempt) }
    let host = address.host == "localhost" ? "127.0.0.1" : address.host
    guard let socketAddress = SocketAddress(numeric: host, port: address.port) else {
      throw LoopError(.invalidAddress, attempt: attempt)
    }
    self.body = body
    // Allocate one extra byte to detect oversized datagrams.
    unsafe buffer = .allocate(capacity: Limits.datagramBytes + 1)
    super.init(loop: loop)
    var status = unsafe adopt(uv_udp_t.self) { unsafe uv_udp_init(loop.raw, $0) }
    guard status == 0 else { throw LoopError(code: status, attempt: attempt) }
    status = unsafe socketAddress.withSockaddr {
      unsafe uv_udp_bind(rawAs(uv_udp_t.self), $0, 0)
    }
    if status == 0 {
      status = unsafe uv_udp_recv_start(
        rawAs(uv_udp_t.self), { unsafe DatagramSocket.provideBuffer($0, $1, $2) },
        { unsafe DatagramSocket.received($0, $1, $2, $3, $4) })
    }
    guard status == 0 else {
      self.body = nil
      releaseRaw()
      throw LoopError(code: status, attempt: attempt)
    }
  }

  deinit { unsafe buffer.deallocate() }

  /// Sends a datagram, or drops it on any error, such as a full socket buffer. Returns false if
  /// `address` is neither numeric nor `localhost`.
  package func send(_ payload: Bytes, to address: HostPort) -> Bool {
    loop.checkCurrent()
    let host = address.host == "localhost" ? "127.0.0.1" : address.host
    guard let target = SocketAddress(numeric: host, port: address.port) else { return false }
    guard let socket = unsafe rawAs(uv_udp_t.self) else { return true }
    unsafe payload.withUnsafeBytes { bytes in
      // The cast is safe because libuv only reads from the buffer.
      let start = unsafe UnsafeMutableRawPointer(mutating: bytes.baseAddress)
      var part = unsafe uv_buf_init(
        start?.assumingMemoryBound(to: CChar.self), UInt32(bytes.count))
      _ = unsafe target.withSockaddr { unsafe uv_udp_try_send(socket, &part, 1, $0) }
    }
    return true
  }

  package func close() {
    loop.checkCurrent()
    body = nil
    releaseRaw()
  }

  override func loopIsStopping() { close() }
  override func didRelease() { body = nil }

  private static func provideBuffer(
    _ handle: UnsafeMutablePointer<uv_handle_t>?, _: Int,
    _ buffer: UnsafeMutablePointer<uv_buf_t>?
  ) {
    guard let data = unsafe handle?.pointee.data else { return }
    let socket = unsafe Unmanaged<DatagramSocket>.fromOpaque(data).takeUnretainedValue()
    unsafe buffer?.pointee = uv_buf_init(
      socket.buffer.baseAddress, UInt32(socket.buffer.count))
  }

  /// The libuv receive callback. `count` is negative on error, and is 0 with a `nil` sender if
  /// there is nothing left to read.
  private static func received(
    _ handle: UnsafeMutablePointer<uv_udp_t>?, _ count: Int,
    _: UnsafePointer<uv_buf_t>?, _ sender: UnsafePointer<sockaddr>?, _ flags: UInt32
  ) {
    guard let data = unsafe handle?.pointee.data else { return }
    let socket = unsafe Unmanaged<DatagramSocket>.fromOpaque(data).takeUnretainedValue()
    socket.loop.noteWork()
    guard unsafe sender != nil, count > 0, count <= Limits.datagramBytes else { return }
    let bytes = unsafe UnsafeRawBufferPointer(
      rebasing: UnsafeRawBufferPointer(socket.buffer)[..<count])
    socket.body?(Bytes(unsafe Array(bytes)))
  }
}
