internal import KVAccess
internal import KVBase
internal import KVCommand
internal import KVLink
internal import KVNodeContract
internal import KVWire

/// The links of a node in both directions. Routes each connection event to the outbound or inbound
/// link, and accepts a HELLO only if access control, `Membership` and the `RollbackDetector` do. A
/// change in the state of an outbound link is returned for the host to act on.
struct NodeLinks: Sendable {
  typealias Change = PeerDirectory.Change

  var peers: PeerDirectory
  var inbound: InboundLinks
  var rollbacks: RollbackDetector
  private(set) var network: NetworkMonitor = NetworkMonitor()
  private var positions = PositionReports()
  private let tlsMode: TLSMode
  /// The revocations in the current cluster map.
  var revocations: Revocations = .init()

  init(_ configuration: NodeConfiguration, random: SeededRandom) {
    peers = PeerDirectory(random: random)
    inbound = InboundLinks(node: configuration.node, clientLimit: configuration.clientLimit)
    rollbacks = RollbackDetector(configuration.lineage)
    tlsMode = configuration.security.mode
  }

  mutating func tick(hello: Hello, now: Instant, _ outputs: inout NodeOutputs) -> [Change] {
    rollbacks.saveIfDue(now: now, &outputs)
    positions.send(to: peers, atOnce: false, now: now, &outputs)
    inbound.tick(now: now, &outputs)
    return peers.tick(hello: hello, now: now, &outputs)
  }

  /// Returns whether `network.times` has changed.
  mutating func measureNetwork(now: Instant) -> Bool {
    let own: (roundTrip: TimeAmount, delays: QueueDelays) = peers.queues.measure(now: now)
    var delays: QueueDelays = exchange(&inbound.reportedDelays, with: QueueDelays())
    delays.raise(to: own.delays)
    var waits: [NetworkTimes.LinkWait] = []
    for node in own.delays.data > .zero ? peers.nodes : [] {
      let wait = peers.connection(to: node).flatMap { peers.queues.expectedWait(on: $0, now: now) }
      if let wait { waits.append(NetworkTimes.LinkWait(to: node, wait)) }
    }
    guard network.update(roundTrip: own.roundTrip, delays, waits, now: now) else { return false }
    rollbacks.roundTrip = network.times.roundTrip
    return true
  }

  /// The `Vitals` that concern the network.
  func vitals(in map: ClusterMap) -> OwnVitals {
    let senders: [NodeID] = inbound.nodes
    var own = OwnVitals(network: Vitals())
    var roundTrips: [TimeAmount] = [.zero]
    var voters: Int = 1
    for node in peers.nodes {
      let isVoter: Bool = map.hasVoter(on: node)
      if isVoter { voters += 1 }
      if senders.contains(node),
        let time = peers.connection(to: node).flatMap(peers.queues.roundTrip)
      {
        if isVoter { roundTrips.append(time) }
      } else {
        own.network.unreachable.append(node)
        if !isVoter { own.absentNonvoters += 1 }
      }
    }
    if roundTrips.count > voters / 2 { own.network.roundTrip = roundTrips.sorted()[voters / 2] }
    return own
  }

  // MARK: Connection events

  /// The node on the other side of an outbound or an accepted inbound connection.
  func node(at connection: ConnectionID) -> NodeID? {
    peers.node(at: connection) ?? inbound.node(at: connection)
  }

  mutating func secured(_ connection: ConnectionID, _ channel: ChannelSecurity) {
    peers.secured(connection, channel)
    inbound.secured(connection, channel)
  }

  mutating func progressed(_ connection: ConnectionID, now: Instant) {
    if !peers.progressed(connection, now: now) { inbound.progressed(connection, now: now) }
  }

