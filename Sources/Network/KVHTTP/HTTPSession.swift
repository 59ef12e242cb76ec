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
    /// The head was accepted. The library calls back with each part of the body, and at its end.
    case accepted(Router.Plan)
    /// The library's connection is suspended until the handler returns.
    case handling(Daemon.Request)
    /// The library's connection was resumed, and its next callback takes the response.
    case handled(HTTPResponse)
    case responding
    /// The library's part has ended, and the stream writes to the client's connection.
    case streaming(ResponseStream)
    /// The library's part has ended. The client's connection may still be sending its last bytes.
    case detached
  }

  /// The properties of the current request.
  private struct Exchange {
    var target = ""
    var method = ""
    var acceptsChunks = true
    var body: [UInt8] = []
    /// The bytes of this request's bodies that count against `HTTPLimits.bufferedBytes`.
    var bufferedBytes = 0
  }

  private let connection: Connection
  private let remote: String
  private let daemon: Daemon
  private let router: Router
  private let limits: HTTPLimits
  private var socket: PlaintextSocket?
  private var state = State.idle
  private var exchange = Exchange()
  private var handler: Task<Void, Never>?
  /// A response in the middle of a body, which the library cannot send.
  private var lastResponse: HTTPResponse?
  /// Whether the library may have work that needs no further input.
  private var needsRun = false
  /// Whether the socket may hold output from before the current request's handler started.
  private var hasUnreadOutput = false
  /// Received bytes that the library does not have yet.
  /// Reading continues while they are few, because only a read notices a disconnect.
  private var input = Bytes()
  private var framer = RequestFramer()
  /// The number of bytes at the start of `input` that the framer has passed.
  private var checkedBytes = 0
  private var deadline: LoopTimer?
  private var nextTurn: LoopTimer?
  /// When the connection was accepted, or when a request last began or ended.
  private(set) var lastUsed = SystemClock.instant()
  private(set) var isClosed = false
  /// Whether a handler of the service is running, or the library has yet to take its response.
  private(set) var isWithService = false
  /// Called once, when the session closes or becomes a stream.
  var onLastRequest: ((HTTPSession) -> Void)?

  /// Returns `nil` if the process is out of memory or file descriptors.
  init?(_ connection: Connection, daemon: Daemon, router: Router, limits: HTTPLimits) {
    self.connection = connection
    remote = connection.remoteAddress ?? ""
    self.daemon = daemon
    self.router = router
    self.limits = limits
    socket = daemon.attach(self)
    guard socket != nil else { return nil }
    deadline = LoopTimer(loop: connection.loop) { [weak self] in self?.close() }
    nextTurn = LoopTimer(loop: connection.loop) { [weak self] in self?.wake() }
    restartDeadline(idleTimeout)
  }

  private var idleTimeout: TimeAmount { router.service?.idleTimeout ?? limits.idleTimeout }

  var hasUnsentResponse: Bool {
    switch state {
    case .handled, .responding: true
    case .streaming(let stream) where !stream.isFinished: !isClosed
    default: !isClosed && connection.pendingBytes > 0
    }
  }

  /// Closes the connection at once, releases its descriptors and cancels its handler.
  func close() {
    isClosed = true
    onLastRequest.take()?(self)
    handler.take()?.cancel()
    if case .streaming(let stream) = state { stream.connectionClosed() }
    router.service?.streams[ObjectIdentifier(self)] = nil
    detach()
    router.service?.returnUnusedDescriptors()
    connection.share?.end()
    connection.close()
  }

  // MARK: Events of the client's connection

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    guard socket != nil else { return }
    input = input.isEmpty ? bytes : Bytes(input.array + bytes.array)
    pump()
  }

  func connectionDidDrain(_ connection: Connection) {
    if case .streaming(let stream) = state { return stream.connectionDrained() }
    // This may be called from a write inside `pump`.
    nextTurn?.start(after: .zero)
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) { close() }

  // MARK: Callbacks of the library

  /// Called after the request line.
  func requestBegan(target: String) {
    beginRequest()
    exchange.target = target
  }

  /// Called after a request's headers, at its end, and after it was resumed. Returns false to make
  /// the library close the connection.
  func advance(
    _ request: Daemon.Request, method: @autoclosure () -> String, version: @autoclosure () -> String
  ) -> Bool {
    switch state {
    case .receivingHeaders:
      exchange.method = method()
      exchange.acceptsChunks = version() != "HTTP/1.0"
      state = .accepted(router.plan(for: head(of: request)))
      if case .accepted(.reject(let response)) = state { return respond(response, to: request) }
    case .accepted(.reject(let response)), .accepted(.respond(let response)),
      .handled(let response):
      return respond(response, to: request)
    case .accepted(.route(let head)):
      suspend(request)
      handler = Task.detached { [router, loop = connection.loop] in
        let response = await router.response(to: head)
        // The post fails only if the server has stopped.
        _ = loop.post { self.handlerReturned(response) }
      }
    case .accepted(.service(let call)):
      if let refusal = call.refusal(ofBodyBytes: exchange.body.count) {
        return respond(refusal, to: request)
      }
      suspend(request)
      isWithService = true
      if limits.allowsEndlessWaits { deadline?.stop() }
      handler = call.runner.start(call, body: exchange.body) {
        self.serviceReturned($0, call.runner)
      }
      exchange.body = []
    case .idle, .handling, .responding, .streaming, .detached: return false
    }
    return true
  }

  /// Returns false to make the library close the connection.
  func receive(bodyPart part: [UInt8]) -> Bool {
    guard case .accepted(.service(let call)) = state else { return false }
    lastResponse = call.refusal(ofBodyBytes: exchange.body.count + part.count)
    guard lastResponse == nil else { return false }
    if exchange.body.isEmpty { exchange.body = part } else { exchange.body += part }
    countBuffered(part.count)
    return true
  }

  func requestEnded() {
    state = .idle
    hasUnreadOutput = true
    resetExchange()
    restartDeadline(idleTimeout)
  }

  private func head(of request: Daemon.Request) -> HTTPRequest {
    let target = exchange.target
    let mark = target.utf8.firstIndex(of: UInt8(ascii: "?"))
    return HTTPRequest(
      method: exchange.method, path: mark.map { String(target[..<$0]) } ?? target,
      query: mark.map { String(target[target.utf8.index(after: $0)...]) } ?? "",
      headers: request.headers(), isEncrypted: connection.isEncrypted,
      isLoopback: connection.isLoopback, remote: remote, peerIdentity: connection.peerIdentity)
  }

  private func suspend(_ request: Daemon.Request) {
    request.suspend()
    state = .handling(request)
  }

  private func respond(_ response: HTTPResponse, to request: Daemon.Request) -> Bool {
    state = .responding
    if isWithService { lastUsed = SystemClock.instant() }
    isWithService = false
    return request.respond(response)
  }

  // MARK: Results of handlers

  private func handlerReturned(_ response: HTTPResponse) {
    guard case .handling(let request) = state else { return }
    handler = nil
    if limits.allowsEndlessWaits { deadline?.start(after: limits.requestTimeout) }
    state = .handled(response)
    request.resume()
    // After a resumption, the library's next run visits all suspended connections. The handlers
    // that return together therefore share that run.
    _ = connection.loop.post { self.wake() }
  }

  private func serviceReturned(_ response: HTTPResponse, _ runner: ServiceRunner) {
    connection.loop.checkIsolated()
    guard case .handling = state else { return }
    if let refusal = runner.replacement(for: response, method: exchange.method) {
      return handlerReturned(refusal)
    }
    guard let produce = response.stream else {
      countBuffered(response.body.count)
      return handlerReturned(response)
    }
    relayEarlierResponse()
    let hasBody = exchange.method != "HEAD"
    let isChunked = exchange.acceptsChunks && hasBody
    detach()
    guard !isClosed else { return }
    let stream = ResponseStream(response, on: connection, isChunked: isChunked, limits: limits)
    state = .streaming(stream)
    onLastRequest.take()?(self)
    connection.resumeReading()
    runner.streams[ObjectIdentifier(self)] = self
    handler = runner.stream {
      if hasBody { await produce(stream) }
      stream.finish()
    }
  }

  private func countBuffered(_ bytes: Int) {
    exchange.bufferedBytes += bytes
    router.service?.bufferedBytes += bytes
    connection.share?.heldBytes = exchange.bufferedBytes
  }

  private func resetExchange() {
    countBuffered(-exchange.bufferedBytes)
    exchange = Exchange()
  }

  // MARK: Relaying

  private func beginRequest() {
    guard case .idle = state else { return }
    state = .receivingHeaders
    framer.reset()
    restartDeadline(limits.requestTimeout)
  }

  private func restartDeadline(_ timeout: TimeAmount) {
    lastUsed = SystemClock.instant()
    deadline?.start(after: timeout)
  }

  private func wake() {
    needsRun = true
    pump()
  }

  /// Runs the library and moves bytes in both directions until nothing more can be done.
  private func pump() {
    defer {
      let hasRoom = input.count < HTTPLimits.inputStepBytes
      hasRoom ? connection.resumeReading() : connection.pauseReading()
    }
    for _ in 0..<HTTPLimits.stepsPerTurn {
      guard let socket else { return }
      do throws(RequestFramer.Malformed) {
        if !needsRun, try !passInput(to: socket) { return refuseHeadIfStuck() }
      } catch {
        return refuseHead(status: 400, error.message)
      }
      needsRun = daemon.run()
      if case .handling = state, !hasUnreadOutput { continue }
      guard relayOutput(from: socket) else { return libraryClosed() }
    }
    // A timer without a delay would run before the event loop polls the other sockets.
    nextTurn?.start(after: .milliseconds(1))
  }

  /// Passes on the next part of the input if the library is waiting for it. Returns whether it
  /// passed any bytes.
  private func passInput(to socket: PlaintextSocket) throws(RequestFramer.Malformed) -> Bool {
    guard !input.isEmpty else { return false }
    beginRequest()
    var step = HTTPLimits.inputStepBytes
    switch state {
    case .receivingHeaders: break
    case .accepted(.service): step = max(step, min(framer.bodyBytesAhead, HTTPLimits.bodyStepBytes))
    default: return false
    }
    if checkedBytes == 0 { checkedBytes = try framer.scan(input[0..<min(input.count, step)]) }
    guard checkedBytes > 0 else { return false }
    let count = socket.write(input[0..<checkedBytes])
    checkedBytes -= count
    input = count == input.count ? Bytes() : input[count..<input.count]
    return count > 0
  }

  /// Returns false if the library has closed its end.
  private func relayOutput(from socket: PlaintextSocket) -> Bool {
    hasUnreadOutput = true
    while !connection.isCongested {
      guard let output = socket.read() else { return false }
      if output.isEmpty {
        hasUnreadOutput = false
        break
      }
      connection.write(output)
      // Unless the response is complete, the library may be waiting for room in the socket.
      if case .idle = state { continue }
      needsRun = true
    }
    return true
  }

  /// The socket may still hold the end of the previous response.
  private func relayEarlierResponse() {
    while let output = socket?.read(), !output.isEmpty { connection.write(output) }
  }

  /// If a query exhausts its memory, libmicrohttpd 0.9 neither responds nor calls back.
  private func refuseHeadIfStuck() {
    guard case .receivingHeaders = state, framer.isPastHead, checkedBytes == 0, !hasUnreadOutput
    else { return }
    refuseHead(status: 431, "request head too large: send fewer parameters or headers")
  }

  private func refuseHead(status: UInt32, _ message: String) {
    relayEarlierResponse()
    lastResponse =
      router.service?.service.refusal(status: status, message: message)
      ?? HTTPResponse(status: status, text: message)
    libraryClosed()
  }

  private func libraryClosed() {
    detach()
    if let response = lastResponse.take() {
      let head = response.closingHead(framing: ("Content-Length", "\(response.body.count)"))
      connection.write(Bytes(head + response.body))
    }
    connection.closeAfterFlush(within: limits.requestTimeout)
  }

  private func detach() {
    guard socket != nil else { return }
    isWithService = false
    daemon.detach(self)
    if case .handling(let request) = state { request.resume() }
    resetExchange()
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
