internal import KVAPEngine
internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVLeaderless
internal import KVLog
internal import KVNodeContract
internal import KVRaft
internal import KVSaga
internal import KVState
internal import KVWire

/// The part of a node that one worker runs: the two engines, and the parts that connect them to
/// clients (`RequestDispatcher`), to the leaders of other groups (`LeaderRouter`), to replica moves
/// (`MoveCoordinator`) and to comparisons of cp replicas (`Verifier`).
///
/// The engines do not know each other. They read the node's status and append to one log batch,
/// both of which the worker keeps in `turn`. An input that reaches the cp engine first sets
/// `turn.now`.
struct WorkerCore: Sendable {
  private var cp: CPEngine
  private var ap: APEngine
  private var requests: RequestDispatcher
  private var leaders = LeaderRouter()
  private var moves = MoveCoordinator()
  private var verifier: Verifier
  private var holders = HolderRouter()
  private var turn: CPTurn
  /// See `NodeConfiguration.versionThreshold`.
  private let versionThreshold: UInt64
  /// Bytes submitted to the log but not yet durable. This excludes the records in `turn.log`.
  private var inFlightLogBytes = 0
  /// The cluster map that the meta group's replica last applied, until the host has taken it.
  private var appliedMap: Boxed<ClusterMap>?
  /// The move that added this data directory, which is the ordinal of its meta group replica.
  private var addedBy: UInt32
  /// The total of `turn.receiveBudget`, and when it last grew.
  private var received = (bytes: UInt64(0), at: Instant?.none)

  init(
    _ configuration: NodeConfiguration, recovery: NodeRecovery, map: ClusterMap,
    random: SeededRandom, now: Instant
  ) {
    var random = random
    versionThreshold = configuration.versionThreshold
    let load = LoadSampler(
      seed: configuration.directoryID &+ UInt64(configuration.workers.index), now: now)
    turn = CPTurn(
      configuration, firstTransfer: random.next() >> 1, now: Now(instant: now, wallMilliseconds: 0))
    addedBy = recovery.joiningMove(of: configuration.node)
    verifier = Verifier(interval: configuration.verifyInterval)
    ap = APEngine(recovery, configuration, random: random.fork())
    cp = CPEngine(
      configuration, recovery: recovery,
      partitions: map.isBootstrapped ? map.partitions : configuration.partitions, random: random,
      now: now)
    let router = RequestRouter(
      node: configuration.node, readTimeout: configuration.raft.electionTimeout * 4, map: map,
      copiedAt: versionThreshold)
    requests = RequestDispatcher(router, load: load)
    update(map)
  }

  // MARK: Requests

  /// Returns `true` if the request has been replied to or passed to an engine. Returns `false` for
  /// a valid watch and for a query about the node as a whole, which the caller must serve.
  @inline(__always) mutating func request(
    _ request: Request, caller: Caller, arrivedAt: Instant? = nil, now: Now,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    turn.now = now
    return requests.start(
      request, from: caller, arrivedAt: arrivedAt ?? now.instant, &cp, &ap, &verifier, in: &turn,
      &outputs)
  }

  /// Returns the replicas that a request concerns.
  func scope(of request: Request, _ arrival: inout RequestArrival) -> RequestRouter.Scope {
    RequestRouter.Scope(requests.router.route(request, now: arrival.time), &arrival)
  }

  mutating func cancel(_ caller: Caller) { requests.cancel(caller) }

  mutating func clientDisconnected(_ client: ConnectionID) {
    cp.clientDisconnected(client, in: &turn)
    requests.clientDisconnected(client)
  }

  /// Returns the status of a watched replica, which then applies its entries without delay.
  mutating func watch(_ partition: PartitionID, now: Instant) -> WatchedReplica? {
    cp.watch(GroupID(partition: partition), now: now)
  }

  // MARK: Inputs from the driver

  /// Must precede the messages of a PEER frame.
  @inline(__always) mutating func frameArrived(from peer: NodeID, bytes: Int, now: Now) {
    turn.now = now
    turn.status.peers.recordFrame(from: peer, bytes: bytes, now: now.instant)
  }

  /// Decodes and handles the next Raft message of a frame.
  @inline(__always) mutating func receive(
    from reader: inout ByteReader, between envelope: PeerEnvelope, _ outputs: inout NodeOutputs
  ) throws(WireError) {
    try cp.receive(from: &reader, between: envelope, in: &turn, &outputs)
  }

