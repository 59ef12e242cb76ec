internal import KVBase
package import KVHTTP
package import KVLoop
package import KVTLS

/// Serves gRPC and HTTP/1.1 on one port, with an event loop and a thread of its own, until the
/// process exits.
package final class GRPCServer: Sendable {
  /// See `HTTPLimits.borrow`.
  package typealias Loan = @Sendable (_ total: Int) -> Bool

  /// The address that the server listens on, with the chosen port if port 0 was requested.
  package let address: HostPort
  package let usage: GRPCUsage
  package let loop: EventLoop
  private let acceptor: SharedPortAcceptor?

  /// Blocks until the server listens on the numeric `address`.
  ///
  /// With `tls`, the port also accepts TLS, and verifies the certificate of a client that has one.
  package init(
    on address: HostPort, tls: TLSContext?, requiresTLS: Bool, budget: RequestBudget,
    makeLoan: @escaping @Sendable () -> Loan,
    service: any GRPCService & HTTPService
  ) throws {
    let (loop, usage) = (try EventLoop(), service.usage)
    let created = Locked<SharedPortAcceptor?>(nil)
    let (thread, bound) = loop.start(name: "kv-grpc") {
      let port = GRPCPort(
        service: service, executor: LoopTaskExecutor(loop: loop), usage: usage,
        requiresTLS: requiresTLS)
      let acceptor = try SharedPortAcceptor(
        port, httpService: service, budget: budget, makeLoan: makeLoan)
      created.withLock { $0 = acceptor }
      return try acceptor.listen(on: address, tls: tls)
    }
    if case .failure = bound {
      loop.stop()
      thread.join()
    }
    self.address = HostPort(host: address.host, port: try bound.get())
    (self.loop, self.usage, acceptor) = (loop, usage, created.withLock { $0 })
  }

  /// Closes the listener, sends GOAWAY, and ends the streaming calls with UNAVAILABLE.
  package func beginShutdown() { _ = loop.post { self.acceptor?.beginShutdown() } }

  /// Whether a call or a request is in progress, or a response has yet to be sent.
  package func isServing() async -> Bool {
    await loop.result { self.acceptor?.isServing == true } ?? true
  }
}
