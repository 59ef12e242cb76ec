internal import KVBase
internal import KVCommand
internal import KVDriver
internal import KVLoop
internal import KVNodeContract
internal import KVNodeCore
internal import KVWire

/// A node's inbound or outbound TCP connection. It decodes received bytes into frames for the core
/// and encodes the core's frames. The core's links decide which frames to send and when to close.
///
/// It is used only on the event loop thread, which makes the unchecked `Sendable` conformance safe.
final class Transport: ConnectionHandler, @unchecked Sendable {
  let id: ConnectionID
  /// The decoder calls nothing outside itself, so these need no run-time checks.
  @safe @exclusivity(unchecked) private var connection: Connection?
  @safe @exclusivity(unchecked) private var decoder: FrameDecoder
  private let worker: Worker
  /// The worker's driver, which is used without `assumeIsolated` because that is slow for a call
  /// that every read makes.
  private let driver: NodeDriver<ServerIO>
  private let io: ServerIO
  @safe @exclusivity(unchecked) private var arrivals: ArrivalTimes = ArrivalTimes()
  /// Whether the other side has sent a HELLO as a client. Only then are its reads limited.
  @safe @exclusivity(unchecked) private var isClient: Bool = false
  /// The host name or numeric address that this node dialed, or `nil` for an inbound connection.
  let dialed: HostPort?
  /// The layout of replies, which depends on the client's HELLO.
  @safe @exclusivity(unchecked) private var layout: FieldLayout = .extensible
  /// Whether the core knows how the connection is protected.
  private var isDescribed = false
  /// The numeric address of the other side of an inbound connection.
  let source: String?

  /// Wraps an inbound connection. Only small frames are allowed until HELLO has been exchanged.
  init(accepted connection: Connection, worker: Worker, buffers: PortBuffers) {
    id = ConnectionID(connection.id)
    self.connection = connection
    self.worker = worker
    driver = worker.assumeIsolated { Unchecked($0.driver) }.value
    io = worker.assumeIsolated { Unchecked($0.io) }.value
    dialed = nil
    source = connection.remoteAddress
    decoder = FrameDecoder(limit: ServerLimits.helloFrameBytes)
    // The share ends before either object does. A weak reference would slow down every retain.
    connection.share = PortBuffers.Share(of: buffers) { [unowned self, unowned connection] in
      decoder = FrameDecoder()
      connection.close()
    }
  }

  /// Opens an outbound connection to another node.
  init(dialing id: ConnectionID, _ target: HostPort, worker: Worker) {
    self.id = id
    self.worker = worker
    driver = worker.assumeIsolated { Unchecked($0.driver) }.value
    io = worker.assumeIsolated { Unchecked($0.io) }.value
    dialed = target
    source = nil
    decoder = FrameDecoder(requiresChecksums: true)
    // This timeout is only a fallback; the core's connect timeout is shorter.
    let connection = Connection.connect(
      loop: worker.loop, to: target, timeout: .seconds(10), tls: worker.configuration.outboundTLS,
      handler: self)
    connection.outputLimit = ServerLimits.peerOutputBytes
    connection.idleOutputBytes = ServerLimits.idlePeerOutputBytes
    self.connection = connection
  }

  // MARK: Actions from the core

  func send(_ frame: NodeOutputs.LinkFrame) {
    _ = send(frame.type, stream: frame.stream) { $0.append(raw: frame.payload) }
  }

  /// Returns whether the connection is congested.
  func send(_ reply: Reply, stream: UInt32) -> Bool {
    send(.response, stream: stream) { reply.encode(into: &$0, layout) }
  }

  func send(_ reply: Reply, streams: [UInt32]) -> Bool {
    var encoded = ByteWriter(capacity: 128)
    reply.encode(into: &encoded, layout)
    let payload: Bytes = encoded.take()
    return streams.reduce(false) { _, stream in
      send(.response, stream: stream) { $0.append(raw: payload) }
    }
  }

  /// Sends a frame whose payload `write` appends. Returns whether the connection is congested.
  func send(_ type: FrameType, stream: UInt32, _ write: (inout ByteWriter) -> Void) -> Bool {
    guard let connection, connection.isOpen else { return false }
    // Once this node has sent its HELLO, the other side may send full-size frames.
    if type == .hello { decoder.limit = Limits.frameBytes }
    let position = FrameEncoder.begin(type, stream: stream, into: &connection.output)
    write(&connection.output)
    guard FrameEncoder.payloadCount(position, in: connection.output) <= Frame.payloadLimit else {
      // Every reply has a size limit, so an oversized one is a bug in this node. Close only this
      // connection instead of stopping the node.
      FrameEncoder.abandon(position, in: &connection.output)
      connection.close()
      return false
    }
    FrameEncoder.end(position, into: &connection.output)
    connection.setNeedsFlush()
    return connection.isCongested
  }

  /// The numeric address of the other side, or `nil` if not connected.
  var remote: HostPort? { connection?.remoteAddress.flatMap { HostPort(parsing: $0) } }

  /// Whether the peer has consumed part of a large output backlog since the last check.
  var hasDrained: Bool { connection?.hasDrained() ?? false }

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

  /// See `FloodControl`.
  func pause() { connection?.pauseReading() }

  func release() {
    guard let connection else { return }
    guard connection.unreadBytes >= FloodLimits.backlogBytes else {
      return connection.resumeReading()
    }
    refuseClient(
      "overloaded: this connection keeps sending requests that the node refuses: send fewer, and "
        + "wait after a refusal")
  }

  // MARK: Connection events

  func connectionDidOpen(_ connection: Connection) {
    describe(connection)
    driver.step(.opened(id))
  }