  @inline(__always) mutating func receive(
    _ payload: PeerPayload, now: Now, _ outputs: inout NodeOutputs
  ) throws(WireError) {
    turn.now = now
    switch payload {
    case .group(let message): try cp.receive(message, in: &turn, &outputs)
    case .partition(let message):
      ap.message(message, now: now, turn.status, &turn.receiveBudget, &outputs)
    case .clock(let message): ap.message(message, now: now, turn.status, &outputs)
    case .saga(let post):
      try leaders.receive(post, requests.router.map, &cp, &ap, in: &turn, &outputs)
    case .holder(let message):
      HolderRouter.receive(message, requests.router.map, &cp, &ap, in: &turn, &outputs)
    case .move(let report): moves.receive(report, &cp, in: &turn)
    case .verification(let message):
      verifier.receive(message, now: now.instant, turn.status, cp, &outputs)
    case .heartbeat(let message): cp.receive(message, in: &turn, &outputs)
    case .catchUp, .vitals, .port: preconditionFailure("a worker got a message for the node")
    case .disk(let notice):
      turn.status.disk.noticed(notice.from, isFull: notice.isFull, now: now.instant)
    }
  }

  /// Handles a message from another worker on the host's worker. A saga entry for a third worker
  /// returns to the mail.
  mutating func receive(mail payload: PeerPayload, now: Now, _ outputs: inout NodeOutputs) {
    turn.now = now
    if case .move(let report) = payload { return moves.send(report, &cp, in: &turn, &outputs) }
    if case .holder(let message) = payload { return route(message, &outputs) }
    // The sender has just encoded the saga entry, so it is valid.
    try? receive(payload, now: now, &outputs)
  }

  private mutating func route(_ message: HolderMessage, _ outputs: inout NodeOutputs) {
    guard holders.send(message, given: turn.status, &outputs) else { return }
    HolderRouter.receive(message, requests.router.map, &cp, &ap, in: &turn, &outputs)
  }

  /// Reports that a log batch is durable. `end` is the log position after the batch.
  mutating func persisted(
    _ completions: [LogBatch.Completion], bytes: Int, end: LogPosition, now: Now,
    _ outputs: inout NodeOutputs
  ) {
    turn.now = now
    inFlightLogBytes -= bytes
    logChanged()
    for completion in completions {
      if case .partition(let partition, let sequence) = completion.kind {
        ap.persisted(partition, sequence, end: end, &outputs)
      } else if let map = cp.persisted(completion, in: &turn, &outputs) {
        appliedMap = map
      }
    }
  }

  private mutating func logChanged() {
    turn.status.update(undurableBytes: turn.log.bytes + inFlightLogBytes)
  }

  @inline(__always) mutating func applied(
    _ report: ApplyReport, now: Now, _ outputs: inout NodeOutputs
  ) {
    turn.now = now
    switch report {
    case .step(let step): cp.stepApplied(step, now: now.instant)
    case .entries(let result):
      if result.awaitsView { verifier.applied(result, now: now.instant, &outputs) }
      if let new = cp.applied(
        result, under: requests.router.map, in: &turn, &leaders.outbox, &outputs)
      {
        appliedMap = new
      }
      requests.applied(result, &cp, in: &turn, &outputs)
    }
  }

  /// Handles the results of state work that need no more than this.
  @inline(__always) mutating func complete(
    _ input: NodeInput, now: Now, _ outputs: inout NodeOutputs
  ) {
    turn.now = now
    switch input {
    case .apApplied(let results): ap.applied(results, now: now, turn.status, &outputs)
    case .apRead(let number, let answer):
      ap.queryCompleted(number, answer, now: now, turn.status, &outputs)
    case .readStopped(let number): cp.readStopped(number, in: &turn, &outputs)
    case .apReadStopped(let number): ap.queryStopped(number)
    case .executed(let job, let group, let outcome):
      cp.executed(job, of: group, outcome, in: &turn, &outputs)
    case .logRead(let number, let entries): cp.logRead(number, entries, in: &turn, &outputs)
    case .snapshot(let transfer, let step): snapshotStep(transfer, step, now: now, &outputs)
    case .digested(let group, let index, let step): verifier.digested(group, index, step, &outputs)
    default: preconditionFailure("a worker got an input for the host")
    }
  }

  mutating func readDone(
    _ number: UInt64, _ found: AppliedRead?, now: Now, _ outputs: inout NodeOutputs
  ) {
    turn.now = now
    cp.readDone(number, found, in: &turn, &outputs)
  }

