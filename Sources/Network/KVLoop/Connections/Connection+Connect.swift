internal import CLibUV
package import KVBase
package import KVTLS

/// The state of an outgoing connection attempt. The host's addresses are tried one after another.
/// An address that is slow to respond gives way to the next one, and is tried once more at the end.
final class ConnectAttempt {
  let target: HostPort
  var candidates: [SocketAddress] = []
  var nextCandidate = 0
  /// The most recent error from the name lookup or an address. Initially `nameNotFound`.
  var failure: LoopError
  var timer: LoopTimer?
  /// Fires when the current address has to give way.
  var addressTimer: LoopTimer?
  var connectedAt: Instant = .zero

  init(target: HostPort) {
    self.target = target
    failure = LoopError(.nameNotFound, attempt: "connect to \(target)")
  }

  /// Stops the timers, and makes later attempts try the addresses that did not work last.
  func end(_ resolver: NameResolver, isConnected: Bool = false) {
    timer.take()?.close()
    addressTimer.take()?.close()
    let tried = candidates.prefix(nextCandidate)
    for address in tried where !isConnected || address != tried.last {
      resolver.demote(address, of: target)
    }
  }

  /// The kernel accepts connections for a process that hangs, so only a lasting connection shows
  /// that its address works.
  func connectionClosed(_ resolver: NameResolver) {
    guard SystemClock.instant() - connectedAt < LoopLimits.addressProbation else { return }
    resolver.demote(candidates[nextCandidate - 1], of: target)
  }
}

extension Connection {
  /// Connects to `target`, which is a host name or a numeric address. On success the handler gets
  /// `connectionDidOpen`. On failure it gets `didClose` with `failed` and an error kind such as
  /// `refused`, `timedOut`, `unreachable` or `nameNotFound`.
  ///
  /// With `tls`, the timeout includes the handshake, and the server's certificate must contain the
  /// target's host. In TLS 1.3, a rejection of the client's certificate arrives after
  /// `connectionDidOpen`.
  ///
  /// - Parameter numericHost: The only address of the target's host to try.
  package static func connect(
    loop: EventLoop, to target: HostPort, at numericHost: String? = nil,
    timeout: TimeAmount = LoopLimits.connectTimeout, tls: TLSContext? = nil,
    handler: any ConnectionHandler
  ) -> Connection {
    let attempt = ConnectAttempt(target: target)
    let connection = Connection(connecting: attempt, loop: loop, handler: handler)
    connection.tls = tls.map { TLSLayer(connecting: connection, to: target, context: $0) }
    guard !loop.isStopping else {
      connection.close(reason: .loopStopped)
      return connection
    }
    // Closing the timer breaks this cycle. A weak reference would slow down every later retain.
    let timer = LoopTimer(loop: loop) {
      if case .handshaking = connection.state { connection.tls?.timedOut() }
      connection.close(reason: .failed(LoopError(.timedOut, attempt: "connect to \(target)")))
    }
    timer.start(after: timeout)
    attempt.timer = timer
    if let address = SocketAddress(numeric: numericHost ?? target.host, port: target.port) {
      attempt.candidates = [address]
      connection.tryNextCandidate(attempt)
    } else {
      loop.resolver.resolve(target, for: connection)
    }
    return connection
  }

  private func connectFailed(_ attempt: ConnectAttempt, _ status: Int32) {
    attempt.failure = LoopError(code: status, attempt: "connect to \(attempt.target)")
    tryNextCandidate(attempt)
  }

  private func tryNextCandidate(_ attempt: ConnectAttempt) {
    releaseRaw()
    attempt.addressTimer.take()?.close()
    guard attempt.nextCandidate < attempt.candidates.count else {
      return close(reason: .failed(attempt.failure))
    }
    let address = attempt.candidates[attempt.nextCandidate]
    let isFirstTry = attempt.candidates.firstIndex(of: address) == attempt.nextCandidate
    attempt.nextCandidate += 1
    if isFirstTry, attempt.nextCandidate < attempt.candidates.count {
      attempt.addressTimer = LoopTimer(loop: loop) { [weak self] in
        guard let self, case .connecting(let attempt) = state else { return }
        attempt.candidates.append(address)
        tryNextCandidate(attempt)
      }
      attempt.addressTimer?.start(after: LoopLimits.addressTimeout)
    }
    var status = unsafe adopt(uv_tcp_t.self) { unsafe uv_tcp_init(loop.raw, $0) }
    guard status == 0 else { return connectFailed(attempt, status) }
    let request = UnsafeMutablePointer<uv_connect_t>.allocate(capacity: 1)
    unsafe request.pointee.data = Unmanaged.passRetained(self).toOpaque()
    status = unsafe address.withSockaddr {
      unsafe uv_tcp_connect(
        request, rawAs(uv_tcp_t.self), $0, { unsafe Connection.didConnect($0, $1) })
    }
    if status != 0 {
      unsafe Unmanaged<Connection>.fromOpaque(request.pointee.data).release()
      unsafe request.deallocate()
      connectFailed(attempt, status)
    }
  }

  private static func didConnect(_ request: UnsafeMutablePointer<uv_connect_t>?, _ status: Int32) {
    guard let request = unsafe request else { return }
    let connection = unsafe Unmanaged<Connection>.fromOpaque(request.pointee.data)
      .takeRetainedValue()
    let handle = unsafe UnsafeMutableRawPointer(request.pointee.handle)
    unsafe request.deallocate()
    connection.loop.noteWork()
    // An abandoned attempt also calls back, with `UV_ECANCELED` and a handle that this connection
    // no longer owns.
    guard case .connecting(let attempt) = connection.state, unsafe handle == connection.raw else {
      return
    }
    guard status == 0 else { return connection.connectFailed(attempt, status) }
    connection.state = .handshaking(deadline: attempt.timer.take())
    attempt.end(connection.loop.resolver, isConnected: true)
    attempt.connectedAt = SystemClock.instant()
    if attempt.candidates.count > 1 { connection.origin = attempt }
    connection.socketDidConnect()
    if let tls = connection.tls { tls.advanceOutbound() } else { connection.becomeReady() }
    let rest: [String] = attempt.candidates[attempt.nextCandidate...].map(\.host)
    if !rest.isEmpty { connection.handler?.connection(connection, didSkip: rest) }
  }

  /// Opens an outgoing connection, and sends the output that was held back.
  func becomeReady() {
    if case .handshaking(let deadline) = state {
      deadline?.close()
      state = .open
      updateReading()
      handler?.connectionDidOpen(self)
    }
    if output.count > 0 { setNeedsFlush() }
  }

  // MARK: Name resolution

  var isConnecting: Bool { if case .connecting = state { true } else { false } }

  /// Continues the attempt with the addresses of its host. `status` is the lookup's libuv status.
  func resolved(_ addresses: [SocketAddress], status: Int32) {
    guard case .connecting(let attempt) = state else { return }
    guard !loop.isStopping else { return close(reason: .loopStopped) }
    guard status == 0 else { return connectFailed(attempt, status) }
    attempt.candidates = addresses
    tryNextCandidate(attempt)
  }
}
