internal import KVBase
internal import KVLink
internal import KVWire

/// The connections that clients and other nodes have opened to this one.
struct InboundLinks: Sendable {
  private enum Party: Sendable, Hashable {
    case unknown
    case client
    case node(NodeID, incarnation: UInt64)
  }

  private struct Inbound: Sendable {
    var link: Link
    var party = Party.unknown
    /// The other side's address, for messages.
    let remote: String
    let since: Instant

    /// What the link decides, and whose it is: one look-up in the table for every frame.
    mutating func receive(_ frame: Frame, now: Instant) -> (action: LinkAction, party: Party) {
      (link.receive(frame.type, frame.payload, now: now), party)
    }

    /// `nil`: nothing is due.
    mutating func tickIfDue(now: Instant) -> LinkAction? {
      guard let due = link.nextDeadline, due <= now else { return nil }
      return link.tick(now: now)
    }
  }

  /// What a frame is for.
  enum Delivery: Sendable {
    case none
    case judge(Hello)
    case request
    case peer(NodeID)
    case gossip
    /// For the `CopyWatch`.
    case report(NodeID, incarnation: UInt64)
  }

  private static let dismissalTimeout = TimeAmount.seconds(1)

  private let clientLimit: Int
  private let node: NodeID
  /// For look-up only.
  private var links: [ConnectionID: Inbound] = [:]
  /// Connections that have something to do at a time, in order of acceptance: all but those of
  /// clients that have said HELLO.
  private var timed: [ConnectionID] = []
  private(set) var clientCount = 0
  private var endedClients: [ConnectionID] = []
  /// Clients were told to leave; those that are still here at this time are hung up on.
  private var dismissalEndsAt: Instant?

  init(node: NodeID, clientLimit: Int) {
    self.node = node
    self.clientLimit = clientLimit
  }

  /// What does not hold in a link; `nil` where all does.
  func brokenInvariant(now: Instant, isAfterTick: Bool) -> String? {
    for connection in links.keys.sorted(by: { $0.rawValue < $1.rawValue }) {
      guard let inbound = links[connection] else { continue }
      if let broken = inbound.link.brokenInvariant(now: now, isAfterTick: isAfterTick) {
        return "the link that \(inbound.remote) opened: \(broken)"
      }
    }
    return nil
  }

  /// Those that this data directory has opened.
  func connections(of node: NodeID, incarnation: UInt64) -> [ConnectionID] {
    timed.filter { links[$0]?.party == .node(node, incarnation: incarnation) }
  }

  mutating func nextEndedClient() -> ConnectionID? { endedClients.popLast() }

  /// After `dismissClients`: none is left.
  var haveClientsLeft: Bool { dismissalEndsAt != nil && clientCount == 0 }

  private var clients: [ConnectionID] {
    links.keys.sorted(by: { $0.rawValue < $1.rawValue }).filter { links[$0]?.party == .client }
  }

  // MARK: Events

  mutating func accepted(_ connection: ConnectionID, from remote: String, now: Instant) {
    links[connection] = Inbound(link: Link(acceptedAt: now), remote: remote, since: now)
    timed.append(connection)
  }

  mutating func progressed(_ connection: ConnectionID, now: Instant) {
    links[connection]?.link.progressed(now: now)
  }

  mutating func receive(
    _ frame: Frame, on connection: ConnectionID, now: Instant, _ outputs: inout NodeOutputs
  ) -> Delivery {
    // Changed where it stands: what a dictionary yields of itself is a copy on the heap.
    guard let at = links.index(forKey: connection) else { return .none }
    let (action, party) = links.values[at].receive(frame, now: now)
    if frame.type == .pong || frame.type == .position, case .node(let node, let incarnation) = party
    {
      return .report(node, incarnation: incarnation)
    }
    switch action {
    case .deliver:
      switch party {
      case .client where frame.type == .request: return .request
      case .node(let node, _): return frame.type == .gossip ? .gossip : .peer(node)
      case .client, .unknown: return .none
      }
    case .judge(let hello): return .judge(hello)
    case .sendPong:
      outputs.sendPong(to: frame, on: connection)
    default: carryOut(action, connection, now: now, &outputs)
    }
    return .none
  }

  /// The decision on a HELLO. True where a client or a node was let in.
  mutating func decide(
    _ connection: ConnectionID, _ hello: Hello, _ problem: Goaway?, own: Hello, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    let problem = problem ?? (hello.role == .client ? refusalOfClient : nil)
    if let problem {
      let action = links[connection]?.link.refuse(problem, now: now) ?? .none
      carryOut(action, connection, now: now, &outputs)
      return false
    }
    let isNode = hello.role == .node
    guard case .sendHello? = links[connection]?.link.accept(isWatched: isNode, now: now) else {
      return false
    }
    links[connection]?.party = isNode ? .node(hello.node, incarnation: hello.incarnation) : .client
    if !isNode {
      clientCount += 1
      timed.removeAll { $0 == connection }
    }
    outputs.send(own, on: connection)
    return true
  }