  mutating func snapshotStep(
    _ id: TransferID, _ step: SnapshotStep, now: Now, _ outputs: inout NodeOutputs
  ) {
    turn.now = now
    cp.snapshotStep(id, step, in: &turn, &outputs)
    logChanged()
  }

  // MARK: Inputs from the host

  mutating func setBulkShare(_ share: BulkShare) { turn.status.bulkShare = share }

  /// Takes the host's contacts with peers, and makes watched replicas apply entries without delay.
  mutating func refresh(contacts: PeerTable, watched: [PartitionID], now: Instant) {
    turn.status.peers.recordContacts(of: contacts)
    for partition in watched { _ = watch(partition, now: now) }
  }

  /// See `addedBy`.
  mutating func update(_ map: ClusterMap, addedBy move: UInt32, now: Now) {
    turn.now = now
    addedBy = move
    update(map)
    logChanged()
  }

  /// The ap engine of the host's worker answers for the clocks and the replicas of all workers.
  mutating func otherWorkerReached(_ time: HybridTime) { ap.otherWorkerReached(time) }
  mutating func otherWorkersReported(_ summaries: [APSummary]) { ap.otherWorkers = summaries }

  mutating func step(_ input: WorkerInput, now: Now, _ outputs: inout NodeOutputs) {
    turn.now = now
    switch input {
    case .admitted: requests.router.admitted()
    case .fenced: requests.router.fenced()
    case .waiting(let reason): requests.router.setWaitReason(for: reason)
    case .addReplica(let group, let id, let set):
      if cp.replica(of: group) == nil {
        let identity = ReplicaIdentity(group: group, id: id)
        cp.createReplica(identity, among: set, under: requests.router.map, in: &turn, &outputs)
        moves.invalidate()
        if group == .meta { addedBy = id.ordinal }
      }
      if set.voters.first == id { cp.campaignIfNew(group, now: now.instant) }
    case .map(let map): update(map)
    case .peer(let node, let connection, let isRefusing):
      turn.status.peers.set(node, connection, isRefusing: isRefusing, now: now.instant)
      if isRefusing, requests.router.isAdmitted {
        cp.perform(.nodeUnreachable(node), in: &turn, &outputs)
      }
    case .peerContact(let node, let isBulk):
      turn.status.peers.recordContact(node, isBulk: isBulk, now: now.instant)
    case .peerRemoved(let node): turn.status.peers.remove(node)
    case .network(let times): cp.adapt(to: times, &turn.status)
    case .suspected(let nodes):
      guard nodes != turn.status.peers.suspected else { return }
      turn.status.peers.suspected = nodes
      cp.setPreferredLeaders(requests.router.map, turn.status)
    case .sick(let nodes, let cutOff):
      turn.status.peers.cutOff = cutOff
      turn.status.peers.sick = nodes
      cp.setPreferredLeaders(requests.router.map, turn.status)
    case .diskStalled(let isStalled):
      turn.status.isDiskStalled = isStalled
      if isStalled { cp.perform(.stepDown, in: &turn, &outputs) }
    case .disk(let level, let room, let reserveBytes, let freeBytes, let stateBytes):
      turn.status.disk.level = level
      turn.status.disk.catchUpRoom = room
      turn.status.disk.reserveBytes = reserveBytes
      turn.status.disk.freeBytes = freeBytes
      turn.status.disk.stateBytes = stateBytes
    case .replicaSizes(let sizes): turn.status.disk.replicas = sizes
    case .deferBalancing(let isDeferred): turn.status.defersBalancing = isDeferred
    case .pressure(let isUnderPressure): turn.status.isUnderPressure = isUnderPressure
    case .budget(let total):
      let bytes = turn.status.bulkShare.of(total)
      turn.shared.refillSnapshotBudget(bytes)
      verifier.transferBytesPerTick = bytes
      turn.receiveBudget.refill(bytes)
      turn.status.receiveBudget = turn.receiveBudget
    case .balance(let transfers):
      cp.balance(turn.status.workers.share(of: transfers), in: &turn, &outputs)
    case .transferAllLeadership: cp.perform(.transferLeadership, in: &turn, &outputs)
    case .checkProgress(let grace): cp.perform(.checkProgress(grace: grace), in: &turn, &outputs)
    case .shedLeadership: cp.perform(.shedLeadership, in: &turn, &outputs)
    case .reconcileWithMap(let isCurrent): reconcileWithMap(isCurrent: isCurrent, &outputs)
    case .maintainKeyspaces:
      guard requests.router.map.restore == nil, !turn.status.isShuttingDown else { return }
      if !requests.router.map.dropped.isEmpty {
        cp.dropRecords(of: requests.router.map.dropped, now: now)
      }
      // A head gives an unwritten keyspace the same revision on every replica.
      for keyspace in requests.router.histories.all { _ = cp.openHistory(of: keyspace, now: now) }
    case .propose(let command): cp.propose(command, to: .meta, in: &turn)
    case .flushed(let groups): cp.compact(groups, in: &turn, &outputs)
    case .shutdown: turn.status.isShuttingDown = true
    }
    logChanged()
  }

