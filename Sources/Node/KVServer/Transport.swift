internal import KVBase
internal import KVLoop
internal import KVNodeCore
internal import KVWire

/// A node's inbound or outbound TCP connection. It decodes received bytes into frames for the core
/// and encodes the core's frames. The core's links decide which frames to send and when to close.
///
/// It is used only on the event loop thread, which makes the unchecked `Sendable` conformance safe.
final class Transport: ConnectionHandler, @unchecked Sendable {
  let id: ConnectionID
  private var connection: Connection?
  private var decoder: FrameDecoder
  private let worker: Worker
  /// The host name or numeric address that this node dialed, or `nil` for an inbound connection.
  let dialed: HostPort?

  /// Wraps an inbound connection. Only small frames are allowed until HELLO has been exchanged.
  init(accepted connection: Connection, worker: Worker) {
    id = ConnectionID(connection.id)
    self.connection = connection
    self.worker = worker
    dialed = nil
    decoder = FrameDecoder(limit: Limits.helloFrameBytes)
  }

  /// Opens an outbound connection to another node.
  init(dialing id: ConnectionID, _ target: HostPort, worker: Worker) {
    self.id = id
    self.worker = worker
    dialed = target
    decoder = FrameDecoder(requiresChecksums: true)
    // This timeout is only a fallback; the core's connect timeout is shorter.
    let connection = Connection.connect(
      loop: worker.loop, to: target, timeout: .seconds(10), handler: self)
    connection.outputLimit = Limits.peerOutputBytes
    self.connection = connection
  }

  // MARK: Actions from the core

  func send(_ type: FrameType, stream: UInt32, _ payload: Bytes) {
    guard let connection, connection.isOpen else { return }
    // This node sends PING when the peer has been silent. The peer may just be busy receiving a
    // large backlog, so count any data that it has consumed as a sign that it is alive.
    if type == .ping, connection.hasDrained() {
      worker.assumeIsolated { $0.step(.progressed(id)) }
    }
    // Once this node has sent its HELLO, the other side may send full-size frames.
    if type == .hello { decoder.limit = Limits.frameBytes }
    FrameEncoder.append(
      Frame(type: type, stream: stream, payload: payload), into: &connection.output)
    connection.setNeedsFlush()
  }

  func send(_ type: FrameType, stream: UInt32, _ writer: ByteWriter, _ range: Range<Int>) {
    guard let connection, connection.isOpen else { return }
    guard range.count <= Frame.payloadLimit else {
      // Every reply has a size limit, so an oversized one is a bug in this node. Close only this
      // connection instead of stopping the node.
      return connection.close()
    }
    let position = FrameEncoder.begin(type, stream: stream, into: &connection.output)
    connection.output.append(from: writer, range)
    FrameEncoder.end(position, into: &connection.output)
    connection.setNeedsFlush()
    if connection.isCongested {
      worker.assumeIsolated { $0.reads.congested(id, now: SystemClock.instant()) }
    }
  }

  /// The numeric address of the other side, or `nil` if not connected.
  var remote: HostPort? { connection?.remoteAddress.flatMap { HostPort(parsing: $0) } }

  /// Whether the peer has consumed part of a large output backlog since the last check.
  var hasDrained: Bool { connection?.hasDrained() ?? false }

  /// Closes the connection and reports it to the core as if the other side had closed it.
  func disconnect() { connection?.close() }

  /// Closes the connection without reporting any further events to the core.
  func close() {
    let closed = connection
    connection = nil
    closed?.close()
  }

  /// Closes the connection after its pending output has been sent, or after a short timeout.
  func closeWhenSent() {
    let closed = connection
    connection = nil
    closed?.closeAfterFlush(within: .milliseconds(500))
  }

  // MARK: Connection events

  func connectionDidOpen(_ connection: Connection) {
    worker.assumeIsolated { $0.step(.opened(id)) }
  }

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    guard self.connection != nil else { return }
    // Enter the actor once for all frames of this read.
    worker.assumeIsolated { worker in
      decoder.feed(bytes)
      do throws(WireError) {
        guard let first = try decoder.next() else { return worker.step(.progressed(id)) }
        worker.step(.frame(id, first))
        while let frame = try decoder.next() { worker.step(.frame(id, frame)) }
      } catch {
        worker.step(.unreadable(id, error))
      }
    }
  }

  func connectionDidDrain(_ connection: Connection) {
    worker.assumeIsolated { worker in
      worker.reads.release(id)
      worker.beginHeldReads()
    }
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) {
    guard self.connection != nil else { return }
    self.connection = nil
    var isRefused = false
    var because: String?
    if case .failed(let error) = reason {
      isRefused = error.kind == .refused
      if error.kind == .nameNotFound || error.kind == .unreachable { because = error.description }
    }
    worker.assumeIsolated { $0.transportClosed(id, isRefused: isRefused, because: because) }
  }
}

