package import KVLoop
package import KVTLS

/// An HTTP/1.1 server. It has an event loop and a thread of its own, so it
/// neither delays the node's event loop nor depends on it.
package final class HTTPServer: Sendable {
  package struct StartError: Error, CustomStringConvertible {
    package let description: String
  }

  package let loop: EventLoop
  private let thread: NamedThread
  private let acceptor: HTTPAcceptor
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
    let acceptor = try HTTPAcceptor(router, limits, PortBuffers(budget))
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
    await loop.result { [acceptor] in acceptor.isServing } ?? true
  }

  /// Closes all connections, cancels their handlers without waiting for them, and joins the thread.
  /// Call it at most once. For tests and a failed start: a node serves until its process exits.
  package func stop() {
    _ = loop.post { [acceptor] in acceptor.stop() }
    loop.stop()
    thread.join()
  }
}
