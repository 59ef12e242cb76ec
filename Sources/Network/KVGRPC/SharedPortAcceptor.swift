internal import KVBase
internal import KVHTTP
internal import KVLoop
internal import KVTLS

/// Accepts the connections of a port, and passes each to gRPC or HTTP/1.1 according to its first
/// bytes. It is confined to the thread of one of the port's loops.
final class SharedPortAcceptor: ListenerHandler, ConnectionHandler, @unchecked Sendable {
  /// The start of the HTTP/2 preface, whose method is reserved for this purpose.
  private static let preface: Bytes = "PRI "

  private let port: GRPCPort
  private let seat: PortLoops.Seat
  private let http: HTTPAcceptor
  private let buffers: PortBuffers
  private let borrow: GRPCServer.Loan
  private var listener: Listener?
  private var undecided: [UInt64: (connection: Connection, input: Bytes, since: Instant)] = [:]
  private var sessions: [UInt64: GRPCConnection] = [:]

  init(
    _ port: GRPCPort, _ seat: PortLoops.Seat, httpService: any HTTPService, budget: RequestBudget,
    makeLoan: () -> GRPCServer.Loan
  ) throws {
    let limits = GRPCLimits.http.share(for: seat, borrow: makeLoan())
    borrow = makeLoan()
    self.port = port
    self.seat = seat
    buffers = PortBuffers(budget, seat: seat)
    http = try HTTPAcceptor(
      httpService, loop: port.executor.loop, requiresTLS: port.requiresTLS, limits: limits,
      buffers: buffers)
  }

  func listen(on address: HostPort, tls: TLSContext?) throws(LoopError) -> UInt16 {
    let loop = port.executor.loop
    // gRPC clients offer only h2, so a client that offers both is an HTTP client.
    let listener = try Listener(
      loop: loop, on: address, connectionLimit: reserved, tls: tls,
      protocols: ["http/1.1", "h2"], seat: seat, handler: self)
    self.listener = listener
    let timer = LoopTimer(loop: loop) { [weak self] in
      self?.closeUndecided(olderThan: GRPCLimits.receiveTimeout)
    }
    timer.start(after: .seconds(1), every: .seconds(1))
    return listener.port
  }

  private var reserved: Int { seat.share(of: GRPCLimits.reservedConnections) }

  var isServing: Bool { http.isServing || sessions.values.contains { $0.isServing } }

  func beginShutdown() {
    listener.take()?.close()
    closeUndecided(olderThan: .zero)
    for session in sessions.values { session.beginShutdown() }
  }

  private func closeUndecided(olderThan age: TimeAmount) {
    let now = SystemClock.instant()
    for entry in undecided.values where entry.since + age <= now { entry.connection.close() }
  }

  /// Borrows exactly the descriptors for the current connections and `extra` more.
  @discardableResult private func reserve(extra: Int = 0) -> Bool {
    let count = undecided.count + sessions.count + extra
    return count <= seat.share(of: GRPCLimits.connections) && borrow(max(0, count - reserved))
  }

  private func forget(_ id: UInt64) {
    undecided[id] = nil
    sessions[id] = nil
    reserve()
  }

  // MARK: Events of the listener

  func listener(_ listener: Listener, didAccept connection: Connection) {
    undecided[connection.id] = (connection, Bytes(), SystemClock.instant())
    connection.handler = self
  }

  func listenerMakeRoom(_ listener: Listener) -> Bool {
    if reserve(extra: 1) { return true }
    var idle = undecided.values.map { ($0.connection, $0.since) }
    idle += sessions.values.filter { !$0.isServing }.map { ($0.connection, $0.lastHeard) }
    guard let (oldest, _) = idle.min(by: { $0.1 < $1.1 }) else { return false }
    undecided[oldest.id] = nil
    sessions[oldest.id] = nil
    oldest.close()
    return true
  }

  /// The client sees its connection close, and tries another node.
  func listener(_ listener: Listener, didRefuse error: LoopError) {}

  // MARK: Events of undecided connections

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    let id = connection.id
    let input = Bytes((undecided[id]?.input.array ?? []) + bytes.array)
    undecided[id]?.input = input
    guard input.count >= Self.preface.count else { return }
    undecided[id] = nil
    connection.handler = nil
    if input.hasPrefix(Self.preface) {
      sessions[id] = GRPCConnection(connection, port: port) { [weak self] in self?.forget(id) }
      connection.handler = sessions[id]
      connection.share = PortBuffers.Share(of: buffers) { [unowned connection] in connection.close()
      }
    } else {
      http.adopt(connection)
    }
    reserve()
    guard let handler = connection.handler else { return connection.close() }
    handler.connection(connection, didRead: input)
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) { forget(connection.id) }
}