  private func describe(_ connection: Connection) {
    isDescribed = true
    let security = ChannelSecurity(
      isEncrypted: connection.isEncrypted, isLoopback: connection.isLoopback,
      certificate: connection.peerIdentity)
    driver.step(.secured(id, security))
  }

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    guard self.connection != nil else { return }
    if !isDescribed { describe(connection) }
    decoder.feed(bytes)
    var requests: Int = 0
    defer { endRead(of: connection, requests: requests, bytes: bytes.count) }
    let now: Now = SystemClock.now()
    var arrival: Instant = now.instant
    if isClient {
      if ClientReads.mayHaveBacklog(connection, after: bytes.count)
        || io.clientReads.isLate(now: now.instant)
      {
        arrivals.sample(connection, now: now.instant)
      }
      if let time = arrivals.ofLastRead(connection) { arrival = min(arrival, time) }
    }
    do throws(WireError) {
      var hasFrame: Bool = false
      while let frame = try decoder.next() {
        hasFrame = true
        if frame.type == .request { requests += 1 }
        deliver(frame, arrival: arrival, now: now)
      }
      if !hasFrame { driver.step(.progressed(id)) }
    } catch {
      driver.step(.unreadable(id, error))
    }
  }

  func connection(_ connection: Connection, consumes bytes: UnsafeRawBufferPointer) -> Bool {
    guard self.connection != nil, unsafe decoder.continueFrame(with: bytes) else { return false }
    driver.step(.progressed(id))
    endRead(of: connection, requests: 0, bytes: bytes.count)
    return true
  }

  private func endRead(of connection: Connection, requests: Int, bytes: Int) {
    if isClient {
      io.clientReads.count(
        connection, requests: requests, bytes: bytes, missing: decoder.missingBytes)
      io.floods.count(requests: requests, of: id)
    }
    connection.share?.heldBytes = decoder.bufferedBytes
  }

  /// `now` follows the arrival of the frame, so it is late enough for the check of a read lease.
  private func deliver(_ frame: Frame, arrival: Instant, now: Now) {
    // Client load must not disconnect a node. The core closes a client that sends this type.
    if frame.type == .peer { connection?.share.take()?.end() }
    if frame.type == .hello, dialed == nil, !isClient,
      let hello = try? Hello(decoding: frame.payload), hello.role == .client
    {
      // The core knows only the fixed client limit, which a loan to the HTTP port lowers.
      guard worker.configuration.clientDescriptors.excess <= 0 else {
        return refuseClient(
          "client limit reached: the node's clients and HTTP requests use all its file "
            + "descriptors: raise its limit of open files, or use fewer connections")
      }
      isClient = true
      layout = hello.replyLayout
    }
    driver.receive(frame, on: id, arrival: arrival, now: now)
  }

  private func refuseClient(_ message: String) {
    var writer = ByteWriter()
    Goaway(.tooManyClients, message).encode(into: &writer)
    send(.init(connection: id, type: .goaway, stream: 0, payload: writer.take()))
    connection?.closeAfterFlush(within: .milliseconds(500))
  }

  func connectionDidDrain(_ connection: Connection) { driver.drained(id) }

  func connection(_ connection: Connection, didClose reason: CloseReason) {
    connection.share?.end()
    guard self.connection != nil else { return }
    self.connection = nil
    var isRefused = false
    var because: String?
    if case .failed(let error) = reason {
      isRefused = error.kind == .refused
      if [.nameNotFound, .unreachable, .tls].contains(error.kind) { because = error.description }
      if error.kind == .tls { report(tlsFailure: error) }
    }
    worker.assumeIsolated { worker in
      worker.io.transports[id] = nil
      worker.driver.step(.closed(id, isRefused: isRefused, because: because))
    }
  }

  private func report(tlsFailure error: LoopError) {
    worker.certificates.connectionFailed(isInbound: dialed == nil)
    var text = error.description
    // Omit the source port, so that the rate limit recognizes the retries of one client.
    if let source, let host = HostPort(parsing: source)?.host { text.replace(source, with: host) }
    worker.assumeIsolated { [text] in $0.io.logger.logRefusal(text) }
  }
}

/// Passes newly accepted connections to the worker.
final class Acceptor: ListenerHandler {
  private let worker: Worker
  private let buffers: PortBuffers

  init(worker: Worker) {
    self.worker = worker
    buffers = PortBuffers(worker.configuration.budget)
  }

  func listener(_ listener: Listener, didAccept connection: Connection) {
    let descriptors = worker.configuration.clientDescriptors
    descriptors.setConnections(listener.connections)
    if descriptors.excess > ServerLimits.connectionsForNodes, !listenerMakeRoom(listener) { return }
    let transport = Transport(accepted: connection, worker: worker, buffers: buffers)
    worker.assumeIsolated { worker in
      connection.handler = transport
      worker.io.transports[transport.id] = transport
      worker.driver.step(.accepted(transport.id, from: transport.source ?? "a disconnected peer"))
    }
  }

  func listenerMakeRoom(_ listener: Listener) -> Bool {
    worker.assumeIsolated { worker in
      guard worker.driver.makeRoom() else { return false }
      worker.io.logger.logRefusal(
        "connection limit reached (\(listener.connectionLimit)); closing connections that have "
          + "not sent HELLO")
      return true
    }
  }

  func listener(_ listener: Listener, didRefuse error: LoopError) {
    worker.assumeIsolated {
      $0.io.logger.logRefusal(
        "connection limit reached (\(listener.connectionLimit)); refusing new connections")
    }
  }
}
