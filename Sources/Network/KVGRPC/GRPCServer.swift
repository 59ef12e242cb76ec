package import KVHTTP
package import KVLoop
package import KVTLS

/// Serves gRPC and HTTP/1.1 on one port, with event loops and threads of its own, until the
/// process exits.
package final class GRPCServer: Sendable {
  /// See `HTTPLimits.borrow`.
  package typealias Loan = @Sendable (_ total: Int) -> Bool

  /// The address that the server listens on, with the chosen port if port 0 was requested.
  package let address: HostPort
  package let usage: GRPCUsage
  package let loops: PortLoops
  private let acceptors: [SharedPortAcceptor]

  /// Blocks until the server listens on the numeric `address`.
  ///
  /// With `tls`, the port also accepts TLS, and verifies the certificate of a client that has one.
  /// Each of the `services` gets a loop. They must share their `usage`.
  package init(
    on address: HostPort, tls: TLSContext?, requiresTLS: Bool, budget: RequestBudget,
    makeLoan: () -> Loan, services: [any GRPCService & HTTPService]
  ) throws {
    loops = try PortLoops(count: services.count)
    usage = services[0].usage
    let acceptors = try zip(loops.seats, services).map { seat, service in
      let port = GRPCPort(
        service: service, executor: LoopTaskExecutor(loop: seat.loop), usage: service.usage,
        requiresTLS: requiresTLS)
      return try SharedPortAcceptor(
        port, seat, httpService: service, budget: budget, makeLoan: makeLoan)
    }
    self.acceptors = acceptors
    let port = try loops.start(name: "kv-grpc") {
      try acceptors[$0.index].listen(on: address, tls: tls)
    }
    self.address = HostPort(host: address.host, port: port)
  }

  /// Closes the listener, sends GOAWAY, and ends the streaming calls with UNAVAILABLE.
  package func beginShutdown() {
    for (loop, acceptor) in zip(loops.all, acceptors) { _ = loop.post { acceptor.beginShutdown() } }
  }

  /// Whether a call or a request is in progress, or a response has yet to be sent.
  package func isServing() async -> Bool {
    await loops.contains { [acceptors] in acceptors[$0].isServing }
  }
}
