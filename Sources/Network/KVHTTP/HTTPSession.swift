internal import KVBase
internal import KVLoop

/// Relays one client connection to the library, runs its handlers and enforces its deadlines.
///
/// The library sees only plaintext on a socket pair. Both ends are used on the event loop's thread,
/// so nothing polls them: every event that can give the library work is followed by `pump`. All
/// state is confined to that thread.
final class HTTPSession: ConnectionHandler, @unchecked Sendable {
  private enum State {
    case idle
    case receivingHeaders
    /// The headers were accepted. The library calls back again at the end of the request.
    case accepted
    /// The library's connection is suspended until the handler returns.
    case handling(Daemon.Request, Task<Void, Never>)
    /// The library's connection was resumed, and its next callback takes the response.
    case handled(HTTPResponse)
    case responding
    /// The library's part has ended. The client's connection may still be sending its last bytes.
    case detached
  }

  private let connection: Connection
  private let daemon: Daemon
  private let router: Router
  private let limits: HTTPLimits
  private var socket: PlaintextSocket?
  private var state = State.idle
  /// Received bytes that the library does not have yet. Reading pauses while there are any.
  private var input = Bytes()
  private var deadline: LoopTimer?
  private var nextTurn: LoopTimer?
  /// When the connection was accepted, or when a request last began or ended.
  private(set) var lastUsed = SystemClock.instant()
  private(set) var isClosed = false

  /// Returns `nil` if the process is out of memory or file descriptors.
  init?(_ connection: Connection, daemon: Daemon, router: Router, limits: HTTPLimits) {
    self.connection = connection
    self.daemon = daemon
    self.router = router
    self.limits = limits
    socket = daemon.attach(self)
    guard socket != nil else { return nil }
    deadline = LoopTimer(loop: connection.loop) { [weak self] in self?.close() }
    nextTurn = LoopTimer(loop: connection.loop) { [weak self] in self?.pump() }
    restartDeadline(limits.idleTimeout)
  }

  /// Closes the connection at once, releases its descriptors and cancels its handler.
  func close() {
    isClosed = true
    detach()
    connection.close()
  }

  // MARK: Events of the client's connection

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    input = input.isEmpty ? bytes : Bytes(input.array + bytes.array)
    pump()
  }

  func connectionDidDrain(_ connection: Connection) {
    // This may be called from a write inside `pump`.
    nextTurn?.start(after: .zero)
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) { close() }

  // MARK: Callbacks of the library

  /// Called after a request's headers, at its end, and after it was resumed. Returns false to make
  /// the library close the connection.
  func advance(_ request: Daemon.Request) -> Bool {
    switch state {
    case .idle, .receivingHeaders:
      beginRequest()
      // After a response at this point, the library reads no body and closes the connection.
      if let rejection = router.rejection(of: request, isEncrypted: connection.isEncrypted) {
        return respond(rejection, to: request)
      }
      state = .accepted
    case .accepted:
      let properties = HTTPRequest(
        headers: request.authorization.map { [("authorization", $0)] } ?? [],
        isEncrypted: connection.isEncrypted,
        isLoopback: connection.isLoopback, remote: connection.remoteAddress ?? "")
      request.suspend()
      let task = Task.detached { [router, path = request.path, loop = connection.loop] in
        let response = await router.response(to: properties, path: path)
        // The post fails only if the server has stopped.
        _ = loop.post { self.handlerReturned(response) }
      }
      state = .handling(request, task)
    case .handled(let response): return respond(response, to: request)
    case .handling, .responding, .detached: return false
    }
    return true
  }

  func requestEnded() {
    state = .idle
    restartDeadline(limits.idleTimeout)
  }

  private func respond(_ response: HTTPResponse, to request: Daemon.Request) -> Bool {
    state = .responding
    return request.respond(response)
  }

  // MARK: Relaying

  private func beginRequest() {
    guard case .idle = state else { return }
    state = .receivingHeaders
    restartDeadline(limits.requestTimeout)
  }

  private func restartDeadline(_ timeout: TimeAmount) {
    lastUsed = SystemClock.instant()
    deadline?.start(after: timeout)
  }

  private func handlerReturned(_ response: HTTPResponse) {
    guard case .handling(let request, _) = state else { return }
    state = .handled(response)
    request.resume()
    pump()
  }

  /// Runs the library and moves bytes in both directions until nothing more can be done.
  private func pump() {
    defer { input.isEmpty ? connection.resumeReading() : connection.pauseReading() }
    for _ in 0..<HTTPLimits.stepsPerTurn {
      guard let socket else { return }
      let hasWork = daemon.run()
      guard let output = connection.isCongested ? Bytes() : socket.read() else {
        detach()
        return connection.closeAfterFlush(within: limits.requestTimeout)
      }
      if !output.isEmpty {
        connection.write(output)
      } else if !hasWork, !passInput(to: socket) {
        return
      }
    }
    // A timer without a delay would run before the event loop polls the other sockets.
    nextTurn?.start(after: .milliseconds(1))
  }

  /// Passes on the next part of the input if the library is waiting for a request. Returns whether
  /// it passed any bytes.
  private func passInput(to socket: PlaintextSocket) -> Bool {
    guard !input.isEmpty else { return false }
    beginRequest()
    guard case .receivingHeaders = state else { return false }
    let count = socket.write(input[0..<min(input.count, HTTPLimits.inputStepBytes)])
    input = count == input.count ? Bytes() : input[count..<input.count]
    return count > 0
  }

  private func detach() {
    guard socket != nil else { return }
    daemon.detach(self)
    if case .handling(let request, let task) = state {
      task.cancel()
      request.resume()
    }
    state = .detached
    input = Bytes()
    deadline.take()?.close()
    nextTurn.take()?.close()
    // Shut the socket down explicitly, because `pump` may still hold a reference to it.
    socket.take()?.shutDown()
    // The library finds its socket closed and releases the connection.
    daemon.run()
  }
}
