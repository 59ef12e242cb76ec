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
internal import KVWatch
internal import KVWire

/// The part of a node that one worker runs: the two engines, and the parts that connect them to
/// clients (`RequestRouter`), to the leaders of other groups (`LeaderRouter`), to watches
/// (`WatchRouter`), to replica moves (`MoveCoordinator`) and to comparisons of cp replicas
/// (`Verifier`).
///
/// The engines do not know each other. They read the node's status and append to one log batch,
/// both of which the worker keeps in `turn`. An input that reaches the cp engine first sets
/// `turn.now`.
struct WorkerCore: Sendable {
  private(set) var cp: CPEngine
  var ap: APEngine
  private var router: RequestRouter
  private var leaders = LeaderRouter()
  var watchRouter: WatchRouter
  private var moves = MoveCoordinator()
  private(set) var verifier: Verifier
  private var holders = HolderRouter()
  private var backups = BackupRequests()
  var sharedScans = SharedScans()
  var load: LoadSampler
  private var diskNotifier = DiskNotifier()
  private(set) var turn: CPTurn
  /// See `NodeConfiguration.versionThreshold`.
  private let versionThreshold: UInt64
  /// Bytes submitted to the log but not yet durable. This excludes the records in `turn.log`.
  private var inFlightLogBytes = 0
  /// The cluster map that the meta group's replica last applied, until the host has taken it.
  private var appliedMap: Boxed<ClusterMap>?
  private var abandoned = AbandonedRequests()
  /// Only the host's worker uses these.
  var outboxes: Outboxes
  var catchUps: CatchUpControl = CatchUpControl()
  var sickness: SicknessMonitor = SicknessMonitor()
  /// The move that added this data directory, which is the ordinal of its meta group replica.
  var addedBy: UInt32
  /// The total of `turn.receiveBudget`, and when it last grew.
  private var received = (bytes: UInt64(0), at: Instant?.none)

  init(
    _ configuration: NodeConfiguration, recovery: NodeRecovery, map: ClusterMap,
    random: SeededRandom, now: Instant
  ) {
    var random = random
    versionThreshold = configuration.versionThreshold
    load = LoadSampler(
      seed: configuration.directoryID &+ UInt64(configuration.workers.index), now: now)
    turn = CPTurn(
      configuration, firstTransfer: random.next() >> 1, now: Now(instant: now, wallMilliseconds: 0))
    outboxes = Outboxes(turn.status)
    addedBy = recovery.joiningMove(of: configuration.node)
    watchRouter = WatchRouter(configuration, recovery: recovery)
    verifier = Verifier(interval: configuration.verifyInterval)
    ap = APEngine(recovery, configuration, random: random.fork())
    cp = CPEngine(
      configuration, recovery: recovery,
      partitions: map.isBootstrapped ? map.partitions : configuration.partitions, random: random,
      now: now)
    router = RequestRouter(
      node: configuration.node, readTimeout: configuration.raft.electionTimeout * 4, map: map,
      copiedAt: versionThreshold)
    update(map)
  }

  // MARK: Requests

  /// Returns `true` if the request has been replied to or passed to an engine. Returns `false` if
  /// it is about the node as a whole, and the caller must reply.
  @inline(never) mutating func request(
    _ request: Request, caller: Caller, arrivedAt: Instant? = nil, now: Now,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    turn.now = now
    var arrival = RequestArrival(request, from: caller, at: arrivedAt ?? now.instant)
    defer { outputs.arrivals.append(arrival) }
    let replies = outputs.replies.count
    let isHandled = dispatch(request, caller: caller, &arrival, now: now, &outputs)
    RequestLoad.count(request, arrival, into: &load, &outputs, earlierReplies: replies)
    return isHandled
  }

