internal import KVBase
package import KVLoop
internal import KVTLS

/// Owns the listener, the library's daemon and the sessions. After its creation, it is confined to
/// the event loop's thread.
package final class HTTPAcceptor: ListenerHandler, @unchecked Sendable {
  private let router: Router
  private let limits: HTTPLimits
  private let connectionLimit: Int
  private let daemon: Daemon
  private let buffers: PortBuffers
  private var listener: Listener?
  private var sessions: SessionSet = SessionSet() {
    didSet { router.service?.sessions = sessions.count }
  }
  private var replacements: Int = 0
  private var streams: [HTTPSession] { router.service.map { Array($0.streams.values) } ?? [] }

  init(_ router: Router, _ limits: HTTPLimits, _ buffers: PortBuffers)
    throws(HTTPServer.StartError)
  {
    guard let daemon = Daemon(connectionBytes: HTTPLimits.headerBytes) else {
      throw .init(description: "can't start libmicrohttpd: out of memory or file descriptors")
    }
    self.router = router
    self.limits = limits
    connectionLimit = limits.connections(hasService: router.service != nil)
    self.daemon = daemon
    self.buffers = buffers
  }

  /// Creates an acceptor without a listener, for a port that also serves another protocol.
  package convenience init(
    _ service: any HTTPService, loop: EventLoop, requiresTLS: Bool, limits: HTTPLimits,
    buffers: PortBuffers
  ) throws(HTTPServer.StartError) {
    let runner = ServiceRunner(service, loop: loop, limits: limits)
    try self.init(Router([:], service: runner, limit: 0, requiresTLS: requiresTLS), limits, buffers)
  }

  /// Becomes the handler of a connection from another listener, unless resources are exhausted.
  package func adopt(_ connection: Connection) {
    makeRoom()
    startSession(on: connection)
  }

  func listen(on address: HostPort, tls: TLSContext?, seat: PortLoops.Seat) throws(LoopError)
    -> UInt16
  {
    let listener = try Listener(
      loop: seat.loop, on: address, connectionLimit: connectionLimit, tls: tls,
      asksForCertificate: false, seat: seat, handler: self)
    self.listener = listener
    return listener.port
  }

  package var isServing: Bool {
    (router.service?.handlers ?? 0) > 0
      || (sessions.all + streams).contains { $0.hasUnsentResponse }
  }

  func stop() {
    listener.take()?.close()
    for session in sessions.all + streams { session.close() }
    stopDaemon()
  }

  /// Any thread may call this if the acceptor's loop does not run.
  func stopDaemon() { daemon.stop() }

  package func listener(_ listener: Listener, didAccept connection: Connection) {
    startSession(on: connection)
  }

  private func startSession(on connection: Connection) {
    guard let session = HTTPSession(connection, daemon: daemon, router: router, limits: limits)
    else { return }
    sessions.insert(session)
    session.onLastRequest = { [weak self] in self?.sessions.remove($0) }
    connection.handler = session
    // The session closes later, because an eviction can happen inside a callback of the library.
    connection.share = PortBuffers.Share(of: buffers) { [weak connection] in connection?.close() }
  }

  package func listenerMakeRoom(_ listener: Listener) -> Bool {
    makeRoom()
    return true
  }

  private func makeRoom() {
    // The listener also counts streams, and a closed connection until the end of the iteration.
    guard sessions.count >= (router.service?.connectionLimit ?? connectionLimit),
      let oldest = sessions.oldestReplaceable()
    else { return }
    let isBusy: Bool = SystemClock.instant() - oldest.lastUsed < limits.busyTime
    if isBusy, router.service?.borrowForConnection() == true { return }
    // Without pauses, clients that reconnect would replace each other before any request is read.
    // A port that is shared with another protocol does not pause for HTTP.
    replacements += 1
    if replacements.isMultiple(of: HTTPLimits.replacementsPerPause) { listener?.pauseAccepting() }
    oldest.close()
  }

  /// Called only if the process is out of memory or file descriptors, which the node's own listener
  /// reports.
  package func listener(_ listener: Listener, didRefuse error: LoopError) {}
}
