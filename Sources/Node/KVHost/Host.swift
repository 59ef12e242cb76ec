package import KVAccess
package import KVBase
package import KVCommand
package import KVGossip
internal import KVLink
internal import KVLog
package import KVNodeContract
internal import KVPlacement
internal import KVRaft
package import KVWire

/// The part of a node's core that exists once, regardless of the number of workers. It routes
/// inputs to its parts: the links to peers and clients, membership, readiness, gossip, the log and
/// periodic maintenance.
///
/// `NodeCore` calls the host for the inputs that concern these parts, such as ticks, connection
/// events and completed log writes. The results of applies, reads and snapshot steps go directly to
/// the worker. The host passes its decisions to the worker as `WorkerInput`s.
package struct Host: Sendable {
  /// Time after the start of a shutdown at which clients are asked to disconnect, even if the
  /// replicas still have work. Other nodes can keep this node busy indefinitely, and clients should
  /// be gone before the driver stops the node regardless.
  private static let drainTimeout = TimeAmount.seconds(5)

  private let configuration: NodeConfiguration
  private var membership: Membership
  private var links: NodeLinks
  private var readiness: Readiness
  private var members: MemberMonitor
  private var maintenance: Maintenance
  private var log: NodeLog
  private var resources: ResourceMonitor
  private var transferRate = TransferRate()
  private var idleness: IdleDetector
  private var pauses: PauseDetector
  private var shutdownAt: Instant?
  private var hasStarted = false
  private let layout: PassedByAddress = nil

  package init(
    _ configuration: NodeConfiguration, recovery: NodeRecovery, map: ClusterMap,
    random: SeededRandom, now: Instant
  ) {
    var random = random
    self.configuration = configuration
    membership = Membership(configuration, isBlank: recovery.isBlank, map: map)
    membership.joiningMove = recovery.joiningMove(of: configuration.node)
    links = NodeLinks(configuration, random: random.fork())
    links.revocations = map.access.revocations
    readiness = Readiness(configuration, recovery: recovery)
    maintenance = Maintenance(configuration, random: random.fork(), now: now)
    members = MemberMonitor(configuration, random: random)
    log = NodeLog(configuration)
    resources = ResourceMonitor(configuration)
    pauses = PauseDetector(configuration.raft)
    idleness = IdleDetector(now: now)
    transferRate.setMoves(map.moveNumbers, now: now)
  }

  // MARK: Status

  package var isAdmitted: Bool {
    readiness.bootstrap.isAdmitted && readiness.participation.runsReplicas
  }
  package var isShuttingDown: Bool { shutdownAt != nil }
  package var haveClientsLeft: Bool { links.inbound.haveClientsLeft }
  package var hasLeft: Bool { readiness.participation.hasLeft }
  package var holdsPartitions: Bool { readiness.bootstrap.holdsPartitions }

  /// Why the node cannot serve requests, according to `StartupMonitor`. Empty if that has no
  /// reason.
  package var waitsFor: String { readiness.waitsFor }

  package var map: ClusterMap { membership.map }
  package var clusterID: UInt64 { membership.clusterID }
  package var lineage: DirectoryLineage { links.rollbacks.lineage }
  package var clientCount: Int { links.inbound.clientCount }

  package var gauges: NodeGauges { resources.gauges }
  package var diskAlarms: [Alarm] { resources.space.alarm.map { [$0] } ?? [] }
  package var ballastBytes: UInt64? { resources.space.ballastBytes }
  package var transferBytesPerSecond: Int { transferRate.bytesPerSecond }

  /// The number of groups that still have to replace a voter on a lost disk of this node. A group
  /// that has lost its majority with that disk is left out, because its move never finishes.
  package var refillingVoters: Int {
    guard let member = map.member(configuration.node), member.firstMove > 0 else { return 0 }
    return map.replicaSets.count { set in
      set.voters.contains(where: member.hasLost)
        && map.members.live(of: set.voters).count * 2 > set.voters.count
    }
  }

  package var vitals: OwnVitals {
    var own: OwnVitals = links.vitals(in: map)
    own.syncs = log.syncTimes.waits
    // An earlier release neither reports its pauses nor decodes those of a peer.
    if map.version >= .sixth { own.pauses = resources.pauses.meter.waits }
    own.isBusy = resources.gauges.load >= HostLimits.busyLoad
    return own
  }

  package var etcdURLs: [(NodeID, EtcdURL)] { links.peers.etcdURLs }

  package mutating func setTransfersUrgent(_ isUrgent: Bool) { transferRate.isUrgent = isUrgent }
  package mutating func dataRequested() { idleness.countRequest() }

  package mutating func redisPortClosed() { membership.hasClosedRedis = true }

  /// The peers that have announced a Redis port to this process. A lost link or a suspicion counts
  /// only for the `failed` ones.
  package func redisPeers(failed: [NodeID], now: Instant) -> [RedisNodes.Node] {
    let closed = links.inbound.nodes(with: Hello.hasClosedRedis)
    return peerReports(now: now).compactMap { peer in
      guard let address = links.peers.redis(of: peer.node) else { return nil }
      var node = RedisNodes.Node(peer.node, at: address)
      node.isSuspect = failed.contains(peer.node)
      node.isConnected = (peer.link == .connected || !node.isSuspect) && !closed.contains(peer.node)
      return node
    }
  }

  package func peerReports(now: Instant) -> [NodeReport.Peer] {
    links.peers.reports(now: now, wiped: membership.wiped).map {
      var report = $0
      report.member = members.report(of: $0.node, now: now, links.peers)
      return report
    }
  }

  /// How far this node is in bootstrapping. Once the value is `active`, no input changes it. Like
  /// `mayWrite`, it is on the path of every request, and is `mutating` only so that a caller in
  /// another module does not copy the host first.
  package var bootstrapState: Hello.BootstrapState { mutating get { membership.bootstrapState } }

  package mutating func update(_ bootstrapState: Hello.BootstrapState) {
    let old = membership.bootstrapState
    requireInvariant(
      !hasStarted || old != .active || bootstrapState == .active,
      "the bootstrap state went from \(old) to \(bootstrapState)")
    membership.update(bootstrapState)
  }

  // MARK: Invariants

  package func checkInvariants() {
    guard hasStarted else { return }
    let broken = HostInvariants.brokenInvariant(
      of: links, and: transferRate, on: configuration.node, under: map)
    if let broken { requireInvariant(false, broken) }
  }

  package func brokenLinkInvariant(now: Instant, isAfterTick: Bool) -> String? {
    links.peers.brokenInvariant(now: now, isAfterTick: isAfterTick)
      ?? links.inbound.brokenInvariant(now: now, isAfterTick: isAfterTick)
  }

  // MARK: Timers

  package mutating func tick(
    _ gauges: NodeGauges, meta: MetaStatus, now: Now, _ workerInputs: inout [WorkerInput],
    _ outputs: inout NodeOutputs
  ) {
    if let pause = pauses.tick(now: now.instant) {
      links.peers.exclude(pause)
      links.inbound.exclude(pause)
      log.exclude(pause)
      maintenance.exclude(pause)
    }
    if !hasStarted {
      hasStarted = true
      setPeers(now: now.instant, &workerInputs, &outputs)
      if isAdmitted { workerInputs.append(.admitted) }
    }
    if let reason = readiness.participation.exitReason(now: now.instant) { outputs.fatal = reason }
    readiness.startIfReady(links.peers, now: now.instant, &workerInputs)

    resources.observe(gauges, &workerInputs, &outputs)
    resources.pauses.tick(gauges, now: now.instant)
    maintenance.tick(
      isUnderPressure: gauges.isUnderPressure, grace: log.load.grace(now: now.instant),
      now: now.instant, &outputs)
    tickLinks(mapAsOf: meta.currentAsOf, now: now.instant, &workerInputs, &outputs)

    guard readiness.participation.runsReplicas else { return }
    idleness.tick(now: now.instant)
    let isIdle: Bool = idleness.isIdle && map.version >= .sixth
    let news = members.tick(load: gauges.load, isIdle: isIdle, now: now, links.peers, &outputs)
    apply(news, now: now.instant, &workerInputs, &outputs)
    tickAdmission(now: now.instant, &workerInputs, &outputs)

    guard readiness.bootstrap.isAdmitted else { return }
    tickLog(now: now.instant, &workerInputs, &outputs)
    if gauges.followsSleep { transferRate.slept() }
    transferRate.mayExceedLimit =
      isIdle && map.movePolicy.bytesPerSecond == 0 && members.areIdle(links.peers)
    let budget = transferRate.tick(
      limit: map.transferBytesPerSecond, oldestWrite: log.oldestWrite,
      fastestWrite: log.fastestWrite ?? .zero, isUnderPressure: gauges.isUnderPressure,
      now: now.instant)
    workerInputs.append(.budget(budget))

    guard maintenance.isDue(now: now.instant) else { return }
    runMaintenance(meta, now: now.instant, &workerInputs, &outputs)
  }

  private mutating func tickLinks(
    mapAsOf: Instant?, now: Instant, _ workerInputs: inout [WorkerInput],
    _ outputs: inout NodeOutputs
  ) {
    for change in links.tick(hello: membership.hello, now: now, &outputs) {
      apply(change, now: now, &workerInputs, &outputs)
    }
    if links.measureNetwork(now: now) {
      members.set(roundTrip: links.network.times.roundTrip)
      workerInputs.append(.network(links.network.times))
    }
    guard let verifiable = membership.unverifiedPeers.takeChange(mapAsOf: mapAsOf) else { return }
    links.inbound.hangUp(on: verifiable, now: now, &outputs)
    setPeers(now: now, &workerInputs, &outputs)
  }

  private mutating func tickAdmission(
    now: Instant, _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    let peer = readiness.tick(links.peers, membership.map, now: now, &workerInputs, &outputs)
    guard let peer else { return }
    links.dialAgain(peer, hello: membership.hello, now: now, &workerInputs, &outputs)
  }

  private mutating func tickLog(
    now: Instant, _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    if !links.peers.nodes.isEmpty, let isStalled = log.checkDisk(now: now, &outputs) {
      workerInputs.append(.diskStalled(isStalled))
    }
    log.sealIfDue(now: now, &outputs)
  }

  private mutating func runMaintenance(
    _ meta: MetaStatus, now: Instant, _ workerInputs: inout [WorkerInput],
    _ outputs: inout NodeOutputs
  ) {
    transferRate.observe(own: resources.gauges.load, peers: members.loads(of: links.peers.nodes))
    workerInputs.append(.suspected(links.peers.nodes.filter { members.isSuspected($0) }))
    // A fenced node (one that is banned from the cluster) only gives up its leaderships. It skips
    // the remaining maintenance, because the contents of its data directory must not change.
    guard !readiness.participation.isFenced else {
      return workerInputs.append(.transferAllLeadership)
    }
    membership.saveIdentity(&outputs)
    maintenance.run(
      meta, membership, links, &readiness, isShuttingDown: isShuttingDown, now: now, &workerInputs)
    if resources.space.level >= .full, !isShuttingDown { workerInputs.append(.shedLeadership) }
    log.flushIfDue(resources.gauges, now: now, &outputs)
  }

  /// Updates the set of peers from `Membership.others`. Addresses learned through gossip take
  /// precedence over those in the cluster map.
  private mutating func setPeers(
    now: Instant, _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    members.set(membership, now: now)
    let gone = links.setPeers(
      members.addressed(membership.others), hello: membership.hello, now: now, &workerInputs,
      &outputs)
    for node in gone { readiness.peerRemoved(node) }
  }

  // MARK: Log

  package var mayWrite: Bool { mutating get { log.mayWrite } }

  package var isSavingAccessTable: Bool { log.accessFlush != .done }

  package mutating func write(_ batch: LogBatch, now: Instant, _ outputs: inout NodeOutputs) {
    log.write(batch, now: now, &outputs)
  }

  package mutating func nextPersisted(through number: UInt64, now: Instant) -> FinishedWrite? {
    log.nextPersisted(through: number, now: now)
  }

  package mutating func logIsDurable(
    to end: LogPosition, now: Instant, _ outputs: inout NodeOutputs
  ) {
    links.reportPosition(end, atOnce: isShuttingDown, now: now, &outputs)
  }

  package mutating func lineageSaved() { links.rollbacks.saved() }

  package mutating func stateFlushed(
    _ groups: [FlushedGroup], _ workerInputs: inout [WorkerInput]
  ) {
    log.stateFlushed(groups, gauges, &workerInputs)
  }

  // MARK: Cluster map

  /// Called when the local meta group replica has applied a new version of the cluster map.
  package mutating func mapApplied(
    _ map: ClusterMap, now: Instant, _ workerInputs: inout [WorkerInput],
    _ outputs: inout NodeOutputs
  ) {
    let own = configuration.node
    if map.member(own)?.lostDirectoryIDs.contains(configuration.directoryID) ?? false {
      fence((Membership.replaced(own).message, .declaredLost), now: now, &workerInputs)
    }
    guard !readiness.participation.isFenced else { return }
    let old = membership.map
    log.mapChanged(from: old, to: map, now: now)
    membership.update(map)
    links.revocations = map.access.revocations
    transferRate.setMoves(map.moveNumbers, now: now)
    membership.saveIdentity(&outputs)
    readiness.mapChanged()
    workerInputs.append(.map(map))
    setPeers(now: now, &workerInputs, &outputs)
    for member in map.members {
      let change = links.closeIfExcluded(
        member, was: old.member(member.node), membership, now: now, &outputs)
      apply(change, now: now, &workerInputs, &outputs)
    }
  }

  // MARK: Upgrades

  /// It is `mutating` only so that a caller in another module does not copy the host first.
  package mutating func newestVersion(of client: ConnectionID) -> ClusterVersion {
    links.inbound.newestVersion(of: client)
  }

  /// Serves an upgrade request. `replicasAt` is the lowest version among the node's Raft replicas.
  package mutating func upgrade(
    _ action: UpgradeAction, replicasAt: ClusterVersion?, _ outputs: inout NodeOutputs
  ) -> UpgradeReport {
    membership.upgrade.perform(action, &outputs)
    return membership.upgrade.report(map, replicasAt: replicasAt)
  }

  package mutating func identitySaved(_ version: ClusterVersion) {
    membership.upgrade.identitySaved(version)
  }

  package mutating func upgradeHoldSaved(_ isHeld: Bool, _ outputs: inout NodeOutputs) {
    membership.upgrade.holdSaved(isHeld, &outputs)
  }

  // MARK: Gossip

  /// Handles a gossip datagram. One that cannot be decoded is ignored, because it is foreign or was
  /// corrupted in transit.
  package mutating func receive(
    datagram: Bytes, now: Now, _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    try? receive(gossip: datagram, by: .datagram, now: now, &workerInputs, &outputs)
  }

  package mutating func receive(
    gossip: Bytes, by transport: GossipOutputs.Transport, now: Now,
    _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) throws(WireError) {
    // Do not gossip before peers have accepted this node. It may be running on a copy of a data
    // directory, and must not advertise its address in place of the original's.
    guard readiness.participation.runsReplicas else { return }
    let news = try members.receive(gossip, by: transport, now: now, links.peers, &outputs)
    apply(news, now: now.instant, &workerInputs, &outputs)
  }

  package mutating func gossipNumberSaved(_ number: UInt64) { members.gossipNumberSaved(number) }

  /// Acts on gossip changes: updates the addresses of peers that moved, and dials peers that came
  /// back up, subject to rate limits.
  private mutating func apply(
    _ news: GossipChanges, now: Instant, _ workerInputs: inout [WorkerInput],
    _ outputs: inout NodeOutputs
  ) {
    if !news.moved.isEmpty { setPeers(now: now, &workerInputs, &outputs) }
    for node in news.appeared {
      links.peers.appeared(node, hello: membership.hello, now: now, &outputs)
    }
  }

  // MARK: Links

  package mutating func accepted(_ connection: ConnectionID, from remote: String, now: Instant) {
    links.inbound.accepted(connection, from: remote, now: now)
  }

  package mutating func opened(
    _ connection: ConnectionID, now: Instant, _ outputs: inout NodeOutputs
  ) {
    links.peers.opened(connection, hello: membership.hello, now: now, &outputs)
  }

  package mutating func secured(_ connection: ConnectionID, _ channel: ChannelSecurity) {
    links.secured(connection, channel)
  }

  package mutating func progressed(
    _ connection: ConnectionID, now: Instant, _ workerInputs: inout [WorkerInput]
  ) {
    links.progressed(connection, now: now)
    // A peer's messages arrive only on the connection that it has opened.
    if let node = links.inbound.node(at: connection) {
      workerInputs.append(.peerContact(node, isBulk: true))
    }
    if let node = links.node(at: connection) { members.transferProgressed(with: node, links.peers) }
  }

  /// Handles a received frame. Link-level frames are consumed. For other frames, the result is the
  /// delivery target.
  package mutating func receive(
    _ frame: Frame, on connection: ConnectionID, now: Instant, _ workerInputs: inout [WorkerInput],
    _ outputs: inout NodeOutputs
  ) -> Delivery {
    guard links.peers.owns(connection) else {
      return links.receive(frame, inbound: connection, now: now, &workerInputs, &outputs)
    }
    let change = links.receive(
      frame, outbound: connection, hello: membership.hello, now: now, &workerInputs, &outputs)
    apply(change, now: now, &workerInputs, &outputs)
    return .none
  }

  /// Returns the payload of a PEER frame, or `nil` if it is a `FramePart` that others must follow.
  package mutating func join(
    _ frame: Frame, on connection: ConnectionID, now: Instant, _ workerInputs: inout [WorkerInput]
  ) throws(WireError) -> Bytes? {
    guard frame.stream != 0 else { return frame.payload }
    progressed(connection, now: now, &workerInputs)
    return try links.inbound.join(frame, on: connection)
  }

  /// A `_modify` accessor would allocate its frame on each call from another module.
  package mutating func withPeerOutputs<Result>(_ body: (inout PeerOutputs) -> Result) -> Result {
    body(&links.peers.queues)
  }

  package mutating func validate(
    _ hello: Hello, on connection: ConnectionID, _ gate: inout AccessGate, mapAsOf: Instant?,
    now: Now, _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    let change = links.validate(
      hello, on: connection, &gate, &membership, readiness.participation, mapAsOf: mapAsOf,
      now: now, &outputs)
    apply(change, now: now.instant, &workerInputs, &outputs)
  }

  package mutating func unreadable(
    _ connection: ConnectionID, _ error: WireError, now: Instant,
    _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    let change = links.unreadable(connection, error, hello: membership.hello, now: now, &outputs)
    apply(change, now: now, &workerInputs, &outputs)
  }

  package mutating func closed(
    _ connection: ConnectionID, isRefused: Bool, because: String?, now: Instant,
    _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    let change = links.closed(
      connection, isRefused: isRefused, hello: membership.hello, now: now, &outputs)
    apply(change, because: because, now: now, &workerInputs, &outputs)
  }

  /// Removes and returns one client connection that has closed, or `nil` if all have been reported.
  package mutating func nextEndedClient() -> ConnectionID? { links.inbound.nextEndedClient() }

  package mutating func makeRoom(now: Instant, _ outputs: inout NodeOutputs) -> Bool {
    links.inbound.makeRoom(now: now, &outputs)
  }

  private mutating func apply(
    _ change: PeerDirectory.Change, because: String? = nil, now: Instant,
    _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    switch change {
    case .none: return
    case .validate(let node, let hello):
      let decision = links.validate(hello, dialed: node, membership, now: now, &outputs)
      apply(decision, now: now, &workerInputs, &outputs)
    case .up(let node, let connection, let state):
      workerInputs.append(.peer(node, connection, isRefusing: false))
      readiness.linkOpened(to: node, state, now: now, &outputs)
    case .down(let node, let end):
      workerInputs.append(.peer(node, nil, isRefusing: end.cause == .refused))
      let end = MutualRefusal.resolve(end, from: node, membership, links.rollbacks)
      let ban = readiness.linkEnded(
        to: node, at: links.peers.address(of: node), end, because: because, membership, &outputs)
      if let ban { fence(ban, now: now, &workerInputs) }
    }
    readiness.startIfReady(links.peers, now: now, &workerInputs)
  }

  // MARK: Stopping

  private mutating func fence(
    _ ban: Readiness.Ban, now: Instant, _ workerInputs: inout [WorkerInput]
  ) {
    let reason = readiness.fence(ban, knowsCluster: clusterID != 0, now: now, &workerInputs)
    if let reason { links.rollbacks.fence(because: reason, now: now) }
  }

  /// Dismisses the clients that have lost permissions, and all clients if the node is about to
  /// exit: it is fenced, or it is shutting down and has drained or exceeded `drainTimeout`.
  package mutating func dismissClientsIfDue(
    _ gate: inout AccessGate, areReplicasDrained: Bool, now: Instant, _ outputs: inout NodeOutputs
  ) {
    while gate.hasDismissals, let (client, goaway) = gate.nextDismissal() {
      links.inbound.dismiss(client, goaway, now: now, &outputs)
    }
    let isOverdue = shutdownAt.map { now - $0 >= Self.drainTimeout } ?? false
    guard readiness.participation.isFenced || areReplicasDrained || isOverdue else { return }
    links.inbound.dismissClients(now: now, &outputs)
  }

  package mutating func beginShutdown(
    now: Instant, _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    guard !isShuttingDown else { return }
    members.stop(links.peers, &outputs)
    links.reportPosition(atOnce: true, now: now, &outputs)
    shutdownAt = now
    workerInputs.append(.shutdown)
    workerInputs.append(.transferAllLeadership)
  }
}