  /// Neither method is inlined, so that a profile shows the cost of recording an arrival.
  @inline(never) private mutating func dispatch(
    _ request: Request, caller: Caller, _ arrival: inout RequestArrival, now: Now,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    // A client may reuse the stream of a request that was answered before its cancellation arrived.
    if !abandoned.cancelled.isEmpty { abandoned.cancelled.remove(caller) }
    let isShuttingDown = turn.status.isShuttingDown
    switch router.route(request, now: arrival.time) {
    case .node: return false
    case .refused(let failure): outputs.fail(caller, failure)
    case .watch(let watch):
      let failure = watchRouter.poll(
        watch, deadline: request.deadline, caller: caller, router, now: now.instant, turn.status,
        &cp)
      if let failure { outputs.fail(caller, failure) }
    case .notServing: outputs.fail(caller, router.notServing)
    case .verify(let group): outputs.reply(caller, verify(group, request, now: now.instant))
    case .backup(let backup): backups.serve(backup, caller: caller, ap, turn.status, &outputs)
    case .restore(let group, let step):
      if let failure = router.refusal(of: group, request, isShuttingDown: isShuttingDown) {
        outputs.fail(caller, failure)
      } else if !step.start(
        in: group, arrival, timeout: request.deadline, &cp, &ap, in: &turn, &outputs)
      {
        outputs.fail(caller, router.notReplica(of: group))
      }
    case .partition(let partition, let apRequest):
      let group = GroupID(partition: partition)
      arrival.mode = .ap
      arrival.group = group
      arrival.level = apRequest.level
      if let failure = router.refusal(of: group, request, isShuttingDown: isShuttingDown) {
        outputs.fail(caller, failure)
      } else if !ap.request(
        apRequest, as: APCall(from: caller, to: partition), now: now, turn.status, &outputs)
      {
        outputs.fail(caller, router.notReplica(of: group))
      }
    case .hold(let partition, let write):
      let failure = HolderRouter.hold(write, in: partition, &arrival, router, &ap, in: turn)
      if let failure { outputs.fail(caller, failure) }
    case .engine(let group, var cpRequest, let version):
      if case .call(var call) = cpRequest, turn.status.workers.isHost {
        noteNativeWatchers(in: &call.request, now: now.instant)
        cpRequest = .call(call)
      }
      arrival.mode = .cp
      arrival.group = group
      arrival.level = arrival.level ?? .linearizable
      let successor = isShuttingDown ? cp.leader(of: group) : nil
      if let failure = router.refusal(
        of: group, request, successor: successor, isShuttingDown: isShuttingDown)
      {
        outputs.fail(caller, failure)
      } else if version != .first, cp.version(of: group) < version, cp.leads(group) {
        outputs.fail(caller, Refusals.notApplied(version, in: group))
      } else if !router.histories.all.isEmpty, !openHistory(for: arrival) {
        outputs.fail(caller, Refusals.historyNotOpen)
      } else if leaders.waiters.add(cpRequest, of: group, caller: caller, now: now.instant, cp) {
        return true
      } else if arrival.operation == .scan, case .read(.scan(let scan), let limits) = cpRequest {
        start(scan, limits, of: group, from: caller, &outputs)
      } else if !cp.request(cpRequest, of: group, from: caller, in: &turn, &outputs) {
        outputs.fail(caller, router.notReplica(of: group))
      }
    }
    return true
  }

  private mutating func verify(_ group: GroupID, _ request: Request, now: Instant) -> Reply {
    cp.catchUp(group)
    let failure = router.refusal(of: group, request, isShuttingDown: turn.status.isShuttingDown)
    return failure.map(Reply.failed)
      ?? verifier.serve(group, after: request.after, now: now, turn.status, cp)
      ?? .failed(router.notReplica(of: group))
  }

  @inline(never) private mutating func start(
    _ scan: ScanCommand, _ limits: ReadConstraints, of group: GroupID, from caller: Caller,
    _ outputs: inout NodeOutputs
  ) {
    let hasReplica =
      scan.otherPartitions.isEmpty
      ? cp.request(.read(.scan(scan), limits), of: group, from: caller, in: &turn, &outputs)
      : sharedScans.start((scan, limits), of: group, from: caller, &cp, in: &turn, &outputs)
    if !hasReplica { outputs.fail(caller, router.notReplica(of: group)) }
  }

  /// Prepares a request for another worker, and returns the replicas that it concerns.
  func scope(of request: inout Request, _ arrival: inout RequestArrival) -> RequestRouter.Scope {
    noteNativeWatchers(in: &request.body, now: arrival.time)
    return RequestRouter.Scope(router.route(request, now: arrival.time), &arrival)
  }

  @inline(__always) private func noteNativeWatchers(in body: inout Request.Body, now: Instant) {
    guard case .redis(var call) = body else { return }
    call.isWatchedNatively = watchRouter.isWatched(call.keyspace, now: now)
    body = .redis(call)
  }

  @inline(never) private mutating func openHistory(for arrival: RequestArrival) -> Bool {
    guard arrival.isWrite, let keyspace = router.histories[arrival.keyspace] else { return true }
    return cp.openHistory(of: keyspace, now: turn.now)
  }

  var restrictsOlderClients: Bool { router.restrictsOlderClients }

  mutating func cancel(_ caller: Caller, isOlderClient: Bool, _ outputs: inout NodeOutputs) {
    abandoned.cancelled.insert(caller)
    if isOlderClient { abandoned.cancelledByOlderClients.insert(caller) }
    watchRouter.watches.cancel(caller, &outputs)
  }

