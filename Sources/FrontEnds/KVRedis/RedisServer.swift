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
  /// Sets the number of borrowed file descriptors, or returns false if too few are available.
  package typealias Loan = @Sendable (_ total: Int) -> Bool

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
    on address: HostPort, frontEnd: FrontEnd, keyspace: String, masterName: String,
    makeLoan: () -> Loan, peers: RedisPeers = RedisPeers(), tls: TLSContext? = nil,
    requiresTLS: Bool = false, redelivers: Bool = false, limits: RedisLimits = RedisLimits(),
    loops count: Int = 1
  ) throws {
    loops = try PortLoops(count: count)
    let directory = PortDirectory(loops, peers: peers, limits: limits)
    let shared = RedisStore.Shared(cursors: peers.cursors)
    let tables = loops.seats.map { seat in
      let store = RedisStore(
        frontEnd: frontEnd, keyspace: keyspace, loop: seat.loop, shared: shared)
      return SessionTable(
        seat, directory, frontEnd: frontEnd, store: store, requiresTLS: requiresTLS,
        redelivers: redelivers, limits: limits, masterName: masterName, borrow: makeLoan())
    }
    self.tables = tables
    directory.clients.tables.withLock { $0 = tables }
    let port = try loops.start(name: "kv-redis") {
      try tables[$0.index].listen(on: address, tls: tls)
    }
    self.address = HostPort(host: address.host, port: port)
  }

  /// All clients try another node after a refused connection, but only some do after `LOADING`.
  package func stopListening() {
    _ = loops.all[0].post { [tables] in tables[0].listener?.close() }
  }

  /// Whether a command has yet to get its reply.
  package func isServing() async -> Bool {
    await loops.contains { [tables] in
      tables[$0].sessions.values.contains { $0.hasPendingReply } || !tables[$0].deliveries.isIdle
    }
  }

  /// For tests: closes all connections without waiting for their commands, and joins the threads.
  /// A node serves until its process exits.
  package func stop() {
    for (loop, table) in zip(loops.all, tables) { _ = loop.post { table.subscriptions.endFeeds() } }
    loops.stop()
    tables[0].directory.clients.tables.withLock { $0 = [] }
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
  private(set) var listener: Listener?
  private let borrow: RedisServer.Loan
  /// The admitted connections, by client ID.
  private(set) var sessions: [UInt64: RedisSession] = [:]
  /// The IDs of the connections that are still receiving their refusal.
  private var refused: Set<UInt64> = []
  /// A search for a connection to evict visits all of them, so a pause follows a failed one.
  private var nextEviction = Instant.zero
  let sentinel: Sentinel
  let outages: OutageMonitor
  let buffers: PortBuffers
  let redelivers: Bool
  let blocked: BlockedClients
  let deliveries: Deliveries
  let subscriptions: Subscriptions

  init(
    _ seat: PortLoops.Seat, _ directory: PortDirectory, frontEnd: FrontEnd, store: RedisStore,
    requiresTLS: Bool, redelivers: Bool, limits: RedisLimits, masterName: String,
    borrow: @escaping RedisServer.Loan
  ) {
    self.borrow = borrow
    sentinel = Sentinel(
      name: masterName, frontEnd: frontEnd, loop: seat.loop, masters: directory.masters)
    outages = OutageMonitor(frontEnd: frontEnd, loop: seat.loop, delay: limits.subscriberOutage)
    self.seat = seat
    self.directory = directory
    self.redelivers = redelivers
    blocked = BlockedClients(frontEnd: frontEnd, store: store)
    deliveries = Deliveries(store: store)
    self.frontEnd = frontEnd
    self.store = store
    buffers = PortBuffers(frontEnd.budget, seat: seat)
    subscriptions = Subscriptions(
      frontEnd: frontEnd, store: store, buffers: buffers, peers: directory.peers)
    self.requiresTLS = requiresTLS
    self.limits = limits
  }

  var executor: LoopTaskExecutor { store.executor }
  var port: UInt16 { directory.port.load(ordering: .relaxed) }
  private var reserved: Int { seat.share(of: limits.reservedConnections) }

  func listen(on address: HostPort, tls: TLSContext?) throws(LoopError) -> UInt16 {
    listener = try Listener(
      loop: seat.loop, on: address, connectionLimit: reserved, tls: tls,
      asksForCertificate: false, seat: seat, handler: self)
    directory.port.store(listener?.port ?? 0, ordering: .relaxed)
    return port
  }

  func countCommand() { directory.commands[seat.index].value.add(1, ordering: .relaxed) }

  /// Borrows exactly the descriptors that `count` connections need.
  @discardableResult private func reserve(_ count: Int) -> Bool {
    count <= seat.share(of: limits.connections) && borrow(max(0, count - reserved))
  }

  func listenerMakeRoom(_ listener: Listener) -> Bool {
    refused.count < seat.share(of: RedisLimits.refusedConnections) || reserve(sessions.count + 1)
  }

  func listener(_ listener: Listener, didAccept connection: Connection) {
    let session = RedisSession(connection, table: self)
    connection.handler = session
    guard reserve(sessions.count + 1) || evictUnauthenticated() && reserve(sessions.count + 1)
    else {
      refused.insert(session.client.id)
      directory.countRejection()
      return session.close(after: .error("ERR max number of clients reached"))
    }
    directory.countAdmission()
    session.client.isListed = true
    sessions[session.client.id] = session
    outages.start { [weak self] in
      for (_, session) in self?.sessions ?? [:] { session.outageHasLasted() }
    }
  }

  /// The node's own listener reports a lack of memory or file descriptors.
  func listener(_ listener: Listener, didRefuse error: LoopError) {}

  private func evictUnauthenticated() -> Bool {
    let now = SystemClock.instant()
    guard now >= nextEviction, !frontEnd.isAuthenticationOff else { return false }
    let latest = now.earlier(by: limits.authenticationGrace)
    let oldest = sessions.values.filter { $0.client.user == nil && $0.client.connected <= latest }
      .min { $0.client.id < $1.client.id }
    if oldest == nil { nextEviction = now + .milliseconds(100) }
    oldest?.abort()
    return oldest != nil
  }

  func remove(_ session: RedisSession) {
    session.client.isListed = false
    sessions[session.client.id] = nil
    refused.remove(session.client.id)
    sentinel.remove(session)
    if sessions.isEmpty { outages.stop() }
    reserve(sessions.count)
  }
}
