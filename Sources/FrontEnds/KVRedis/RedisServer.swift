internal import KVBase
package import KVFrontEnd
package import KVLoop
internal import KVRESP
internal import KVRedisStore
package import KVTLS
internal import Synchronization

/// Serves the Redis protocol. It has event loops and threads of its own. A connection, its store
/// and the store's clients all run on one of them.
package final class RedisServer: Sendable {
  package let loops: PortLoops
  private let tables: [SessionTable]
  /// The address that the server listens on, with the chosen port if port 0 was requested.
  package let address: HostPort

  /// Listens on the numeric `address` and serves `keyspace` as database 0. Blocks until the server
  /// is listening. It then runs until `stop`, even if this object is released.
  ///
  /// With `tls`, the port also accepts TLS. With `requiresTLS`, a plaintext client gets an error.
  /// With `redelivers`, the element of a blocking pop returns if its delivery is not confirmed.
  package init(
    on address: HostPort, frontEnd: FrontEnd, keyspace: String, tls: TLSContext? = nil,
    requiresTLS: Bool = false, redelivers: Bool = false, limits: RedisLimits = RedisLimits(),
    loops count: Int = 1
  ) throws {
    loops = try PortLoops(count: count)
    let directory = PortDirectory(loops, limits: limits)
    let shared = RedisStore.Shared()
    let tables = loops.seats.map { seat in
      let store = RedisStore(
        frontEnd: frontEnd, keyspace: keyspace, loop: seat.loop, shared: shared)
      return SessionTable(
        seat, directory, frontEnd: frontEnd, store: store, requiresTLS: requiresTLS,
        redelivers: redelivers, limits: limits)
    }
    self.tables = tables
    let port = try loops.start(name: "kv-redis") {
      try tables[$0.index].listen(on: address, tls: tls)
    }
    self.address = HostPort(host: address.host, port: port)
  }

  /// Whether a command has yet to get its reply.
  package func isServing() async -> Bool {
    await loops.contains { [tables] in
      tables[$0].sessions.contains { $0.hasPendingReply } || !tables[$0].deliveries.isIdle
    }
  }

  /// For tests: closes all connections without waiting for their commands, and joins the threads.
  /// A node serves until its process exits.
  package func stop() {
    for (loop, table) in zip(loops.all, tables) { _ = loop.post { table.subscriptions.endFeeds() } }
    loops.stop()
  }
}

/// Accepts one loop's connections and enforces their limits. After its creation, it is confined to
/// that loop's thread.
final class SessionTable: ListenerHandler, @unchecked Sendable {
  let frontEnd: FrontEnd
  let store: RedisStore
  let requiresTLS: Bool
  let limits: RedisLimits
  let directory: PortDirectory
  private let seat: PortLoops.Seat
  private var listener: Listener?
  /// The open connections, oldest first.
  private(set) var sessions: [RedisSession] = []
  let buffers: PortBuffers
  let redelivers: Bool
  let blocked: BlockedClients
  let deliveries: Deliveries
  let subscriptions: Subscriptions

  init(
    _ seat: PortLoops.Seat, _ directory: PortDirectory, frontEnd: FrontEnd, store: RedisStore,
    requiresTLS: Bool, redelivers: Bool, limits: RedisLimits
  ) {
    self.seat = seat
    self.directory = directory
    self.redelivers = redelivers
    blocked = BlockedClients(frontEnd: frontEnd, store: store)
    deliveries = Deliveries(store: store)
    self.frontEnd = frontEnd
    self.store = store
    buffers = PortBuffers(frontEnd.budget, seat: seat)
    subscriptions = Subscriptions(
      frontEnd: frontEnd, store: store, buffers: buffers, counts: directory.subscriptions)
    self.requiresTLS = requiresTLS
    self.limits = limits
  }

  var executor: LoopTaskExecutor { store.executor }
  var port: UInt16 { directory.port.load(ordering: .relaxed) }
  private var connectionLimit: Int { seat.share(of: limits.connections) }

  func listen(on address: HostPort, tls: TLSContext?) throws(LoopError) -> UInt16 {
    listener = try Listener(
      loop: seat.loop, on: address,
      connectionLimit: connectionLimit + seat.share(of: RedisLimits.refusedConnections), tls: tls,
      asksForCertificate: false, seat: seat, handler: self)
    directory.port.store(listener?.port ?? 0, ordering: .relaxed)
    return port
  }

  func countCommand() { directory.commands[seat.index].value.add(1, ordering: .relaxed) }

  func listener(_ listener: Listener, didAccept connection: Connection) {
    let session = RedisSession(connection, table: self)
    connection.handler = session
    guard sessions.count < connectionLimit || evictUnauthenticated() else {
      directory.countRejection()
      return session.close(after: .error("ERR max number of clients reached"))
    }
    directory.add(session.client.listing)
    sessions.append(session)
  }

  /// The node's own listener reports a lack of memory or file descriptors.
  func listener(_ listener: Listener, didRefuse error: LoopError) {}

  private func evictUnauthenticated() -> Bool {
    guard !frontEnd.isAuthenticationOff else { return false }
    let latest = SystemClock.instant().earlier(by: limits.authenticationGrace)
    let oldest = sessions.first { $0.client.user == nil && $0.client.listing.connected <= latest }
    oldest?.abort()
    return oldest != nil
  }

  func remove(_ session: RedisSession) {
    sessions.removeAll { $0 === session }
    directory.remove(session.client.id)
  }
}