  mutating func clientDisconnected(_ client: ConnectionID) {
    abandoned.disconnected.insert(client)
    cp.clientDisconnected(client, in: &turn)
    sharedScans.clientDisconnected(client)
    leaders.waiters.clientDisconnected(client)
    watchRouter.watches.clientDisconnected(client)
  }

  // MARK: Inputs from the driver

  /// Handles the payload of a PEER frame. An error closes the connection on which the frame
  /// arrived.
  mutating func peerFrame(
    from peer: NodeID, _ payload: Bytes, on connection: ConnectionID? = nil, now: Now,
    _ outputs: inout NodeOutputs
  ) throws(WireError) {
    turn.now = now
    turn.status.peers.recordFrame(from: peer, bytes: payload.count, now: now.instant)
    var reader = ByteReader(payload)
    var last: PeerEnvelope?
    while !reader.isAtEnd {
      let envelope = try PeerEnvelope(from: &reader, after: last)
      last = envelope
      guard envelope.from.node == peer else {
        throw .invalid("peer message: the sender ID does not match the connection's node")
      }
      let workers = turn.status.workers
      if envelope.service == .raft, try isOwn(nextIn: reader) {
        try cp.receive(from: &reader, between: envelope, in: &turn, &outputs)
        continue
      }
      let start = reader.offset
      let message = try PeerPayload(from: &reader, between: envelope)
      let owner = workers.count == 1 ? 0 : message.worker(in: workers)
      if owner == nil || owner == 0 { try receive(message, now: now, &outputs) }
      if owner != 0 {
        outboxes.forward(message, bytes: reader.offset - start, on: connection, workers)
      }
    }
  }

