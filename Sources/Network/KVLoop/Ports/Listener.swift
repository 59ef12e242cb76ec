internal import CLibUV
internal import Glibc
package import KVBase
package import KVTLS

/// Receives a listener's events on the event loop's thread.
package protocol ListenerHandler: AnyObject {
  /// Called for each new connection. The callee must set the connection's `handler`, or the
  /// connection is closed. Reading starts after this call.
  func listener(_ listener: Listener, didAccept connection: Connection)
  /// Called when the connection limit is reached and another connection is waiting. Returns true if
  /// the callee closed a connection to make room.
  func listenerMakeRoom(_ listener: Listener) -> Bool
  /// Called when a connection was refused because the connection limit is reached, or when libuv
  /// reports an error instead of a new connection. The callee should log this at a limited rate.
  func listener(_ listener: Listener, didRefuse error: LoopError)
}

extension ListenerHandler {
  package func listenerMakeRoom(_ listener: Listener) -> Bool { false }
}

/// Accepts TCP connections, up to a limit that leaves file descriptors for other uses.
///
/// If a connection exceeds the limit and the handler does not make room, the connection is accepted
/// and closed immediately, so that the client tries another node. The listener then pauses for
/// `LoopLimits.refusalPauseMilliseconds`. Other connections wait in the kernel's backlog at no cost
/// until the pause ends. If the process runs out of file descriptors anyway, libuv uses a reserved
/// descriptor to reject connections.
@safe
package final class Listener: LoopHandle, @unchecked Sendable {
  private var handler: (any ListenerHandler)?
  /// Maximum number of concurrent connections.
  package let connectionLimit: Int
  package private(set) var connections = 0
  package private(set) var refused: UInt64 = 0
  let tls: InboundTLS?
  private let seat: PortLoops.Seat?
  private var pause: LoopTimer?
  private var isPaused = false
  /// Whether a connection arrived during the pause and libuv is holding it.
  private var hasPendingConnection = false

  /// Listens on a numeric address or `localhost`. Port 0 selects a free port.
  /// - Parameter tls: If set, the listener accepts both TLS and plaintext, and distinguishes them
  ///   by the first byte. The handler must check `Connection.isEncrypted` if it requires TLS.
  /// - Parameter asksForCertificate: Whether TLS clients are asked for a certificate. They may
  ///   always omit it.
  /// - Parameter protocols: The names for ALPN, with the preferred one first.
  /// - Parameter seat: The position of `loop` among the port's loops. Only the first one listens.
  package init(
    loop: EventLoop, on address: HostPort, connectionLimit: Int, tls: TLSContext? = nil,
    asksForCertificate: Bool = true, protocols: [String] = [], seat: PortLoops.Seat? = nil,
    handler: any ListenerHandler
  ) throws(LoopError) {
    let attempt = "listen on \(address)"
    guard !loop.isStopping else { throw LoopError(.loopStopped, attempt: attempt) }
    let host = address.host == "localhost" ? "127.0.0.1" : address.host
    guard let socketAddress = SocketAddress(numeric: host, port: address.port) else {
      throw LoopError(.invalidAddress, attempt: attempt)
    }
    guard tls == nil || tls?.certificateExpiry != nil else {
      throw LoopError(.tls, attempt: attempt, detail: "a TLS server needs a certificate and a key")
    }
    let role = TLSSession.Role.server(asksForCertificate: asksForCertificate, protocols: protocols)
    self.tls = tls.map { InboundTLS(context: $0, role: role) }
    self.handler = handler
    self.connectionLimit = connectionLimit
    self.seat = seat
    super.init(loop: loop)
    if let seat, seat.index > 0 {
      seat.port.set(self, at: seat.index)
      return
    }
    var status = unsafe adopt(uv_tcp_t.self) { unsafe uv_tcp_init(loop.raw, $0) }
    guard status == 0 else { throw LoopError(code: status, attempt: attempt) }
    status = unsafe socketAddress.withSockaddr {
      unsafe uv_tcp_bind(rawAs(uv_tcp_t.self), $0, 0)
    }
    if status == 0 {
      status = unsafe uv_listen(
        rawAs(uv_stream_t.self), Int32(LoopLimits.listenBacklog),
        { unsafe Listener.didReceiveConnection($0, $1) })
    }
    guard status == 0 else {
      self.handler = nil
      releaseRaw()
      throw LoopError(code: status, attempt: attempt)
    }
    pause = LoopTimer(loop: loop) { [weak self] in self?.pauseEnded() }
    seat?.port.set(self, at: 0)
  }

  /// The port that the listener is bound to.
  package var port: UInt16 {
    loop.checkCurrent()
    guard let tcp = unsafe rawAs(uv_tcp_t.self) else { return 0 }
    return unsafe SocketAddress(asking: { unsafe uv_tcp_getsockname(tcp, $0, $1) })?.port ?? 0
  }

  /// For tests: replaces the limits of TLS handshakes.
  package func limitHandshakes(to count: Int, timeout: TimeAmount) {
    loop.checkCurrent()
    tls?.handshakeLimit = count
    tls?.handshakeTimeout = timeout
  }

  /// Stops accepting connections. Connections that were already accepted stay open.
  package func close() {
    loop.checkCurrent()
    pause?.close()
    pause = nil
    if let seat { seat.port.set(nil, at: seat.index) }
    if unsafe raw == nil { handler = nil }
    releaseRaw()
  }

  override func loopIsStopping() { close() }
  override func didRelease() { handler = nil }

  func connectionDidClose() {
    connections -= 1
    releaseSeat()
  }

  private func releaseSeat() { if let seat { seat.port.release(at: seat.index) } }

  private static func didReceiveConnection(
    _ stream: UnsafeMutablePointer<uv_stream_t>?, _ status: Int32
  ) {
    guard let data = unsafe stream?.pointee.data else { return }
    let listener = unsafe Unmanaged<Listener>.fromOpaque(data).takeUnretainedValue()
    listener.loop.noteWork()
    if status < 0 { return listener.refuse(LoopError(code: status, attempt: "accept")) }
    if listener.isPaused {
      // Leave the connection pending. libuv stops listening until it is accepted.
      listener.hasPendingConnection = true
    } else {
      listener.accept()
    }
  }

  private func accept() {
    guard let other = seat?.port.assign(), other !== self else { return admit(socket: nil) }
    guard let socket = PassedSocket.accept(from: self) else { return other.releaseSeat() }
    guard !other.loop.post({ other.admit(socket: socket) }) else { return }
    Glibc.close(socket)
    other.releaseSeat()
  }

  /// Takes the pending connection, or one that the port's first listener has passed on.
  private func admit(socket: Int32?) {
    let hasRoom = connections < connectionLimit || handler?.listenerMakeRoom(self) == true
    let connection = loop.isStopping ? nil : Connection(acceptedBy: self, socket: socket)
    guard hasRoom, let connection else {
      if let connection { connection.close() } else if let socket { Glibc.close(socket) }
      releaseSeat()
      guard !hasRoom else { return }
      return refuse(
        LoopError(.tooManyFiles, attempt: "accept more than \(connectionLimit) connections"))
    }
    connections += 1
    connection.listener = self
    handler?.listener(self, didAccept: connection)
    guard connection.handler != nil else { return connection.close() }
    connection.updateReading()
  }

  private func refuse(_ error: LoopError) {
    refused += 1
    pauseAccepting()
    handler?.listener(self, didRefuse: error)
  }

  /// Leaves further connections in the kernel's backlog for `LoopLimits.refusalPauseMilliseconds`.
  package func pauseAccepting() {
    if let first = seat?.port.first, first !== self {
      _ = first.loop.post { first.beginPause() }
    } else {
      beginPause()
    }
  }

  private func beginPause() {
    isPaused = true
    pause?.start(after: .milliseconds(LoopLimits.refusalPauseMilliseconds))
  }

  private func pauseEnded() {
    isPaused = false
    guard unsafe raw != nil, hasPendingConnection else { return }
    hasPendingConnection = false
    accept()
  }
}
