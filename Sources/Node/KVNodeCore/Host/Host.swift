internal import KVBase
internal import KVCommand
internal import KVGossip
internal import KVLink
internal import KVLog
internal import KVPlacement
internal import KVRaft
internal import KVWire

/// The part of a node's core that exists once, regardless of the number of shards. It owns the
/// links to peers and clients, membership, the duties of the meta group's leader, log writes, disk
/// monitoring, log retention and periodic maintenance.
///
/// `NodeCore` calls the host for the inputs that concern these parts, such as ticks, connection
/// events and completed log writes. The results of applies, reads and snapshot steps go directly to
/// the shard. The host passes its decisions to the shard as `ShardInput`s.
struct Host: Sendable {
  /// Time after the start of a shutdown at which clients are asked to disconnect, even if the
  /// replicas still have work. Other nodes can keep this node busy indefinitely, and clients should
  /// be gone before the driver stops the node regardless.
  private static let drainTimeout = TimeAmount.seconds(5)
  private static let maintenanceInterval = TimeAmount.milliseconds(100)
  /// Maximum number of leaderships transferred to their preferred nodes per maintenance pass.
  private static let transfersPerPass = 4

  private let configuration: NodeConfiguration
  private var membership: Membership
  private var bootstrap: BootstrapProtocol
  private var peers: PeerDirectory
  private var inbound: InboundLinks
  private var members: MemberMonitor
  private var duties: MetaDuties
  private var log: NodeLog
  private var pressure = PressureMonitor()
  private(set) var transferRate = TransferRate()
  private(set) var gauges = NodeGauges()
  private var nextMaintenance: Instant
  private let startedAt: Instant
  private var shutdownAt: Instant?
  private var hasStarted = false
  private var participation: Participation
  private var rollbacks: RollbackDetector
  private var positions = PositionReports()
  private var startup = StartupMonitor()

  init(
    _ configuration: NodeConfiguration, recovery: NodeRecovery, map: ClusterMap,
    random: SeededRandom, now: Instant
  ) {
    var random = random
    self.configuration = configuration
    membership = Membership(configuration, isBlank: recovery.isBlank, map: map)
    bootstrap = BootstrapProtocol(configuration, holds: recovery.groups.map(\.group))
    peers = PeerDirectory(random: random.fork())
    inbound = InboundLinks(node: configuration.node, clientLimit: configuration.clientLimit)
    duties = MetaDuties(random: random.fork())
    members = MemberMonitor(configuration, random: random)
    log = NodeLog(configuration)
    rollbacks = RollbackDetector(configuration.history)
    participation = Participation(
      waitsForPeers: !recovery.isBlank && configuration.history.starts.count > 0)
    nextMaintenance = now
    startedAt = now
  }

  var isAdmitted: Bool { bootstrap.isAdmitted && participation.runsReplicas }
  var isShuttingDown: Bool { shutdownAt != nil }
  var haveClientsLeft: Bool { inbound.haveClientsLeft }
  var hasLeft: Bool { participation.hasLeft }
  var history: DirectoryHistory { rollbacks.history }
  var holdsPartitions: Bool { bootstrap.holdsPartitions }
  /// How far this node is in bootstrapping. Once the value is `active`, no input changes it.
  var bootstrapState: Hello.BootstrapState { membership.bootstrapState }
  mutating func update(_ bootstrapState: Hello.BootstrapState) { membership.update(bootstrapState) }
  var map: ClusterMap { membership.map }
  private var hasMajority: Bool { MutualRefusal.hasMajority(membership, peers, participation) }
  var clusterID: UInt64 { membership.clusterID }
  var clientCount: Int { inbound.clientCount }
  /// Removes and returns one client connection that has closed, or `nil` if all have been reported.
  mutating func nextEndedClient() -> ConnectionID? { inbound.nextEndedClient() }
  func peerReports(now: Instant) -> [NodeReport.Peer] {
    peers.reports(now: now, wiped: membership.wiped).map {
      var report = $0
      report.member = members.report(of: $0.node, now: now)
      return report
    }
  }
  /// Why the node cannot serve requests, according to `StartupMonitor`. Empty if that has no
  /// reason.
  var waitsFor: String { startup.text }
  func brokenLinkInvariant(now: Instant, isAfterTick: Bool) -> String? {
    peers.brokenInvariant(now: now, isAfterTick: isAfterTick)
      ?? inbound.brokenInvariant(now: now, isAfterTick: isAfterTick)
  }

