internal import KVBase
package import KVFrontEnd
package import KVLoop
internal import KVRESP
internal import KVRedisStore
package import KVTLS

/// Serves the Redis protocol. It has an event loop and a thread of its own, on which its
/// connections, its store and the store's clients all run.
package final class RedisServer: Sendable {
  package let loop: EventLoop
  private let thread: NamedThread
  private let table: SessionTable
  /// The address that the server listens on, with the chosen port if port 0 was requested.
  package let address: HostPort

  /// Listens on the numeric `address` and serves `keyspace` as database 0. Blocks until the server
  /// is listening. It then runs until `stop`, even if this object is released.
  ///
  /// With `tls`, the port also accepts TLS. With `requiresTLS`, a plaintext client gets an error.
  /// With `redelivers`, the element of a blocking pop returns if its delivery is not confirmed.
  package init(
    on address: HostPort, frontEnd: FrontEnd, keyspace: String, tls: TLSContext? = nil,
    requiresTLS: Bool = false, redelivers: Bool = false, limits: RedisLimits = RedisLimits()
  ) throws {
    let loop = try EventLoop()
    let sessions = SessionTable(
      frontEnd: frontEnd, store: RedisStore(frontEnd: frontEnd, keyspace: keyspace, loop: loop),
      requiresTLS: requiresTLS, redelivers: redelivers, limits: limits)
    let (thread, port) = loop.start(name: "kv-redis") {
      try sessions.listen(on: address, tls: tls, loop: loop)
    }
    self.thread = thread
    self.loop = loop
    table = sessions
    self.address = HostPort(host: address.host, port: (try? port.get()) ?? 0)
    if case .failure(let error) = port {
      stop()
      throw error
    }
  }

  /// Whether a command has yet to get its reply.
  package func isServing() async -> Bool {
    await loop.result { [table] in
      table.sessions.contains { $0.hasPendingReply } || !table.deliveries.isIdle
    } ?? true
  }

  /// Closes all connections without waiting for their commands, and joins the thread. Call it at
  /// most once.
  package func stop() {
    loop.stop()
    thread.join()
  }
}

/// Accepts connections and enforces the limits that they share. After its creation, it is confined
/// to the event loop's thread.
final class SessionTable: ListenerHandler, @unchecked Sendable {
  let frontEnd: FrontEnd
  let store: RedisStore
  /// Keeps the calls of the client on the event loop.
  let executor: LoopTaskExecutor
  let requiresTLS: Bool
  let limits: RedisLimits
  let started = SystemClock.instant()
  private var listener: Listener?
  private(set) var port: UInt16 = 0
  /// The open connections, oldest first.
  private(set) var sessions: [RedisSession] = []
  let buffers: PortBuffers
  let redelivers: Bool
  let blocked: BlockedClients
  let deliveries: Deliveries
  let subscriptions: Subscriptions
  var statistics = PortStatistics()

  init(
    frontEnd: FrontEnd, store: RedisStore, requiresTLS: Bool, redelivers: Bool, limits: RedisLimits
  ) {
    self.redelivers = redelivers
    blocked = BlockedClients(frontEnd: frontEnd, store: store)
    deliveries = Deliveries(store: store)
    subscriptions = Subscriptions(frontEnd: frontEnd, store: store)
    self.frontEnd = frontEnd
    self.store = store
    buffers = PortBuffers(frontEnd.budget)
    executor = LoopTaskExecutor(loop: store.loop)
    self.requiresTLS = requiresTLS
    self.limits = limits
  }

  func listen(on address: HostPort, tls: TLSContext?, loop: EventLoop) throws(LoopError) -> UInt16 {
    listener = try Listener(
      loop: loop, on: address, connectionLimit: limits.connections + RedisLimits.refusedConnections,
      tls: tls, asksForCertificate: false, handler: self)
    port = listener?.port ?? 0
    return port
  }

  func listener(_ listener: Listener, didAccept connection: Connection) {
    let session = RedisSession(connection, table: self)
    connection.handler = session
    guard sessions.count < limits.connections || evictUnauthenticated() else {
      statistics.rejectedConnections += 1
      return session.close(after: .error("ERR max number of clients reached"))
    }
    statistics.connections += 1
    sessions.append(session)
  }

  /// The node's own listener reports a lack of memory or file descriptors.
  func listener(_ listener: Listener, didRefuse error: LoopError) {}

  private func evictUnauthenticated() -> Bool {
    guard !frontEnd.isAuthenticationOff else { return false }
    let latest = SystemClock.instant().earlier(by: limits.authenticationGrace)
    let oldest = sessions.first { $0.client.user == nil && $0.client.connected <= latest }
    oldest?.abort()
    return oldest != nil
  }

  func remove(_ session: RedisSession) { sessions.removeAll { $0 === session } }
}