  private var shuttingDown: Goaway { Goaway(.shuttingDown, Refusals.shuttingDown(node).message) }

  private var refusalOfClient: Goaway? {
    if dismissalEndsAt != nil { return shuttingDown }
    guard clientCount >= clientLimit else { return nil }
    return Goaway(
      .tooManyClients,
      "node \(node.rawValue) serves \(clientLimit) clients and has files for no more: raise its "
        + "limit of open files, or use fewer connections")
  }

  /// What came is no frame, or the payload of one that can't be decoded.
  mutating func unreadable(
    _ connection: ConnectionID, _ error: WireError, now: Instant, _ outputs: inout NodeOutputs
  ) {
    let action = links[connection]?.link.protocolViolation(error, now: now) ?? .none
    carryOut(action, connection, now: now, &outputs)
  }

  mutating func closed(_ connection: ConnectionID, now: Instant, _ outputs: inout NodeOutputs) {
    let action = links[connection]?.link.closed(isRefused: false, now: now) ?? .none
    carryOut(action, connection, now: now, &outputs)
  }

  mutating func tick(now: Instant, _ outputs: inout NodeOutputs) {
    if let dismissalEndsAt, now >= dismissalEndsAt {
      for client in clients { hangUp(client, now: now, &outputs) }
    }
    // Ended ones leave the list while it is walked.
    for connection in timed {
      guard let at = links.index(forKey: connection),
        let action = links.values[at].tickIfDue(now: now)
      else { continue }
      carryOut(action, connection, now: now, &outputs)
    }
  }

  /// There are as many connections as there may be, and one more wants in: closes the oldest that
  /// has said no HELLO. One that has just come is given time, since where many come at once their
  /// HELLOs are not read yet. True where there is room now.
  mutating func makeRoom(now: Instant, _ outputs: inout NodeOutputs) -> Bool {
    guard let oldest = timed.first(where: { links[$0]?.party == .unknown }),
      let since = links[oldest]?.since, now - since >= Limits.helloTimeoutWhenFull
    else { return false }
    hangUp(oldest, now: now, &outputs)
    return true
  }

  /// These nodes are to say HELLO again, and to be judged by it.
  mutating func hangUp(on nodes: [NodeID], now: Instant, _ outputs: inout NodeOutputs) {
    for connection in timed {
      guard case .node(let node, _)? = links[connection]?.party, nodes.contains(node) else {
        continue
      }
      hangUp(connection, now: now, &outputs)
    }
  }

  /// The node is about to end. Clients hang up when they have their answers: an ap write that met a
  /// closing connection could not be sent again, and its outcome would be unknown.
  mutating func dismissClients(now: Instant, _ outputs: inout NodeOutputs) {
    guard dismissalEndsAt == nil else { return }
    dismissalEndsAt = now + Self.dismissalTimeout
    let goaway = shuttingDown
    for client in clients {
      let action = links[client]?.link.leave(goaway, now: now) ?? .none
      carryOut(action, client, now: now, &outputs)
    }
  }

  private mutating func hangUp(
    _ connection: ConnectionID, now: Instant, _ outputs: inout NodeOutputs
  ) {
    let action = links[connection]?.link.hangUp(now: now) ?? .none
    carryOut(action, connection, now: now, &outputs)
  }

  private mutating func carryOut(
    _ action: LinkAction, _ connection: ConnectionID, now: Instant, _ outputs: inout NodeOutputs
  ) {
    switch action {
    case .end(let end): self.end(connection, end, &outputs)
    case .sendPing: outputs.sendPing(on: connection)
    case .sendGoaway(let goaway): outputs.send(goaway, on: connection)
    case .drain:
      // What was asked and has no answer yet is not waited for: the other side is leaving.
      let action = links[connection]?.link.drained(now: now) ?? .none
      carryOut(action, connection, now: now, &outputs)
    case .none, .open, .sendHello, .judge, .deliver, .sendPong: break
    }
  }

  private mutating func end(
    _ connection: ConnectionID, _ end: LinkEnd, _ outputs: inout NodeOutputs
  ) {
    guard let ended = links.removeValue(forKey: connection) else { return }
    if ended.party == .client {
      clientCount -= 1
      endedClients.append(connection)
    } else {
      timed.removeAll { $0 == connection }
    }
    switch end.transport {
    case .gone: break
    case .close: outputs.connections.append(.close(connection))
    case .closeAfter(let goaway):
      outputs.close(connection, saying: goaway)
      outputs.events.append(.connectionRefused(remote: ended.remote, goaway.message))
    }
  }
}