  private mutating func reconcileWithMap(isCurrent: Bool, _ outputs: inout NodeOutputs) {
    guard requests.router.map.isBootstrapped, !turn.status.isShuttingDown else { return }
    if isCurrent { requests.router.mapConfirmed() }
    if isCurrent || NodeCoreFault.staleMapObeyed.isPlanted {
      moves.reconcile(requests.router.map, &cp, in: &turn, &outputs)
      ap.clearMovedPartitions(requests.router.map, own: turn.status.node)
    }
    moves.advance(requests.router.map, &cp, &ap, &verifier, in: &turn, &outputs)
  }

  /// For tests, which remove a replica at a chosen moment without a change to the cluster map.
  mutating func removeReplica(_ group: GroupID, _ outputs: inout NodeOutputs) {
    cp.removeReplica(group, in: &turn, &outputs)
    moves.invalidate()
  }

  private mutating func update(_ map: ClusterMap) {
    requests.router.update(map)
    moves.invalidate()
    turn.status.update(map, ownThreshold: versionThreshold)
    turn.status.historyKeyspaces = requests.router.histories.all.map(\.id)
    cp.setPreferredLeaders(map, turn.status)
    // A node with a replaced disk replays old cluster maps. Ignore their ap placements until the
    // map includes the move that added this data directory. The replicas that older maps place on
    // this node were on the previous disk, and empty replicas must not serve in their place.
    if map.isBootstrapped, map.lastMove >= addedBy { ap.update(map, own: turn.status.node) }
  }

  // MARK: Ticks and event loop iterations

  mutating func tick(now: Now, _ outputs: inout NodeOutputs) {
    turn.now = now
    turn.status.disk.expireNotices(now: now.instant)
    cp.tick(in: &turn, &leaders.outbox, &outputs)
    requests.tick(&cp, in: &turn, &outputs)
    ap.tick(now: now, turn.status, &outputs)
    verifier.tick(requests.router.map, &cp, in: &turn, &outputs)
  }

  /// Ends an event loop iteration, in which both engines emit their pending writes and messages.
  mutating func finishTurn(now: Now, _ outputs: inout NodeOutputs) {
    turn.now = now
    requests.endAbandoned(&cp, &ap, in: &turn, &outputs)
    finishGroups(&outputs)
    ap.finishTurn(now: now, turn.status, &turn.log, &outputs)
    while ap.hasHolderMessages {
      for message in ap.takeHolderMessages(from: turn.status.node) { route(message, &outputs) }
      ap.finishTurn(now: now, turn.status, &turn.log, &outputs)
    }
    logChanged()
    // Local ap replicas may just have completed saga steps. Deliver the responses now, because the
    // sagas' coordinators may be on this node.
    if ap.hasFinishedSagaSteps { finishGroups(&outputs) }
    requests.finishBackups(ap, turn.status, &outputs)
    cp.turnEnded(&turn)
  }

  /// Must follow everything that can add a read to the outputs of this event loop iteration.
  mutating func finishScans(_ outputs: inout NodeOutputs) { requests.finishScans(&outputs) }

  private mutating func finishGroups(_ outputs: inout NodeOutputs) {
    if ap.hasFinishedSagaSteps { leaders.outbox += ap.takeSagaResponses().map { .init(to: $0) } }
    if !leaders.outbox.isEmpty {
      leaders.deliverOutbox(requests.router, &cp, &ap, in: &turn, &outputs)
    }
    cp.finishTurn(in: &turn, &outputs)
    cp.offerLogSpace(in: &turn, &outputs)
    while !turn.shared.outbox.isEmpty {
      leaders.deliverTransactions(requests.router.map, &cp, in: &turn, &outputs)
      cp.finishTurn(in: &turn, &outputs)
    }
    logChanged()
  }