  // MARK: Timers

  mutating func tick(
    _ gauges: NodeGauges, meta: MetaStatus, now: Now, _ shardInputs: inout [ShardInput],
    _ outputs: inout NodeOutputs
  ) {
    if !hasStarted { start(now: now.instant, &shardInputs, &outputs) }
    if let reason = participation.exitReason(now: now.instant) { outputs.fatal = reason }
    if participation.startIfReady(peers, now: now.instant) { shardInputs.append(.admitted) }
    rollbacks.saveIfDue(now: now.instant, &outputs)
    positions.send(to: peers, atOnce: false, now: now.instant, &outputs)
    if gauges.isUnderPressure != self.gauges.isUnderPressure {
      shardInputs.append(.pressure(gauges.isUnderPressure))
    }
    self.gauges = gauges
    pressure.tick(isUnderPressure: gauges.isUnderPressure, now: now.instant)
    inbound.tick(now: now.instant, &outputs)
    for change in peers.tick(hello: membership.hello, now: now.instant, &outputs) {
      apply(change, now: now.instant, &shardInputs, &outputs)
    }
    if let verifiable = membership.unverifiedPeers.takeChange(mapAsOf: meta.currentAsOf) {
      inbound.hangUp(on: verifiable, now: now.instant, &outputs)
      setPeers(now: now.instant, &shardInputs, &outputs)
    }
    guard participation.runsReplicas else { return }
    let news = members.tick(load: gauges.load, now: now, peers, &outputs)
    apply(news, now: now.instant, &shardInputs, &outputs)
    if bootstrap.admitIfReady(&shardInputs) { startup.mayHaveChanged() }
    if startup.isStale { updateWaitReason(now: now.instant, &shardInputs) }
    startup.tick(now: now.instant, &outputs)
    guard bootstrap.isAdmitted else {
      return retryAdmission(now: now.instant, &shardInputs, &outputs)
    }
    if !peers.nodes.isEmpty,
      let isStalled = log.checkDisk(now: now.instant, &outputs)
    {
      shardInputs.append(.diskStalled(isStalled))
    }
    log.sealIfDue(now: now.instant, &outputs)
    let budget = transferRate.tick(
      limit: map.transferBytesPerSecond, oldestWrite: log.oldestWrite,
      fastestWrite: log.fastestWrite ?? .zero,
      isUnderPressure: gauges.isUnderPressure, now: now.instant)
    shardInputs.append(.budget(budget))
    if now.instant >= nextMaintenance {
      nextMaintenance = now.instant + Self.maintenanceInterval
      maintain(meta, now: now.instant, &shardInputs, &outputs)
    }
  }

  /// Asks peers for admission again while this new node is not yet admitted. A peer may have joined
  /// a cluster since its last response, so the node periodically reconnects to exchange HELLO
  /// again.
  private mutating func retryAdmission(
    now: Instant, _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    bootstrap.tick(now: now, &outputs)
    guard let peer = bootstrap.nextPeerToQuery(now: now) else { return }
    let change = peers.dialAgain(peer, hello: membership.hello, now: now, &outputs)
    // This node closed the link only to exchange HELLO again, so do not log a disconnect event.
    if case .down = change { shardInputs.append(.peer(peer, nil, isRefusing: false)) }
  }