  @inline(__always) private func isOwn(nextIn reader: ByteReader) throws(WireError) -> Bool {
    guard turn.status.workers.count > 1 else { return true }
    return turn.status.workers.owns(try PeerMessage.group(ofNextIn: reader))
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
    case .saga(let post): try leaders.receive(post, router.map, &cp, &ap, in: &turn, &outputs)
    case .holder(let message):
      HolderRouter.receive(message, router.map, &cp, &ap, in: &turn, &outputs)
    case .move(let report): moves.receive(report, &cp, in: &turn)
    case .verification(let message):
      verifier.receive(message, now: now.instant, turn.status, cp, &outputs)
    case .heartbeat(let message): cp.receive(message, in: &turn, &outputs)
    case .catchUp(let notice): catchUps.receive(notice, now: now.instant)
    case .vitals(let notice): sickness.receive(notice, now: now.instant)
    case .port(let message): outputs.portMessages.append(message)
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
    guard holders.send(message, through: &outboxes, given: turn.status, &outputs) else { return }
    HolderRouter.receive(message, router.map, &cp, &ap, in: &turn, &outputs)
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

  /// Returns whether the meta group has applied entries. Searching for that would copy each report.
  @discardableResult
  mutating func applied(_ reports: [ApplyReport], now: Now, _ outputs: inout NodeOutputs) -> Bool {
    turn.now = now
    var includesMeta: Bool = false
    for report in reports {
      switch report {
      case .step(let step):
        if turn.status.workers.isHost { watchRouter.watches.applied(.step(step)) }
        cp.stepApplied(step, now: now.instant)
      case .entries(let result):
        if result.group == .meta { includesMeta = true }
        if result.awaitsView { verifier.applied(result, now: now.instant, &outputs) }
        if turn.status.workers.isHost { watchRouter.watches.applied(result) }
        if let map = cp.applied(result, in: &turn, &leaders.outbox, &outputs) { appliedMap = map }
        leaders.waiters.applied(result, &cp, in: &turn, &outputs)
      }
    }
    return includesMeta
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
    for partition in watched { _ = cp.watch(GroupID(partition: partition), now: now) }
  }

  mutating func step(_ input: WorkerInput, now: Now, _ outputs: inout NodeOutputs) {
    turn.now = now
    switch input {
    case .admitted: router.admitted()
    case .fenced: router.fenced()
    case .waiting(let reason): router.setWaitReason(for: reason)
    case .addReplica(let group, let id, let set):
      if cp.replica(of: group) == nil {
        let identity = ReplicaIdentity(group: group, id: id)
        cp.createReplica(identity, among: set, under: router.map, in: &turn, &outputs)
        moves.invalidate()
        if group == .meta { addedBy = id.ordinal }
      }
      if set.voters.first == id { cp.campaignIfNew(group, now: now.instant) }
    case .map(let map): update(map)
    case .peer(let node, let connection, let isRefusing):
      turn.status.peers.set(node, connection, isRefusing: isRefusing, now: now.instant)
      if isRefusing, router.isAdmitted { cp.perform(.nodeUnreachable(node), in: &turn, &outputs) }
    case .peerContact(let node, let isBulk):
      turn.status.peers.recordContact(node, isBulk: isBulk, now: now.instant)
    case .peerRemoved(let node): turn.status.peers.remove(node)
    case .network(let times): cp.adapt(to: times, &turn.status)
    case .suspected(let nodes):
      guard nodes != turn.status.peers.suspected else { return }
      turn.status.peers.suspected = nodes
      cp.setPreferredLeaders(router.map, turn.status)
    case .sick(let nodes, let cutOff):
      turn.status.peers.cutOff = cutOff
      turn.status.peers.sick = nodes
      cp.setPreferredLeaders(router.map, turn.status)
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
    case .peersWithoutReserve(let nodes): turn.status.disk.peersWithoutReserve = nodes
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
      guard router.map.restore == nil, !turn.status.isShuttingDown else { return }
      if !router.map.dropped.isEmpty { cp.dropRecords(of: router.map.dropped, now: now) }
      // A head gives an unwritten keyspace the same revision on every replica.
      for keyspace in router.histories.all { _ = cp.openHistory(of: keyspace, now: now) }
    case .propose(let command): cp.propose(command, to: .meta, in: &turn)
    case .flushed(let groups): cp.compact(groups, in: &turn, &outputs)
    case .shutdown:
      turn.status.isShuttingDown = true
      watchRouter.tick(now: now.instant, turn.status, &cp)
    }
    logChanged()
  }

  private mutating func reconcileWithMap(isCurrent: Bool, _ outputs: inout NodeOutputs) {
    guard router.map.isBootstrapped, !turn.status.isShuttingDown else { return }
    if isCurrent { router.mapConfirmed() }
    if isCurrent || NodeCoreFault.staleMapObeyed.isPlanted {
      moves.reconcile(router.map, &cp, in: &turn, &outputs)
      ap.clearMovedPartitions(router.map, own: turn.status.node)
    }
    moves.advance(router.map, &cp, &ap, &verifier, in: &turn, &outputs)
  }

  /// For tests, which remove a replica at a chosen moment without a change to the cluster map.
  mutating func removeReplica(_ group: GroupID, _ outputs: inout NodeOutputs) {
    cp.removeReplica(group, in: &turn, &outputs)
    moves.invalidate()
  }

  private mutating func update(_ map: ClusterMap) {
    router.update(map)
    moves.invalidate()
    turn.status.update(map, ownThreshold: versionThreshold)
    turn.status.historyKeyspaces = router.histories.all.map(\.id)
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
    if turn.status.workers.isHost { diskNotifier.tick(now: now.instant, turn.status, &outputs) }
    cp.tick(in: &turn, &leaders.outbox, &outputs)
    leaders.waiters.tick(&cp, in: &turn, &outputs)
    ap.tick(now: now, turn.status, &outputs)
    watchRouter.tick(now: now.instant, turn.status, &cp)
    verifier.tick(router.map, &cp, in: &turn, &outputs)
  }

  /// Ends an event loop iteration, in which both engines emit their pending writes and messages.
  mutating func finishTurn(now: Now, _ outputs: inout NodeOutputs) {
    turn.now = now
    if !abandoned.isEmpty {
      cp.cancel(abandoned, in: &turn, &outputs)
      ap.cancel(abandoned, &outputs)
      outputs.abandoned = exchange(&abandoned, with: AbandonedRequests())
    }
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
    backups.finishTurn(ap, &outputs)
    watchRouter.finishTurn(router, now: now.instant, &outputs)
    cp.turnEnded(&turn)
  }

  private mutating func finishGroups(_ outputs: inout NodeOutputs) {
    if ap.hasFinishedSagaSteps { leaders.outbox += ap.takeSagaResponses().map { .init(to: $0) } }
    if !leaders.outbox.isEmpty { leaders.deliverOutbox(router, &cp, &ap, in: &turn, &outputs) }
    cp.finishTurn(in: &turn, &outputs)
    cp.offerLogSpace(in: &turn, &outputs)
    while !turn.shared.outbox.isEmpty {
      leaders.deliverTransactions(router.map, &cp, in: &turn, &outputs)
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

  mutating func metaStatus(now: Instant) -> MetaStatus { cp.metaStatus(now: now) }
  func sagaReader(_ read: UInt64) -> Caller? { turn.shared.sagaReader(read) }

  func laggingVoters(now: Instant) -> Int {
    cp.laggingVoters(in: router.map, turn.status.peers, now: now)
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
  }

  /// Whether the node is shutting down and has no work left.
  var isDrained: Bool {
    turn.status.isShuttingDown && cp.isDrained(in: turn) && ap.isDrained
  }
}