  mutating func receive(
    _ frame: Frame, inbound connection: ConnectionID, now: Instant,
    _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) -> Delivery {
    let delivery = inbound.receive(frame, on: connection, now: now, &outputs)
    if case .report(let node, let directoryID) = delivery {
      rollbacks.receive(frame, from: node, directoryID: directoryID, now: now)
      workerInputs.append(.peerContact(node))
    }
    return delivery
  }

  mutating func receive(
    _ frame: Frame, outbound connection: ConnectionID, hello: Hello, now: Instant,
    _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) -> Change {
    guard let node = peers.node(at: connection) else { return .none }
    if peers.channel(to: node).refusal(ofDialed: node, mode: tlsMode, revocations) == nil {
      workerInputs.append(.peerContact(node))
    } else if frame.type != .hello {
      // A GOAWAY can stop this node, so the link must not see one from an impostor. A HELLO is
      // rejected by `validate`.
      let error = WireError.invalid("peer certificate: it is not that node's; check --peers")
      return peers.unreadable(connection, error, hello: hello, now: now, &outputs)
    }
    return peers.receive(frame, on: connection, hello: hello, now: now, &outputs)
  }

  mutating func unreadable(
    _ connection: ConnectionID, _ error: WireError, hello: Hello, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Change {
    guard peers.owns(connection) else {
      inbound.unreadable(connection, error, now: now, &outputs)
      return .none
    }
    return peers.unreadable(connection, error, hello: hello, now: now, &outputs)
  }

  mutating func closed(
    _ connection: ConnectionID, isRefused: Bool, hello: Hello, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Change {
    guard peers.owns(connection) else {
      inbound.closed(connection, now: now, &outputs)
      return .none
    }
    return peers.closed(connection, isRefused: isRefused, hello: hello, now: now, &outputs)
  }

  // MARK: Validating HELLO

  /// Validates the HELLO on an inbound connection, then accepts or rejects the connection.
  ///
  /// - Parameter mapAsOf: The local cluster map includes everything that was committed at this
  ///   time; `nil` if unknown.
  mutating func validate(
    _ hello: Hello, on connection: ConnectionID, _ gate: inout AccessGate,
    _ membership: inout Membership, _ participation: borrowing Participation, mapAsOf: Instant?,
    now time: Now, _ outputs: inout NodeOutputs
  ) -> Change {
    let own = membership.hello
    let now = time.instant
    // Authenticate first, because the other checks record the HELLO and describe the cluster.
    let (channel, remote) = inbound.origin(of: connection)
    if let refusal = gate.admit(hello, on: connection, channel, remote: remote, now: time, &outputs)
    {
      _ = inbound.decide(connection, hello, refusal, own: own, now: now, &outputs)
      return .none
    }
    var change = Change.none
    var problem =
      switch hello.role {
      case .client: membership.problem(withClient: hello)
      case .node: membership.problem(withDialing: hello, mapAsOf: mapAsOf, now: now)
      }
    if problem == nil, hello.role == .node {
      (problem, change) = checkForRollback(hello, own: own, now: now, &outputs)
    }
    if problem?.reason.isFinal == true, !MutualRefusal.hasMajority(membership, peers, participation)
    {
      problem?.unconfirmedSender = own
    }
    let isAccepted = inbound.decide(connection, hello, problem, own: own, now: now, &outputs)
    if !isAccepted { gate.remove(connection) }
    if isAccepted, hello.role == .node { peers.appeared(hello, hello: own, now: now, &outputs) }
    return change
  }

  /// Validates the HELLO with which `node` responded on the outbound link, then accepts or rejects
  /// the link.
  mutating func validate(
    _ hello: Hello, dialed node: NodeID, _ membership: borrowing Membership, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Change {
    let own = membership.hello
    // The outbound link is not established yet, so the rollback check cannot change it.
    let problem =
      peers.channel(to: node).refusal(ofDialed: node, mode: tlsMode, revocations)
      ?? membership.problem(withDialed: hello, expected: node)
      ?? checkForRollback(hello, own: own, now: now, &outputs).problem
    let change = peers.decide(node, hello, problem, own: own, now: now, &outputs)
    if case .up = change { positions.linkOpened(peers, now: now, &outputs) }
    return change
  }

  /// Checks a member's data directory for a rollback or a duplicate. Returns the GOAWAY that
  /// rejects the member, if any. Closes the links to the member's previous process.
  private mutating func checkForRollback(
    _ hello: Hello, own: Hello, now: Instant, _ outputs: inout NodeOutputs
  ) -> (problem: Goaway?, change: Change) {
    let open = inbound.connections(of: hello.node, directoryID: hello.directoryID)
    switch rollbacks.validate(hello, open: open, now: now, &outputs) {
    case .refused(let problem): return (problem, .none)
    case .restarted: return (nil, closeLinks(of: hello.node, hello: own, now: now, &outputs))
    case .known: return (nil, .none)
    }
  }

  // MARK: Rollback detection

  /// Reports the durable log length to peers. `end` is the new length, if it has changed.
  mutating func reportPosition(
    _ end: LogPosition = .zero, atOnce: Bool, now: Instant, _ outputs: inout NodeOutputs
  ) {
    positions.persisted(end)
    positions.send(to: peers, atOnce: atOnce, now: now, &outputs)
  }

  // MARK: Peers

  /// Reconnects to `node` in order to exchange HELLO again, so no disconnect event is logged.
  mutating func dialAgain(
    _ node: NodeID, hello: Hello, now: Instant, _ workerInputs: inout [WorkerInput],
    _ outputs: inout NodeOutputs
  ) {
    guard case .down = peers.dialAgain(node, hello: hello, now: now, &outputs) else { return }
    workerInputs.append(.peer(node, nil, isRefusing: false))
  }

  /// Replaces the set of peers, and returns the removed ones.
  mutating func setPeers(
    _ others: [(node: NodeID, address: String)], hello: Hello, now: Instant,
    _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) -> [NodeID] {
    let before = peers.nodes
    let gone = peers.set(others, hello: hello, now: now, &outputs)
    // Close the connections from removed nodes. If such a node reconnects, its HELLO is rejected
    // once the local cluster map is known to be current.
    inbound.hangUp(on: gone, now: now, &outputs)
    for node in gone { workerInputs.append(.peerRemoved(node)) }
    for node in peers.nodes where !before.contains(node) {
      workerInputs.append(.peer(node, nil, isRefusing: false))
    }
    return gone
  }

  /// Disconnects `member` if it runs a build that does not support the cluster's version, or if its
  /// record has changed from `old` and does not name the connected data directory. The directory
  /// may have been declared lost or removed. Its HELLO is validated again when it reconnects.
  mutating func closeIfExcluded(
    _ member: MemberRecord, was old: MemberRecord?, _ membership: borrowing Membership,
    now: Instant, _ outputs: inout NodeOutputs
  ) -> Change {
    let node = member.node
    let isAbsentFounder = member.directoryID == 0 && !member.isExpected
    let isUnregistered =
      member != old && !isAbsentFounder
      && (inbound.directoryIDs(of: node) + [peers.advertised(by: node).directoryID]).contains {
        $0 != 0 && $0 != member.directoryID
      }
    guard isUnregistered || inbound.nodes(olderThan: membership.map.version).contains(node) else {
      return .none
    }
    peers.forgetDirectory(of: node)
    return closeLinks(of: node, hello: membership.hello, now: now, &outputs)
  }

  /// Closes the established links to and from `node`. If the outbound link was established, it is
  /// dialed again immediately.
  private mutating func closeLinks(
    of node: NodeID, hello: Hello, now: Instant, _ outputs: inout NodeOutputs
  ) -> Change {
    inbound.hangUp(on: [node], now: now, &outputs)
    return peers.dialAgain(node, hello: hello, now: now, &outputs)
  }
}
