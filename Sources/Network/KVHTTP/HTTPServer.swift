internal import KVBase
package import KVLoop
package import KVTLS

/// An HTTP/1.1 server. It has an event loop and a thread of its own, so it
/// neither delays the node's event loop nor depends on it.
package final class HTTPServer: Sendable {
  package struct StartError: Error, CustomStringConvertible {
    package let description: String
  }

  private let loop: EventLoop
  private let thread: NamedThread
  private let acceptor: Acceptor
  /// The address that the server listens on, with the chosen port if port 0 was requested.
  package let address: HostPort

  /// Listens on the numeric `address`. It serves GET and HEAD for `routes`, whose keys are exact
  /// paths, and passes other paths to `service`. Blocks until the server is listening. It then runs
  /// until `stop`, even if this object is released.
  ///
  /// With `tls`, the port also accepts HTTPS. It asks for no client certificate, because a browser
  /// would prompt for one. With `requiresTLS`, a plaintext request gets status 400.
  package init(
    on address: HostPort, routes: [String: HTTPHandler], service: (any HTTPService)? = nil,
    tls: TLSContext? = nil, requiresTLS: Bool = false, limits: HTTPLimits = HTTPLimits(),
    budget: RequestBudget = RequestBudget()
  ) throws {
    let loop = try EventLoop()
    let router = Router(
      routes, service: service.map { ServiceRunner($0, loop: loop, limits: limits) },
      limit: limits.handlersPerRoute, requiresTLS: requiresTLS)
    let acceptor = try Acceptor(router, limits, budget)
    let (thread, port) = loop.start(name: "kv-http") {
      try acceptor.listen(on: address, tls: tls, loop: loop)
    }
    self.thread = thread
    self.loop = loop
    self.acceptor = acceptor
    self.address = HostPort(host: address.host, port: (try? port.get()) ?? 0)
    if case .failure(let error) = port {
      stop()
      throw error
    }
  }

  /// Whether a handler of the service is running, or a response has yet to be sent.
  package func isServing() async -> Bool {
    await withCheckedContinuation { result in
      let isPosted = loop.post { [acceptor] in result.resume(returning: acceptor.isServing) }
      if !isPosted { result.resume(returning: true) }
    }
  }

  /// Closes all connections, cancels their handlers without waiting for them, and joins the thread.
  /// Call it at most once. For tests and a failed start: a node serves until its process exits.
  package func stop() {
    _ = loop.post { [acceptor] in acceptor.stop() }
    loop.stop()
    thread.join()
  }
}

/// Owns the listener, the library's daemon and the sessions. After its creation, it is confined to
/// the event loop's thread.
private final class Acceptor: ListenerHandler, @unchecked Sendable {
  private let router: Router
  private let limits: HTTPLimits
  private let connectionLimit: Int
  private let daemon: Daemon
  private let buffers: PortBuffers
  private var listener: Listener?
  /// May include closed sessions and streams, until the next connection arrives.
  private var sessions: [HTTPSession] = []
  private var streams: [HTTPSession] { router.service.map { Array($0.streams.values) } ?? [] }

  init(_ router: Router, _ limits: HTTPLimits, _ budget: RequestBudget)
    throws(HTTPServer.StartError)
  {
    guard let daemon = Daemon(connectionBytes: HTTPLimits.headerBytes) else {
      throw .init(description: "can't start libmicrohttpd: out of memory or file descriptors")
    }
    self.router = router
    self.limits = limits
    connectionLimit = limits.connections(hasService: router.service != nil)
    self.daemon = daemon
    buffers = PortBuffers(budget)
  }

  func listen(on address: HostPort, tls: TLSContext?, loop: EventLoop) throws(LoopError) -> UInt16 {
    let listener = try Listener(
      loop: loop, on: address, connectionLimit: connectionLimit, tls: tls,
      asksForCertificate: false, handler: self)
    self.listener = listener
    return listener.port
  }

  var isServing: Bool {
    router.service?.handlers ?? 0 > 0 || (sessions + streams).contains { $0.hasUnsentResponse }
  }

  func stop() {
    listener.take()?.close()
    for session in sessions + streams { session.close() }
    sessions = []
    daemon.stop()
  }

  func listener(_ listener: Listener, didAccept connection: Connection) {
    sessions.removeAll { !$0.takesRequests }
    guard let session = HTTPSession(connection, daemon: daemon, router: router, limits: limits)
    else { return }
    sessions.append(session)
    connection.handler = session
    // The session closes later, because an eviction can happen inside a callback of the library.
    connection.share = PortBuffers.Share(of: buffers) { [weak connection] in connection?.close() }
  }

  func listenerMakeRoom(_ listener: Listener) -> Bool {
    // The listener also counts streams, and a closed connection until the end of the iteration.
    sessions.removeAll { !$0.takesRequests }
    if sessions.count >= router.service?.connectionLimit ?? connectionLimit {
      sessions.lazy.filter { !$0.isWithService }.min { $0.lastUsed < $1.lastUsed }?.close()
    }
    return true
  }

  /// Called only if the process is out of memory or file descriptors, which the node's own listener
  /// reports.
  func listener(_ listener: Listener, didRefuse error: LoopError) {}
}