  /// Removes and returns the messages for other workers.
  mutating func takeMail() -> [PeerPayload] {
    guard !leaders.mail.isEmpty || !moves.mail.isEmpty || !holders.mail.isEmpty else { return [] }
    defer {
      leaders.mail = []
      moves.mail = []
      holders.mail = []
    }
    return leaders.mail.map(PeerPayload.saga) + moves.mail.map(PeerPayload.move)
      + holders.mail.map(PeerPayload.holder)
  }

  /// Removes and returns the part of that mail which the host's worker must pass on at once.
  mutating func takeHolderMail() -> [HolderMessage] { exchange(&holders.mail, with: []) }

  var hasAppliedMap: Bool { if case .some = appliedMap { true } else { false } }

  /// Returns the latest cluster map if one was applied since the previous call.
  mutating func takeAppliedMap() -> ClusterMap? { appliedMap.take()?.value }

  /// Returns the next batch of log records and completions to write, or `nil` if there is none. One
  /// event loop iteration may produce several batches.
  mutating func takeLogBatch() -> LogBatch? {
    guard let batch = turn.log.take(maxBytes: LogLimits.writeBytes) else { return nil }
    inFlightLogBytes += batch.bytes
    return batch
  }

  // MARK: Status

  var status: NodeStatus { _read { yield turn.status } }
  var router: RequestRouter { _read { yield requests.router } }
  var joiningMove: UInt32 { addedBy }
  var bootstrapState: Hello.BootstrapState { cp.bootstrapState }
  var heldReadBytes: Int { mutating get { ap.heldReadBytes } }
  var freeDiskBytes: UInt64 { mutating get { turn.status.disk.freeBytes } }
  var latestTimestamp: HybridTime { mutating get { ap.latestTimestamp } }
  var heldAPResources: String? { ap.leakedResources }
  var load: LoadSampler {
    _read { yield requests.load }
    _modify { yield &requests.load }
  }

  /// `areKnown` is whether `others` has all replicas of the other workers.
  func replicas(with others: [WorkerSummary] = [], areKnown: Bool = true) -> NodeReplicas {
    NodeReplicas(cp, ap, verifier, in: turn, load: load, others: others, areKnown: areKnown)
  }

  mutating func summary(now: Instant) -> WorkerSummary {
    WorkerSummary(
      groups: cp.groupReports, watched: cp.watchStatuses(now: now), lowestVersion: cp.lowestVersion,
      laggingVoters: laggingVoters(now: now), statistics: cp.statistics, ap: ap.summary,
      divergences: verifier.divergences, receivedBytes: turn.receiveBudget.receivedBytes,
      hasBulkWork: hasBulkWork(now: now), load: load, catchUps: turn.shared.catchUps)
  }

  var leadsMeta: Bool { cp.leads(.meta) }
  mutating func metaStatus(now: Instant) -> MetaStatus { cp.metaStatus(now: now) }
  func sagaReader(_ read: UInt64) -> Caller? { turn.shared.sagaReader(read) }

  func laggingVoters(now: Instant) -> Int {
    cp.laggingVoters(in: requests.router.map, turn.status.peers, now: now)
  }

  /// Whether the worker needs a large `BulkShare`.
  mutating func hasBulkWork(now: Instant) -> Bool {
    let bytes = turn.receiveBudget.receivedBytes
    if bytes != received.bytes { received = (bytes, now) }
    return turn.shared.hasSnapshotTransfers || verifier.isReading || ap.isScrubbing(now: now)
      || received.at.map { now - $0 < .seconds(2) } == true
  }

  mutating func nextTickIfIdle() -> Instant? { cp.nextTickIfIdle }

  mutating func heldItems() -> HeldItems {
    var held = HeldItems()
    cp.measure(in: turn, into: &held)
    ap.measure(into: &held)
    return held
  }

  mutating func checkInvariants() {
    cp.checkInvariants()
    precondition(
      turn.shared.leaderBytes == 0 || !cp.ledGroups.isEmpty,
      "a worker that leads no group has \(turn.shared.leaderBytes) bytes of waiting writes")
    ap.checkInvariants()
    precondition(inFlightLogBytes >= 0, "\(inFlightLogBytes) bytes of the log are in flight")
  }

  /// Whether the node is shutting down and has no work left.
  var isDrained: Bool { turn.status.isShuttingDown && cp.isDrained(in: turn) && ap.isDrained }
}