  private mutating func start(
    now: Instant, _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    hasStarted = true
    setPeers(now: now, &shardInputs, &outputs)
    guard isAdmitted else { return }
    shardInputs.append(.admitted)
  }

  /// Updates the set of peers from `Membership.others`. Addresses learned through gossip take
  /// precedence over those in the cluster map.
  private mutating func setPeers(
    now: Instant, _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    let before = peers.nodes
    members.set(membership, now: now)
    let gone = peers.set(
      members.addressed(membership.others), hello: membership.hello, now: now, &outputs)
    // Close the connections from removed nodes. If such a node reconnects, its HELLO is rejected
    // once the local cluster map is known to be current.
    inbound.hangUp(on: gone, now: now, &outputs)
    for node in gone {
      shardInputs.append(.peerRemoved(node))
      startup.clear(node)
    }
    for node in peers.nodes where !before.contains(node) {
      shardInputs.append(.peer(node, nil, isRefusing: false))
    }
  }

  /// Recomputes why the node cannot serve yet, and notifies the shard if the reason changed.
  private mutating func updateWaitReason(now: Instant, _ shardInputs: inout [ShardInput]) {
    let hasChanged = startup.update(
      isAdmitted: bootstrap.isAdmitted, isBootstrapped: map.isBootstrapped,
      unreachable: peers.unreachable,
      others: peers.nodes.count, now: now)
    if hasChanged { shardInputs.append(.waiting(for: startup.text)) }
  }

  private mutating func maintain(
    _ meta: MetaStatus, now: Instant, _ shardInputs: inout [ShardInput],
    _ outputs: inout NodeOutputs
  ) {
    shardInputs.append(.suspected(peers.nodes.filter { members.isSuspected($0) }))
    // A fenced node (one that is banned from the cluster) only gives up its leaderships. It skips
    // the remaining maintenance, because the contents of its data directory must not change.
    guard !participation.isFenced else { return shardInputs.append(.transferAllLeadership) }
    shardInputs.append(
      isShuttingDown ? .transferAllLeadership : .balance(transfers: Self.transfersPerPass))
    shardInputs.append(.checkProgress)
    if pressure.isSustained(now: now), !isShuttingDown { shardInputs.append(.shedLeadership) }
    membership.saveClusterID(&outputs)
    if !meta.leads { duties.leadershipEnded() }
    if meta.leads, meta.isIdle, !isShuttingDown {
      let command = duties.next(map, peers, own: configuration, now: now)
      if let command { shardInputs.append(.propose(command)) }
    }
    // Act only on a cluster map that is known to be current since this process started. After a
    // crash, the map on disk may still list replicas that have since left this node.
    let isCurrent = meta.currentAsOf.map { $0 >= startedAt } ?? false
    if isCurrent { bootstrap.makeReplicas(map, &shardInputs) }
    shardInputs.append(.reconcileWithMap(isCurrent: isCurrent))
    shardInputs.append(.dropRecords)
    log.flushIfDue(gauges, now: now, &outputs)
  }

  // MARK: Log

  var mayWrite: Bool { log.mayWrite }

  mutating func write(_ batch: LogBatch, now: Instant, _ outputs: inout NodeOutputs) {
    log.write(batch, now: now, &outputs)
  }

  mutating func nextPersisted(through number: UInt64, now: Instant) -> LogWrites.Finished? {
    log.nextPersisted(through: number, now: now)
  }

  mutating func logIsDurable(to end: LogPosition, now: Instant, _ outputs: inout NodeOutputs) {
    positions.persisted(end)
    positions.send(to: peers, atOnce: isShuttingDown, now: now, &outputs)
  }

  mutating func historySaved() { rollbacks.saved() }

  mutating func stateFlushed(_ groups: [FlushedGroup], _ shardInputs: inout [ShardInput]) {
    log.stateFlushed(groups, gauges, &shardInputs)
  }

  // MARK: Cluster map