/// Passes newly accepted connections to the worker.
final class Acceptor: ListenerHandler {
  private let worker: Worker

  init(worker: Worker) { self.worker = worker }

  func listener(_ listener: Listener, didAccept connection: Connection) {
    worker.assumeIsolated { $0.accepted(connection) }
  }

  func listenerMakeRoom(_ listener: Listener) -> Bool {
    worker.assumeIsolated { $0.makeRoom(limit: listener.connectionLimit) }
  }

  func listener(_ listener: Listener, didRefuse error: LoopError) {
    worker.assumeIsolated {
      $0.reportRefusal(
        "connection limit reached (\(listener.connectionLimit)); refusing new connections")
    }
  }
}

/// Manages the node's transports, which connect the core to the event loop.
extension Worker {
  func accepted(_ connection: Connection) {
    let transport = Transport(accepted: connection, worker: self)
    connection.handler = transport
    transports[transport.id] = transport
    step(.accepted(transport.id, from: connection.remoteAddress ?? "a disconnected peer"))
  }

  func transportClosed(_ id: ConnectionID, isRefused: Bool, because: String?) {
    transports[id] = nil
    step(.closed(id, isRefused: isRefused, because: because))
    reads.release(id)
    beginHeldReads()
  }

  func makeRoom(limit: Int) -> Bool {
    let before = outputs.connections.count
    guard core.makeRoom(now: SystemClock.now(), into: &outputs) else { return false }
    reportRefusal(
      "connection limit reached (\(limit)); closing connections that have not sent HELLO")
    // Close the old connection now instead of at the end of the event loop iteration, so that the
    // new connection fits within the limit. Earlier connection actions stay queued, because they
    // must run after this iteration's frames are sent.
    execute(Array(outputs.connections[before...]))
    outputs.connections.removeSubrange(before...)
    return true
  }

  func sendFrames(_ requested: inout NodeOutputs) {
    for frame in requested.frames {
      transports[frame.connection]?.send(frame.type, stream: frame.stream, frame.payload)
    }
    requested.peerFrames.forEach { connection, writer, range in
      transports[connection]?.send(.peer, stream: 0, writer, range)
    }
    for reply in requested.replies {
      transports[reply.connection]?.send(
        .response, stream: reply.stream, requested.replyBytes, reply.start..<reply.end)
    }
  }

  func execute(_ actions: [NodeOutputs.ConnectionAction]) {
    for action in actions {
      switch action {
      case .open(let id, let address):
        if let target = HostPort(parsing: address) {
          transports[id] = Transport(dialing: id, target, worker: self)
        } else {
          report("warning: invalid peer address '\(address)': expected host:port")
          step(.closed(id, isRefused: false))
        }
      case .close(let id):
        transports.removeValue(forKey: id)?.close()
        reads.release(id)
      case .closeWhenSent(let id):
        transports.removeValue(forKey: id)?.closeWhenSent()
        reads.release(id)
      }
    }
  }

  func reportRefusal(_ text: String, from remote: String? = nil) {
    guard let suppressed = refusedReports.take(text, SystemClock.instant()) else { return }
    report(
      (remote.map { "closing the connection from \($0): " } ?? "") + text
        + (suppressed > 0 ? " (\(suppressed) similar messages suppressed)" : ""))
  }
}

/// Rate-limits log messages about refused connections. New reasons are logged at most once per
/// second. A recent reason that repeats, such as a node that keeps retrying, is logged at most once
/// per minute.
struct RefusalReports {
  private var overallLimit = RateLimit(every: .seconds(1))
  private var reasonLimits: [(text: String, limit: RateLimit)] = []
  /// Maximum number of reasons tracked. At the limit, the oldest is dropped.
  private static let maximumReasons = 16

  /// Returns `nil` if this message should be suppressed. Otherwise returns the number of similar
  /// messages suppressed since the last one was logged.
  mutating func take(_ text: String, _ now: Instant) -> Int? {
    if let at = reasonLimits.firstIndex(where: { $0.text == text }) {
      return reasonLimits[at].limit.take(now)
    }
    guard let suppressed = overallLimit.take(now) else { return nil }
    if reasonLimits.count == Self.maximumReasons { reasonLimits.removeFirst() }
    var limit = RateLimit(every: .seconds(60))
    _ = limit.take(now)
    reasonLimits.append((text, limit))
    return suppressed
  }
}

/// Allows at most one message per interval, so that a flood of messages does not fill the log.
struct RateLimit {
  let interval: TimeAmount
  private var last: Instant?
  private var suppressed = 0

  init(every interval: TimeAmount) { self.interval = interval }

  /// Returns `nil` if this message should be suppressed. Otherwise returns the number of messages
  /// suppressed since the last one was allowed.
  mutating func take(_ now: Instant) -> Int? {
    if let last, now - last < interval {
      suppressed += 1
      return nil
    }
    last = now
    defer { suppressed = 0 }
    return suppressed
  }
}
