package import KVBase
package import KVClientCore
internal import KVCommand
package import KVLoop
internal import KVTLS
package import KVWire

/// The production driver of `ClientCore`. It executes the core's outputs with real connections and
/// timers on one event loop, and feeds network events back into the core.
///
/// All methods except `init` must be called on the event loop's thread. `onCompletion` is called on
/// that thread and may start new calls. Programs that do not need a Swift task per call, such as
/// load generators, use this class directly instead of `Client`.
package final class ClientDriver: @unchecked Sendable {
  package typealias CompletionHook = (CallID, Outcome) -> Void

  package let loop: EventLoop
  /// If set, every connection uses TLS.
  let tls: TLSContext?
  /// The core calls nothing outside itself, and `isDraining` guards `draining`. Accesses to the
  /// unchecked properties therefore cannot conflict, and need no run-time checks.
  @safe @exclusivity(unchecked) private var core: ClientCore
  @safe @exclusivity(unchecked) private var outputs = ClientOutputs()
  @safe @exclusivity(unchecked) private var draining = ClientOutputs()
  @safe @exclusivity(unchecked) private var isDraining = false
  private var timer: LoopTimer?
  @safe @exclusivity(unchecked) private var timerDue = Instant.distantFuture
  /// The current connection to each peer, indexed by `PeerID`.
  private var connections: [PeerConnection?] = []
  @safe @exclusivity(unchecked) private var isShutDown = false
  /// The callback passed to `close`. It is non-`nil` while the client is ending its sessions.
  @safe @exclusivity(unchecked) private var onClosed: (() -> Void)?
  /// The ID of the internal `endSessions` call that `close` starts. No caller uses this ID.
  private static let endSessionsCallID = CallID(.max)
  /// Called exactly once for each call, with the call's outcome.
  package var onCompletion: CompletionHook

  /// Creates a driver. No connection is opened until the first call.
  package init(
    loop: EventLoop, settings: ClientSettings, security: Client.Security, seed: UInt64,
    onCompletion: @escaping CompletionHook
  ) {
    self.loop = loop
    tls = security.tls
    var settings = settings
    settings.token = security.token
    core = ClientCore(
      settings: settings, random: SeededRandom(seed: seed), now: SystemClock.now())
    self.onCompletion = onCompletion
  }

  /// The newest cluster map that the client has received.
  package var map: ClusterView? { core.map }

  func keyspace(named name: String) -> KeyspaceDescriptor? { core.keyspace(named: name) }

  // MARK: Calls

  /// A caller that has just read the clocks can pass `now`. The timeout counts from that time.
  package func call(
    _ id: CallID, _ operation: ClientOperation, options: CallOptions, now: Now = SystemClock.now()
  ) {
    guard !isShutDown, onClosed == nil else {
      let failure = Failure(.cancelled, .shuttingDown, notStarted: true, "the client was closed")
      onCompletion(id, .rejected(failure))
      return
    }
    core.call(id, operation, options: options, now: now, into: &outputs)
    executeOutputs()
  }

  package func cancel(_ id: CallID) {
    core.cancel(id, now: SystemClock.now(), into: &outputs)
    executeOutputs()
  }

  /// Cancels all calls and asks the partitions to discard their retry deduplication state for this
  /// client. Waits at most `ClientLimits.sessionEndTimeout` for their responses. Then closes all
  /// connections and calls `done`. If the driver is already closing or closed, calls `done` at
  /// once.
  package func close(_ done: @escaping () -> Void) {
    guard !isShutDown, onClosed == nil else { return done() }
    core.cancelAll(now: SystemClock.now(), into: &outputs)
    onClosed = done
    core.call(
      Self.endSessionsCallID, .endSessions,
      options: CallOptions(timeout: ClientLimits.sessionEndTimeout),
      now: SystemClock.now(), into: &outputs)
    executeOutputs()
  }

  private func finishClosing() {
    shutDown()
    onClosed?()
    onClosed = nil
  }

  /// Cancels all calls and closes all connections and the timer. The driver cannot be used
  /// afterwards.
  package func shutDown() {
    guard !isShutDown else { return }
    isShutDown = true
    core.shutDown(now: SystemClock.now(), into: &outputs)
    executeOutputs()
    timer?.close()
    timer = nil
  }

  // MARK: Outputs

  /// Executes the core's outputs until none are left. If `onCompletion` starts a new call, the loop
  /// that is already running executes that call's outputs too.
  private func executeOutputs() {
    guard !isDraining else { return }
    isDraining = true
    while !outputs.isEmpty {
      swap(&outputs, &draining)
      for step in draining.steps { execute(step) }
      for completion in draining.completions {
        if completion.call == Self.endSessionsCallID {
          finishClosing()
        } else {
          onCompletion(completion.call, completion.outcome)
        }
      }
      draining.removeAll()
    }
    isDraining = false
    armTimer()
  }

  private func execute(_ step: ClientOutputs.Step) {
    switch step {
    case .connect(let peer): open(peer)
    case .send(let send):
      connections[Int(send.peer.rawValue)]?.send(
        send.type, stream: send.stream, bytes: draining.sendBytes.bytes, from: send.start,
        to: send.end)
    case .close(let peer): release(peer)?.close()
    case .closeAfterSending(let peer): release(peer)?.closeAfterSending()
    }
  }

  private func open(_ peer: PeerID) {
    let index = Int(peer.rawValue)
    while connections.count <= index { connections.append(nil) }
    let address = core.address(of: peer)
    guard let target = DialTarget(parsing: address) else {
      core.closed(
        peer, refused: false, because: "invalid address '\(address)': expected host:port",
        now: SystemClock.now(), into: &outputs)
      return
    }
    connections[index] = PeerConnection(driver: self, peer: peer, target: target)
  }

  /// Removes the peer's current connection from `connections` and returns it.
  private func release(_ peer: PeerID) -> PeerConnection? {
    let index = Int(peer.rawValue)
    guard index < connections.count, let connection = connections[index] else { return nil }
    connections[index] = nil
    return connection
  }

  /// Sets the timer for the core's next deadline. The timer is only ever moved to an earlier time,
  /// because a timer that fires too early is cheap.
  private func armTimer() {
    guard !isShutDown, let next = core.nextDeadline, next < timerDue else { return }
    // `shutDown` breaks this cycle. A weak reference would slow down every retain of the driver.
    let timer = self.timer ?? LoopTimer(loop: loop) { self.timerFired() }
    self.timer = timer
    timerDue = next
    // Timers have millisecond resolution. Add 1 ms so that the timer does not fire just before the
    // deadline.
    timer.start(after: (next - SystemClock.instant()) + .milliseconds(1))
  }

  private func timerFired() {
    timerDue = .distantFuture
    core.tick(now: SystemClock.now(), into: &outputs)
    executeOutputs()
    armTimer()
  }

  // MARK: Inputs

  /// Whether `connection` is its peer's current connection. Events from older connections are
  /// ignored.
  private func isCurrent(_ connection: PeerConnection) -> Bool {
    connections[Int(connection.peer.rawValue)] === connection
  }

  func didOpen(_ connection: PeerConnection, isConfidential: Bool) {
    guard isCurrent(connection) else { return }
    core.opened(
      connection.peer, isConfidential: isConfidential, now: SystemClock.now(), into: &outputs)
    executeOutputs()
  }

  func didDiscover(_ addresses: [String], through connection: PeerConnection) {
    if isCurrent(connection) { core.discovered(addresses, through: connection.peer) }
  }

  func didReceive(_ frames: inout FrameDecoder, from connection: PeerConnection) {
    guard isCurrent(connection) else { return }
    let now = SystemClock.now()
    do throws(WireError) {
      var isPart = true
      while let frame = try frames.next() {
        isPart = false
        core.received(
          frame.type, stream: frame.stream, frame.payload, from: connection.peer, now: now,
          into: &outputs)
      }
      if isPart { core.progressed(connection.peer, now: now) }
    } catch {
      core.receivedGarbage(error, from: connection.peer, now: now, into: &outputs)
    }
    executeOutputs()
  }

  func didMakeWriteProgress(_ connection: PeerConnection) {
    if isCurrent(connection) { core.progressed(connection.peer, now: SystemClock.now()) }
  }

  func didClose(_ connection: PeerConnection, refused: Bool, because: String?) {
    guard isCurrent(connection) else { return }
    connections[Int(connection.peer.rawValue)] = nil
    core.closed(
      connection.peer, refused: refused, because: because, now: SystemClock.now(),
      into: &outputs)
    executeOutputs()
  }

  func didFailTLS(_ connection: PeerConnection, _ error: LoopError) {
    guard isCurrent(connection) else { return }
    connections[Int(connection.peer.rawValue)] = nil
    // The core's messages name the peer themselves.
    core.tlsFailed(
      connection.peer, "TLS failed: \(error.reason)",
      isCertificateRejected: error.isCertificateRejected,
      now: SystemClock.now(), into: &outputs)
    executeOutputs()
  }
}