  /// Called when the local meta group replica has applied a new version of the cluster map.
  mutating func mapApplied(
    _ map: ClusterMap, now: Instant, _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    let own = configuration.node
    if map.member(own)?.lostDirectoryIDs.contains(configuration.directoryID) ?? false {
      fence(because: Membership.replaced(own).message, .declaredLost, now: now, &shardInputs)
    }
    guard !participation.isFenced else { return }
    log.mapChanged(from: membership.map, to: map, now: now)
    membership.update(map)
    membership.saveClusterID(&outputs)
    startup.mayHaveChanged()
    shardInputs.append(.map(map))
    setPeers(now: now, &shardInputs, &outputs)
    // Disconnect nodes that still run on a data directory that was declared lost. They find out
    // when they reconnect and are rejected.
    for member in map.members {
      let isLinked = member.lostDirectoryIDs.contains {
        !inbound.connections(of: member.node, directoryID: $0).isEmpty
      }
      if isLinked { closeLinks(of: member.node, now: now, &shardInputs, &outputs) }
    }
  }

  // MARK: Gossip

  /// Handles a gossip datagram. One that cannot be decoded is ignored, because it is foreign or was
  /// corrupted in transit.
  mutating func receive(
    datagram: Bytes, now: Now, _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    try? receive(gossip: datagram, by: .datagram, now: now, &shardInputs, &outputs)
  }

  mutating func receive(
    gossip: Bytes, by transport: GossipOutputs.Transport, now: Now,
    _ shardInputs: inout [ShardInput],
    _ outputs: inout NodeOutputs
  ) throws(WireError) {
    // Do not gossip before peers have accepted this node. It may be running on a copy of a data
    // directory, and must not advertise its address in place of the original's.
    guard participation.runsReplicas else { return }
    let news = try members.receive(gossip, by: transport, now: now, peers, &outputs)
    apply(news, now: now.instant, &shardInputs, &outputs)
  }

  mutating func gossipNumberSaved(_ number: UInt64) { members.gossipNumberSaved(number) }

  /// Acts on gossip changes: updates the addresses of peers that moved, and dials peers that came
  /// back up, subject to rate limits.
  private mutating func apply(
    _ news: GossipChanges, now: Instant, _ shardInputs: inout [ShardInput],
    _ outputs: inout NodeOutputs
  ) {
    if !news.moved.isEmpty { setPeers(now: now, &shardInputs, &outputs) }
    for node in news.appeared {
      peers.appeared(node, hello: membership.hello, now: now, &outputs)
    }
  }

  // MARK: Links

  mutating func accepted(_ connection: ConnectionID, from remote: String, now: Instant) {
    inbound.accepted(connection, from: remote, now: now)
  }

  mutating func opened(
    _ connection: ConnectionID, now: Instant, _ outputs: inout NodeOutputs
  ) {
    peers.opened(connection, hello: membership.hello, now: now, &outputs)
  }

  mutating func progressed(_ connection: ConnectionID, now: Instant) {
    if !peers.progressed(connection, now: now) { inbound.progressed(connection, now: now) }
  }

  /// Handles a received frame. Link-level frames are consumed. For other frames, the result is the
  /// delivery target.
  mutating func receive(
    _ frame: Frame, on connection: ConnectionID, now: Instant, _ shardInputs: inout [ShardInput],
    _ outputs: inout NodeOutputs
  ) -> InboundLinks.Delivery {
    guard peers.owns(connection) else {
      let delivery = inbound.receive(frame, on: connection, now: now, &outputs)
      if case .report(let node, let directoryID) = delivery {
        rollbacks.receive(frame, from: node, directoryID: directoryID, now: now)
        shardInputs.append(.peerContact(node))
      }
      return delivery
    }
    if let node = peers.node(at: connection) { shardInputs.append(.peerContact(node)) }
    let change = peers.receive(
      frame, on: connection, hello: membership.hello, now: now, &outputs)
    apply(change, now: now, &shardInputs, &outputs)
    return .none
  }

