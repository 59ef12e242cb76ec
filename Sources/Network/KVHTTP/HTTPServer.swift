package import KVLoop
package import KVTLS

/// An HTTP/1.1 server. It has event loops and threads of its own, so it
/// neither delays the node's event loop nor depends on it.
package final class HTTPServer: Sendable {
  package struct StartError: Error, CustomStringConvertible {
    package let description: String
  }

  package let loops: PortLoops
  private let acceptors: [HTTPAcceptor]
  /// The address that the server listens on, with the chosen port if port 0 was requested.
  package let address: HostPort

  /// Listens on the numeric `address`. It serves GET and HEAD for `routes`, whose keys are exact
  /// paths, and passes other paths to `service`. Blocks until the server is listening. It then runs
  /// until `stop`, even if this object is released.
  ///
  /// With `tls`, the port also accepts HTTPS. It asks for no client certificate, because a browser
  /// would prompt for one. With `requiresTLS`, a plaintext request gets status 400.
  ///
  /// Each of the `loops` gets a loan from `makeLoan`, which replaces `limits.borrow`.
  package init(
    on address: HostPort, routes: [String: HTTPHandler], service: (any HTTPService)? = nil,
    tls: TLSContext? = nil, requiresTLS: Bool = false, limits: HTTPLimits = HTTPLimits(),
    budget: RequestBudget = RequestBudget(), loops count: Int = 1,
    makeLoan: (() -> @Sendable (Int) -> Bool)? = nil
  ) throws {
    loops = try PortLoops(count: count)
    let acceptors = try loops.seats.map { seat in
      let limits = limits.share(for: seat, borrow: makeLoan?() ?? limits.borrow)
      let router = Router(
        routes, service: service.map { ServiceRunner($0, loop: seat.loop, limits: limits) },
        limit: limits.handlersPerRoute, requiresTLS: requiresTLS)
      return try HTTPAcceptor(router, limits, PortBuffers(budget, seat: seat))
    }
    self.acceptors = acceptors
    do {
      let port = try loops.start(name: "kv-http") {
        try acceptors[$0.index].listen(on: address, tls: tls, seat: $0)
      }
      self.address = HostPort(host: address.host, port: port)
    } catch {
      for acceptor in acceptors { acceptor.stopDaemon() }
      throw error
    }
  }

  /// Whether a handler of the service is running, or a response has yet to be sent.
  package func isServing() async -> Bool {
    await loops.contains { [acceptors] in acceptors[$0].isServing }
  }

  /// Closes all connections, cancels their handlers without waiting for them, and joins the
  /// threads. Call it at most once. For tests: a node serves until its process exits.
  package func stop() {
    for (loop, acceptor) in zip(loops.all, acceptors) { _ = loop.post { acceptor.stop() } }
    loops.stop()
  }
}
