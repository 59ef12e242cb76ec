package import Glibc
internal import KVBase

/// Loopback proxies for a test cluster, one for each directed link between its endpoints, so that
/// every link can be cut, slowed or corrupted independently. A single thread forwards all bytes.
///
/// The rule for the link from a to b applies to the bytes that a sends to b, regardless of which
/// side opened the connection. Once `set` has cut a link, no more bytes are forwarded over it.
package final class Network: Sendable {
  private let core: NetworkCore
  private let thread: NetworkThread
  private let isClosed = Locked(false)
  private let finder = Locked<NetworkThread?>(nil)

  /// - Parameters:
  ///   - isFramed: True if streams consist of frames, each a big-endian `u32` length followed by
  ///     that many bytes. Required for duplicating and reordering frames.
  ///   - seed: Seeds the jitter and the choice of frames and bits to tamper with.
  package init(isFramed: Bool, seed: UInt64 = 1) throws {
    let core = try NetworkCore(isFramed: isFramed, seed: seed)
    self.core = core
    do {
      thread = try NetworkThread(name: "proxies") { core.run() }
    } catch {
      core.closeDescriptors()
      throw error
    }
  }

  deinit { close() }

  /// Opens a proxy for traffic from the endpoint `from` to the endpoint `to`, which listens on port
  /// `target`. Returns the proxy's port on 127.0.0.1. The proxy forwards both TCP connections and
  /// UDP datagrams. It listens on `port`, or on any free port if that is `nil`.
  package func openLink(from: Endpoint, to: Endpoint, target: UInt16, port: UInt16? = nil) throws
    -> UInt16
  {
    let made = try Descriptor.listenWithDatagrams(on: port)
    let listener = Listener(descriptor: made.listener, to: to, target: target, from: from)
    try core.board.withLock { board throws(NetworkError) in
      try board.listen(listener, datagrams: made.datagrams, from: from)
    }
    return made.port
  }

  /// Opens one proxy for TCP connections from any endpoint to the endpoint `to`, and returns its
  /// port on 127.0.0.1. For each connection, the proxy looks up the process that opened it.
  /// `source` maps that process to an endpoint; if none is found, the endpoint is `.clients`.
  ///
  /// - Parameters:
  ///   - candidates: The processes to inspect; by default, all visible processes.
  ///   - source: Called on one of the network's own threads.
  package func openLinkIdentifyingSource(
    to: Endpoint, target: UInt16, port: UInt16? = nil,
    candidates: @escaping @Sendable () -> [pid_t] = { SourceSearch.allProcesses() },
    source: @escaping @Sendable (pid_t) -> Endpoint?
  ) throws -> UInt16 {
    try startFinder()
    let made = try Descriptor.listen(on: port)
    let search = SourceSearch(bell: core.finderBell, candidates: candidates, source: source)
    let listener = Listener(
      descriptor: made.descriptor, to: to, target: target, from: nil, search: search)
    try core.board.withLock { board throws(NetworkError) in try board.listen(listener) }
    return made.port
  }

  private func startFinder() throws {
    let core = core
    try isClosed.withLock { isClosed in
      guard !isClosed else { throw NetworkError("can't open a link: the network is closed") }
      try finder.withLock { finder in
        if finder == nil { finder = try NetworkThread(name: "proxy-sources") { core.runFinder() } }
      }
    }
  }

  /// Sets a link's rule. A cut applies immediately to all bytes not yet forwarded. A new delay or
  /// bandwidth limit also applies to queued TCP bytes, but not to delayed datagrams. Duplication,
  /// reordering and corruption do not change data that is already queued.
  package func set(_ rule: LinkRule, from: Endpoint, to: Endpoint) {
    let name = LinkName(from: from, to: to)
    core.board.withLock { $0.set(rule, for: name, now: monotonicNanoseconds()) }
  }

  package func rule(from: Endpoint, to: Endpoint) -> LinkRule {
    let name = LinkName(from: from, to: to)
    return core.board.withLock { $0.link(name).rule }
  }

  package func counters(from: Endpoint, to: Endpoint) -> LinkCounters {
    let name = LinkName(from: from, to: to)
    return core.board.withLock { $0.link(name).counters }
  }

  /// Number of currently open connections.
  package var openConnections: Int { core.board.withLock { $0.openConnections } }

  /// Resets all connections and stops the threads. The counters remain readable.
  package func close() {
    isClosed.withLock { isClosed in
      guard !isClosed else { return }
      isClosed = true
      core.board.withLock { $0.close() }
      core.stop()
      thread.join()
      finder.withLock { $0?.join() }
      core.closeDescriptors()
    }
  }
}