  /// Validates the HELLO on an inbound connection, then accepts or rejects the connection.
  ///
  /// - Parameter mapAsOf: The local cluster map includes everything that was committed at this
  ///   time; `nil` if unknown.
  mutating func validate(
    _ hello: Hello, on connection: ConnectionID, mapAsOf: Instant?, now: Instant,
    _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    var problem =
      switch hello.role {
      case .client: membership.problem(withClient: hello)
      case .node:
        membership.problem(withDialing: hello, mapAsOf: mapAsOf, now: now)
          ?? checkForRollback(hello, now: now, &shardInputs, &outputs)
      }
    if problem?.reason.isFinal == true, !hasMajority {
      problem?.unconfirmedSender = membership.hello
    }
    let isAccepted = inbound.decide(
      connection, hello, problem, own: membership.hello, now: now, &outputs)
    if isAccepted, hello.role == .node {
      peers.appeared(hello, hello: membership.hello, now: now, &outputs)
    }
  }

  /// Checks a member's data directory for a rollback or a duplicate. Returns the GOAWAY that
  /// rejects the member, or `nil` to accept it.
  private mutating func checkForRollback(
    _ hello: Hello, now: Instant, _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) -> Goaway? {
    let open = inbound.connections(of: hello.node, directoryID: hello.directoryID)
    switch rollbacks.validate(hello, open: open, now: now, &outputs) {
    case .refused(let problem): return problem
    case .restarted: closeLinks(of: hello.node, now: now, &shardInputs, &outputs)
    case .known: break
    }
    return nil
  }

  /// Closes the established links to and from `node`. If the outbound link was established, it is
  /// dialed again immediately.
  private mutating func closeLinks(
    of node: NodeID, now: Instant, _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    inbound.hangUp(on: [node], now: now, &outputs)
    let change = peers.dialAgain(node, hello: membership.hello, now: now, &outputs)
    apply(change, now: now, &shardInputs, &outputs)
  }

  mutating func unreadable(
    _ connection: ConnectionID, _ error: WireError, now: Instant, _ shardInputs: inout [ShardInput],
    _ outputs: inout NodeOutputs
  ) {
    guard peers.owns(connection) else {
      return inbound.unreadable(connection, error, now: now, &outputs)
    }
    let change = peers.unreadable(
      connection, error, hello: membership.hello, now: now, &outputs)
    apply(change, now: now, &shardInputs, &outputs)
  }

  mutating func closed(
    _ connection: ConnectionID, isRefused: Bool, because: String?, now: Instant,
    _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    guard peers.owns(connection) else {
      return inbound.closed(connection, now: now, &outputs)
    }
    let change = peers.closed(
      connection, isRefused: isRefused, hello: membership.hello, now: now, &outputs)
    apply(change, because: because, now: now, &shardInputs, &outputs)
  }

  mutating func makeRoom(now: Instant, _ outputs: inout NodeOutputs) -> Bool {
    inbound.makeRoom(now: now, &outputs)
  }

  private mutating func apply(
    _ change: PeerDirectory.Change, because: String? = nil, isReportable: Bool = true,
    now: Instant,
    _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    if case .none = change { return }
    startup.mayHaveChanged()
    switch change {
    case .none: return
    case .validate(let node, let hello):
      let problem =
        membership.problem(withDialed: hello, expected: node)
        ?? checkForRollback(hello, now: now, &shardInputs, &outputs)
      let decision = peers.decide(node, hello, problem, own: membership.hello, now: now, &outputs)
      let isReportable = !bootstrap.isUnaware(node)
      if case .up = decision {
        bootstrap.peerAccepted(node, hello.bootstrapState, now: now, &outputs)
      }
      apply(decision, isReportable: isReportable, now: now, &shardInputs, &outputs)
    case .up(let node, let connection):
      shardInputs.append(.peer(node, connection, isRefusing: false))
      if isReportable { outputs.events.append(.peer(node, connected: true)) }
      startup.clear(node)
      positions.linkOpened(peers, now: now, &outputs)
      participation.peerChecked(node)
    case .down(let node, let end):
      shardInputs.append(.peer(node, nil, isRefusing: end.cause == .refused))
      if end.wasReady { outputs.events.append(.peer(node, connected: false)) }
      let end = MutualRefusal.resolve(end, from: node, membership, rollbacks)
      handleLinkEnd(end, of: node, because: because, now: now, &shardInputs, &outputs)
    }
    if participation.startIfReady(peers, now: now) { shardInputs.append(.admitted) }
  }

