import KVBase
import KVLoop
import KVTLS
import Testing

/// One side of a connection, which records its events as raw bytes.
final class Endpoint: ConnectionHandler, Sendable {
  struct Events {
    var connection: Connection?
    var isOpened = false
    var received: [UInt8] = []
    var drains = 0
    var closeReason: CloseReason?
  }

  private let recorded = Locked(Events())
  private let echoes: Bool

  init(echoes: Bool = false) { self.echoes = echoes }

  var events: Events { recorded.withLock { $0 } }

  func attach(_ connection: Connection) {
    connection.handler = self
    recorded.withLock { $0.connection = connection }
  }

  /// Connects, and queues `first` before the connection is open.
  static func connect(
    _ loop: EventLoop, _ target: HostPort, tls: TLSContext?, first: Bytes = "hello",
    timeout: TimeAmount = .seconds(20)
  ) async -> Endpoint {
    let endpoint = Endpoint()
    await loop.on {
      let connection = Connection.connect(
        loop: loop, to: target, timeout: timeout, tls: tls, handler: endpoint)
      endpoint.attach(connection)
      connection.write(first)
    }
    return endpoint
  }

  func connectionDidOpen(_ connection: Connection) { recorded.withLock { $0.isOpened = true } }
  func connectionDidDrain(_ connection: Connection) { recorded.withLock { $0.drains += 1 } }

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    recorded.withLock { $0.received += bytes.array }
    if echoes { connection.write(bytes) }
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) {
    recorded.withLock { $0.closeReason = reason }
  }

  @discardableResult
  func with<R: Sendable>(_ body: @Sendable (Connection) -> R) async throws -> R {
    let connection = try #require(events.connection)
    return await connection.loop.on { body(connection) }
  }

  func receives(_ expected: Bytes) async -> Bool {
    _ = await eventually { events.received.count >= expected.count || events.closeReason != nil }
    return Bytes(events.received) == expected
  }

  func closeReason() async -> CloseReason? {
    _ = await eventually { events.closeReason != nil }
    return events.closeReason
  }

  /// The description of the error with which the connection closes.
  func failure(_ kind: LoopError.Kind = .tls) async throws -> String {
    let reason = await closeReason()
    guard case .failed(let error) = reason, error.kind == kind else {
      throw TestFailure("expected a failure of kind \(kind), got \(String(describing: reason))")
    }
    return error.description
  }

  func isCertificateRejected() async -> Bool {
    guard case .failed(let error) = await closeReason() else { return false }
    return error.isCertificateRejected
  }
}

/// A listener whose connections are `Endpoint`s.
final class TestServer: ListenerHandler, Sendable {
  private let endpoints = Locked<[Endpoint]>([])
  private let port = Locked<UInt16>(0)
  private let echoes: Bool

  init(
    _ loop: EventLoop, tls: TLSContext?, echoes: Bool = true, asksForCertificate: Bool = true,
    handshakes: Int = 1000, timeout: TimeAmount = .seconds(20)
  ) async throws {
    self.echoes = echoes
    try await loop.on {
      let listener = try Listener(
        loop: loop, on: HostPort(host: "127.0.0.1", port: 0), connectionLimit: 1000, tls: tls,
        asksForCertificate: asksForCertificate, handler: self)
      listener.limitHandshakes(to: handshakes, timeout: timeout)
      port.withLock { $0 = listener.port }
    }
  }

  var address: HostPort { HostPort(host: "127.0.0.1", port: port.withLock { $0 }) }

  func accepted(_ index: Int = 0) async throws -> Endpoint {
    try #require(await eventually { endpoints.withLock { $0.count > index } })
    return endpoints.withLock { $0[index] }
  }

  func listener(_ listener: Listener, didRefuse error: LoopError) {}

  func listener(_ listener: Listener, didAccept connection: Connection) {
    let endpoint = Endpoint(echoes: echoes)
    endpoint.attach(connection)
    endpoints.withLock { $0.append(endpoint) }
  }
}

extension TLSSession {
  func takeOutput() -> Bytes {
    var bytes: [UInt8] = []
    _ = unsafe drainOutput(keptCapacity: 0) {
      bytes = unsafe Array($0)
      return 0
    }
    return Bytes(bytes)
  }

  func decrypt(bytes: Bytes) -> (plaintext: Bytes, stream: Stream) {
    unsafe bytes.withUnsafeBytes { unsafe decrypt($0) }
  }

  /// Returns two sessions that have completed a handshake in memory.
  static func pair(
    client: TLSContext, server: TLSContext, host: String = "localhost",
    bytesPerKey: Int = TLSLimits.bytesPerKey
  ) throws -> (client: TLSSession, server: TLSSession) {
    let client = try TLSSession(
      client, as: .client(host: host), bytesPerKey: bytesPerKey)
    let server = try TLSSession(server, as: .server(asksForCertificate: true))
    for _ in 0..<2 {
      _ = try client.handshake(server.takeOutput())
      _ = try server.handshake(client.takeOutput())
    }
    return (client, server)
  }
}

/// Returns the description of the `TLSError` that `body` throws.
func tlsError(_ body: () throws -> Any) -> String {
  do {
    _ = try body()
    return "no error"
  } catch { return (error as? TLSError)?.description ?? "another error: \(error)" }
}