  private mutating func handleLinkEnd(
    _ end: LinkEnd, of node: NodeID, because: String?, now: Instant,
    _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    var severity = NodeEvent.Severity.warning
    if case .goaway(let goaway) = end.cause, goaway.reason == .cannotValidateYet {
      bootstrap.decisionDeferred(by: node)
      // Log at info level only, because the peer is asked again and usually accepts shortly.
      severity = .info
    } else {
      participation.peerChecked(node)
    }
    let warning = startup.ended(end, node, at: peers.address(of: node), because: because)
    guard let warning else { return }
    if case .goaway(let goaway) = end.cause, goaway.reason.isFinal {
      // The rejection is final, so retrying is pointless and the node must stop.
      guard membership.bootstrapState == .active else { return outputs.fatal = warning }
      let cause: Participation.FenceCause =
        switch goaway.reason {
        case .rolledBack: .rolledBack
        case .notAMember where membership.hasMovedAllData: .left
        default: .declaredLost
        }
      fence(because: warning, cause, now: now, &shardInputs)
    } else {
      outputs.events.append(.note(severity, warning))
    }
  }

  /// Fences this node because the cluster has removed or rejected it. The node serves no further
  /// requests and then exits.
  private mutating func fence(
    because reason: String, _ cause: Participation.FenceCause, now: Instant,
    _ shardInputs: inout [ShardInput]
  ) {
    guard !participation.isFenced else { return }
    let reason =
      clusterID == 0 || cause == .left ? reason : "\(reason). \(DirectoryAdvice.setAside)"
    participation.fence(because: reason, cause, now: now)
    // Record the ban on disk only if the node knows its cluster ID. Otherwise it may merely have
    // been started with the wrong `--peers`.
    if clusterID != 0 { rollbacks.fence(because: reason, now: now) }
    shardInputs.append(.fenced)
  }

  /// Asks clients to disconnect if the node is about to exit. That is the case if the node is
  /// fenced (banned from the cluster), or if it is shutting down and has either finished its work
  /// or exceeded `drainTimeout`.
  ///
  /// - Parameter areReplicasDrained: The node is shutting down and its replicas have no work left.
  mutating func dismissClientsIfDue(
    areReplicasDrained: Bool, now: Instant, _ outputs: inout NodeOutputs
  ) {
    let isOverdue = shutdownAt.map { now - $0 >= Self.drainTimeout } ?? false
    guard participation.isFenced || areReplicasDrained || isOverdue else { return }
    inbound.dismissClients(now: now, &outputs)
  }

  mutating func beginShutdown(
    now: Instant, _ shardInputs: inout [ShardInput], _ outputs: inout NodeOutputs
  ) {
    guard !isShuttingDown else { return }
    members.stop(peers, &outputs)
    positions.send(to: peers, atOnce: true, now: now, &outputs)
    shutdownAt = now
    shardInputs.append(.shutdown)
    shardInputs.append(.transferAllLeadership)
  }

  #if PlantedFaults
    mutating func plant(_ fault: PlantedFault) {
      peers.plant(fault)
      rollbacks.plantedFault = fault
      membership.plantedFault = fault
      bootstrap.plantedFault = fault
      if fault == .formsWithoutAsking { bootstrap.skipQueries() }
    }
  #endif
}
