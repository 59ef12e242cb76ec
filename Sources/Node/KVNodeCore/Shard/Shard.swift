internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVLog
internal import KVMoves
internal import KVRaft
internal import KVSaga
internal import KVState
internal import KVWire

/// The part of a node that one worker runs: the request router, the engines of its partitions, and
/// their timers.
///
/// Each input for a Raft group goes to that group's engine, which appends its outputs and is marked
/// `dirty` if it may have more to do. Inputs for ap replicas go to `apPlane`. At the end of the
/// event loop iteration, `finishTurn` lets each dirty engine write its entries, start its heartbeat
/// round for reads and dispatch entries for applying. One iteration therefore normally produces one
/// log write and one frame per peer for all groups together.
struct Shard: Sendable {
  private var table = ReplicaTable()
  private var context: ShardContext
  private var router: RequestRouter
  private var apPlane: APPlane
  private var sagas = SagaRouter()
  private var ledger = MoveLedger()
  private var random: SeededRandom
  private let raftSettings: RaftSettings
  /// Table indexes of the replicas that need a `finishTurn` call.
  private var dirty: [Int] = []
  private var isDirty: [Bool] = []
  private var timers = ShardTimers()

  init(
    _ configuration: NodeConfiguration, recovery: NodeRecovery, map: ClusterMap,
    random: SeededRandom, now: Instant
  ) {
    self.random = random
    let partitions = map.isBootstrapped ? map.partitions : configuration.partitions
    raftSettings = configuration.raft.shared(by: partitions + 1)
    context = ShardContext(
      node: configuration.node, linearizableReads: configuration.linearizableReads,
      electionTimeout: configuration.raft.electionTimeout,
      backlogLimit: configuration.backlogBytes,
      snapshots: SnapshotBudget(firstTransfer: self.random.next() >> 1))
    apPlane = APPlane(
      recovery.partitions, hintKeepBytes: configuration.hintKeepBytes,
      random: self.random.fork())
    router = RequestRouter(
      node: configuration.node, readTimeout: configuration.raft.electionTimeout * 4, map: map)
    for left in recovery.orphanedStates { table.note(left.generation, of: left.group) }
    for recovered in recovery.groups {
      add(recovered, id: recovered.identity(on: configuration.node), now: now)
    }
    update(map)
  }

  private mutating func add(
    _ recovered: NodeRecovery.Group, id: ReplicaID, isDurable: Bool = true, now: Instant
  ) {
    let log = recovered.log
    let raft = RaftCore(
      group: recovered.group, id: id, settings: raftSettings,
      recovery: RaftRecovery(
        hardState: log.hardState, baseIndex: log.baseIndex, baseTerm: log.baseTerm,
        lastIndex: log.lastIndex, termRuns: log.termRuns, configurations: log.configurations,
        appliedIndex: recovered.status.appliedIndex,
        logTimeMilliseconds: recovered.status.logTimeMilliseconds),
      random: random.fork(), now: now)
    let handle = table.nextHandle
    table.add(RaftGroup(recovered, raft: raft, handle: handle, isDurable: isDurable))
    #if PlantedFaults
      if let fault = context.plantedFault { table[Int(handle.slot)].plant(fault) }
    #endif
    while isDirty.count <= Int(handle.slot) { isDirty.append(false) }
    timers.add(Int(handle.slot))
    markDirty(Int(handle.slot))
  }

  private mutating func markDirty(_ slot: Int) {
    guard !isDirty[slot] else { return }
    isDirty[slot] = true
    dirty.append(slot)
  }

  // MARK: Requests

  /// A request about the node as a whole, to which the caller of `request` must reply.
  enum NodeQuery: Sendable { case map, status, health }

  /// Handles the payload of a REQUEST frame. Returns a query if the request is about the node as a
  /// whole, and `nil` if it has been replied to or passed to an engine. A request that cannot be
  /// decoded gets an error reply and does not affect other requests.
  mutating func request(
    _ payload: Bytes, caller: Caller, now: Now, _ outputs: inout NodeOutputs
  ) -> NodeQuery? {
    let request: Request
    do {
      request = try Request(decoding: payload)
    } catch {
      outputs.fail(caller, RequestRouter.malformed("cannot decode the request: \(error)"))
      return nil
    }
    switch router.route(request, now: now.instant) {
    case .map: return .map
    case .status: return .status
    case .health: return .health
    case .refused(let failure): outputs.fail(caller, failure)
    case .notServing: outputs.fail(caller, router.notServing)
    case .partition(let partition, let apRequest):
      let group = GroupID(partition: partition)
      if let failure = router.refusal(of: group, request, successor: nil, context) {
        outputs.fail(caller, failure)
      } else if !apPlane.request(
        apRequest, of: partition, caller: caller, now: now, &context, &outputs)
      {
        outputs.fail(caller, router.notReplica(of: group))
      }
    case .engine(let group, let engineRequest):
      let slot = table.slot(of: group)
      let successor = context.isShuttingDown ? slot.flatMap { table[$0].leader } : nil
      if let failure = router.refusal(of: group, request, successor: successor, context) {
        outputs.fail(caller, failure)
      } else if let slot {
        markDirty(slot)
        table[slot].request(engineRequest, caller: caller, now: now, &context, &outputs)
      } else {
        outputs.fail(caller, router.notReplica(of: group))
      }
    }
    return nil
  }

  // MARK: Inputs from the driver

  /// Handles the payload of a PEER frame. An error closes the connection on which the frame
  /// arrived.
  mutating func peerFrame(
    from peer: NodeID, _ payload: Bytes, now: Now, _ outputs: inout NodeOutputs
  ) throws(WireError) {
    context.peers.recordContact(peer, now: now.instant)
    var reader = ByteReader(payload)
    var envelope: PeerEnvelope?
    while !reader.isAtEnd {
      let payload = try PeerPayload(from: &reader, after: &envelope)
      guard payload.from.node == peer else {
        throw .invalid("peer message: the sender ID does not match the connection's node")
      }
      switch payload {
      case .group(let message):
        guard let slot = table.slot(of: message.group) else { continue }
        markDirty(slot)
        try table[slot].message(message, now: now, &context, &outputs)
      case .partition(let message): apPlane.message(message, now: now, &context, &outputs)
      case .clock(let message): apPlane.message(message, now: now, &context, &outputs)
      case .saga(let post):
        deliver(post, try SagaEntry(decoding: post.entry), now: now, &outputs)
      case .move(let report): receiveMoveReport(report, now: now)
      }
    }
  }

  /// Reports that a log batch is durable. `end` is the log position after the batch.
  mutating func persisted(
    _ completions: [LogBatch.Completion], bytes: Int, end: LogPosition, now: Now,
    _ outputs: inout NodeOutputs
  ) {
    context.inFlightLogBytes -= bytes
    for completion in completions {
      if case .partition(let partition, let sequence) = completion.kind {
        apPlane.persisted(partition, sequence, end: end, &outputs)
        continue
      }
      if case .removed(let group) = completion.kind {
        // Delete the group's state, unless a new replica of the group has been added meanwhile.
        if table.slot(of: group) == nil { outputs.removals.append(group) }
        continue
      }
      guard let slot = table.slot(of: completion.replica) else { continue }
      markDirty(slot)
      table[slot].persisted(completion.kind, now: now, &context, &outputs)
    }
  }

  mutating func applied(_ results: [ApplyResult], now: Now, _ outputs: inout NodeOutputs) {
    for result in results {
      guard let slot = table.slot(of: result.group) else { continue }
      markDirty(slot)
      table[slot].applied(result, now: now, &context, &outputs)
    }
  }

  mutating func apApplied(
    _ results: [APStatus], now: Now, _ outputs: inout NodeOutputs
  ) {
    apPlane.applied(results, now: now, &context, &outputs)
  }

  mutating func apReadDone(
    _ number: UInt64, _ answer: APQueryResponse, now: Now, _ outputs: inout NodeOutputs
  ) {
    apPlane.queryCompleted(number, answer, now: now, &context, &outputs)
  }

  mutating func readDone(_ number: UInt64, _ found: AppliedRead?, _ outputs: inout NodeOutputs) {
    guard let read = context.reads.finish(number) else { return }
    context.readBudget.release(read.bytes, of: read.caller.connection)
    // If the replica was removed during the read, the result may be empty or come from the state of
    // a newer replica of the group. Fail the read in that case.
    guard let found, let slot = table.slot(of: read.replica) else {
      return outputs.fail(read.caller, Refusals.removed(read.receipt.group, context.node))
    }
    table[slot].readDone(read, found, &outputs)
  }

  /// Discards the waiting cp reads of a closed client connection.
  mutating func clientDisconnected(_ connection: ConnectionID) {
    guard context.readBudget.isHeld(by: connection) else { return }
    for slot in table.live { table[slot].clientDisconnected(connection, &context) }
  }

  mutating func logRead(
    _ number: UInt64, _ entries: [LogEntry]?, now: Now, _ outputs: inout NodeOutputs
  ) {
    guard let read = context.logReads.finish(number), let slot = table.slot(of: read.replica)
    else { return }
    markDirty(slot)
    table[slot].logRead(number, read, entries, now: now, &context, &outputs)
  }

  mutating func snapshotStep(
    _ id: TransferID, _ step: SnapshotStep, now: Now, _ outputs: inout NodeOutputs
  ) {
    guard let owner = context.snapshots.owner(of: id), let slot = table.slot(of: owner) else {
      if case .opened = step { outputs.snapshots.append(.close(id)) }
      return
    }
    markDirty(slot)
    table[slot].snapshotStep(id, step, now: now, &context, &outputs)
  }

  // MARK: Inputs from the host

  mutating func step(_ input: ShardInput, now: Now, _ outputs: inout NodeOutputs) {
    switch input {
    case .admitted: router.admitted()
    case .fenced: router.fenced()
    case .waiting(let reason): router.setWaitReason(for: reason)
    case .addReplica(let group, let id, let set):
      addReplica(group, id, set, now: now.instant, &outputs)
    case .removeReplica(let group): removeReplica(group, &outputs)
    case .map(let map): update(map)
    case .peer(let node, let connection, let isRefusing):
      context.peers.set(node, connection, isRefusing: isRefusing, now: now.instant)
      guard isRefusing, router.isAdmitted else { return }
      forEach { $0.nodeUnreachable(node, now: now, &$1, &outputs) }
    case .peerContact(let node): context.peers.recordContact(node, now: now.instant)
    case .peerRemoved(let node): context.peers.remove(node)
    case .suspected(let nodes):
      guard nodes != context.peers.suspected else { return }
      context.peers.suspected = nodes
      for slot in table.live { setPreferredLeader(slot) }
    case .diskStalled(let isStalled):
      context.isDiskStalled = isStalled
      if isStalled { forEach { $0.stepDown(now: now, &$1, &outputs) } }
    case .pressure(let isUnderPressure): context.isUnderPressure = isUnderPressure
    case .budget(let bytes):
      context.snapshots.refill(bytes)
      context.receiveBudget.refill(bytes)
    case .balance(let transfers): balance(transfers, now: now, &outputs)
    case .transferAllLeadership: forEach { $0.transferToSuccessor(now: now, &$1, &outputs) }
    case .checkProgress: forEach { $0.checkProgress(now: now, &$1, &outputs) }
    case .shedLeadership: forEach { $0.shedLeadership(now: now, &$1, &outputs) }
    case .reconcileWithMap(let isCurrent):
      reconcileWithMap(isCurrent: isCurrent, now: now, &outputs)
    case .dropRecords: dropRecords(now: now)
    case .propose(let command): propose(command, now: now)
    case .flushed(let groups): compact(groups, now: now.instant, &outputs)
    case .shutdown: context.isShuttingDown = true
    }
  }

  private mutating func forEach(_ body: (inout RaftGroup, inout ShardContext) -> Void) {
    for slot in table.live {
      markDirty(slot)
      body(&table[slot], &context)
    }
  }

  private mutating func addReplica(
    _ group: GroupID, _ id: ReplicaID, _ set: ReplicaSet, now: Instant,
    _ outputs: inout NodeOutputs
  ) {
    if table.slot(of: group) == nil { createReplica(group, id, set, now: now, &outputs) }
    if set.voters.first == id, let slot = table.slot(of: group) {
      markDirty(slot)
      table[slot].campaignIfNew(now: now)
    }
  }

  private mutating func createReplica(
    _ group: GroupID, _ id: ReplicaID, _ set: ReplicaSet, now: Instant,
    _ outputs: inout NodeOutputs
  ) {
    let configuration = GroupConfiguration(voters: set.voters, learners: set.learners)
    let map = group == .meta ? router.map : nil
    let new = NodeRecovery.Group(
      new: group, generation: table.nextGeneration(of: group), configuration: configuration,
      map: map)
    // The record that initializes the replica's log must precede all of its other log records.
    context.log.append(
      .reset(
        group, generation: new.log.generation, index: .zero, term: .zero,
        configuration: configuration))
    outputs.creations.append(
      NodeOutputs.Creation(
        group: group, generation: new.log.generation, configuration: configuration, map: map))
    let handle = table.nextHandle
    context.log.append(LogBatch.Completion(replica: handle, kind: .created))
    add(new, id: id, isDurable: false, now: now)
    setPreferredLeader(Int(handle.slot))
  }

  private mutating func removeReplica(_ group: GroupID, _ outputs: inout NodeOutputs) {
    guard let slot = table.slot(of: group) else { return }
    let handle = table[slot].handle
    table[slot].close(&context, &outputs)
    context.snapshots.closed(of: handle)
    timers.remove(slot)
    table.remove(slot)
    // Drop pending compactions, because a future replica of this group will have a different log.
    outputs.compactions.removeAll { $0.group == group }
    context.log.append(.removed(group))
    context.log.append(LogBatch.Completion(replica: handle, kind: .removed(group)))
  }

  private mutating func update(_ map: ClusterMap) {
    router.update(map)
    context.peers.members = map.members
    for slot in table.live { setPreferredLeader(slot) }
    // A node with a replaced disk replays old cluster maps. Ignore their ap placements until the
    // map includes the move that added this data directory. The replicas that older maps place on
    // this node were on the previous disk, and empty replicas must not serve in their place.
    let addedBy = table.slot(of: .meta).map { table[$0].identity.id.ordinal } ?? 0
    if map.isBootstrapped, map.lastMove >= addedBy { apPlane.update(map, own: context.node) }
  }

  private mutating func setPreferredLeader(_ slot: Int) {
    let node = router.map.nextLeader(
      of: table[slot].group, after: context.node, avoiding: context.peers.suspected)
    table[slot].setPreferredLeader(node)
  }

  private mutating func balance(_ limit: Int, now: Now, _ outputs: inout NodeOutputs) {
    var started = 0
    for slot in table.live where started < limit {
      guard table[slot].balance(now: now, &context, &outputs) else { continue }
      markDirty(slot)
      started += 1
    }
  }

  private mutating func dropRecords(now: Now) {
    guard !router.map.dropped.isEmpty, !context.isShuttingDown else { return }
    for slot in table.live where table[slot].group != .meta {
      if table[slot].dropRecords(router.map.dropped, now: now, &context) { markDirty(slot) }
    }
  }

  // MARK: Replica moves

  private mutating func reconcileWithMap(isCurrent: Bool, now: Now, _ outputs: inout NodeOutputs) {
    guard router.map.isBootstrapped, !context.isShuttingDown else { return }
    #if PlantedFaults
      let isCurrent = isCurrent || context.plantedFault == .staleMapObeyed
    #endif
    if isCurrent {
      for (at, set) in router.map.replicaSets.enumerated() {
        reconcile(GroupID(UInt32(at)), as: set, now: now.instant, &outputs)
      }
      apPlane.clearMovedPartitions(router.map, own: context.node)
    }
    for slot in table.live where table[slot].isLeader {
      guard let move = router.map.replicaSet(of: table[slot].group)?.move, move.stage == .ready
      else { continue }
      markDirty(slot)
      if table[slot].advanceMove(move, now: now, &context, &outputs) {
        let group = table[slot].group
        sendMoveReport(
          .concluded, of: group, move.number, ReplicaID(node: context.node), now: now, &outputs)
      }
    }
    for (partition, replica, progress) in apPlane.moveProgress(now: now) {
      let group = GroupID(partition: partition)
      guard let move = router.map.replicaSet(of: group)?.move else { continue }
      sendMoveReport(.apProgress(progress), of: group, move.number, replica, now: now, &outputs)
    }
    if leadsMeta { for command in ledger.next(router.map) { propose(command, now: now) } }
  }

  /// Creates or removes this node's replica of a group to match the cluster map. A replica that a
  /// move adds starts empty and is filled by the group's leader. A replica that is no longer in the
  /// replica set is removed. The meta group's replica is never removed, because the node needs it
  /// to learn the cluster map.
  private mutating func reconcile(
    _ group: GroupID, as set: ReplicaSet, now: Instant, _ outputs: inout NodeOutputs
  ) {
    if let slot = table.slot(of: group) {
      if group != .meta, !set.includes(table[slot].identity.id) { removeReplica(group, &outputs) }
    } else if let id = set.move?.replica(on: context.node), id.ordinal > 0,
      // Skip a replica that was lost with this node's previous disk; another move will follow.
      router.map.member(context.node)?.hasLost(id) == false
    {
      let empty = ReplicaSet(epoch: set.epoch, voters: [], learners: [id])
      createReplica(group, id, empty, now: now, &outputs)
    }
  }

  /// Sends a move report to the meta group's leader. The caller repeats the report until the
  /// cluster map reflects it.
  private mutating func sendMoveReport(
    _ fact: MoveReport.Fact, of group: GroupID, _ number: UInt32, _ replica: ReplicaID, now: Now,
    _ outputs: inout NodeOutputs
  ) {
    guard let slot = table.slot(of: .meta), let leader = table[slot].leader else { return }
    let report = MoveReport(
      from: replica, to: ReplicaID(node: leader), group: group, number: number, fact)
    if table[slot].isLeader {
      receiveMoveReport(report, now: now)
    } else if let connection = context.peers.connection(to: leader) {
      outputs.peerFrames.append(.move(report), on: connection)
    }
  }

  private mutating func receiveMoveReport(_ report: MoveReport, now: Now) {
    if leadsMeta, let command = ledger.receive(report) { propose(command, now: now) }
  }

  private var leadsMeta: Bool { table.slot(of: .meta).map { table[$0].isLeader } ?? false }

  private mutating func propose(_ command: MetaCommand, now: Now) {
    guard let slot = table.slot(of: .meta) else { return }
    markDirty(slot)
    _ = table[slot].proposeInternal(.meta(command), now: now, &context)
  }

  private mutating func compact(
    _ flushed: [FlushedGroup], now: Instant, _ outputs: inout NodeOutputs
  ) {
    for flushed in flushed {
      guard let slot = table.slot(of: flushed.group) else { continue }
      table[slot].compact(flushed, context, now: now, &outputs)
    }
  }

  // MARK: Ticks and flushing

  mutating func tick(now: Now, _ outputs: inout NodeOutputs) {
    for slot in table.live where table[slot].mayApply() { markDirty(slot) }
    while let slot = timers.popDue(now.instant) {
      markDirty(slot)
      table[slot].tick(now: now, &context, &outputs)
    }
    apPlane.tick(now: now, &context, &outputs)
  }

  /// Routes each entry in the saga outbox to its destination group.
  private mutating func deliverSagaOutbox(now: Now, _ outputs: inout NodeOutputs) {
    let outbox = context.sagaOutbox
    context.sagaOutbox = []
    for item in outbox {
      let group =
        switch item.destination {
        case .group(let group): group
        case .key(let key): router.group(of: key)
        }
      let envelope = SagaEnvelope(
        from: context.node, to: context.node, group: group, hops: 0, entry: item.entry.encoded)
      deliver(envelope, item.entry, now: now, &outputs)
    }
  }

  private mutating func deliver(
    _ post: SagaEnvelope, _ entry: SagaEntry, now: Now, _ outputs: inout NodeOutputs
  ) {
    let slot = sagas.deliver(
      post, entry, router.map, now: now, &table, &apPlane, &context, &outputs)
    if let slot { markDirty(slot) }
  }

  /// Ends an event loop iteration, in which all engines emit their pending writes and messages.
  mutating func finishTurn(now: Now, _ outputs: inout NodeOutputs) {
    finishGroups(now: now, &outputs)
    apPlane.finishTurn(now: now, &context, &outputs)
    // Local ap replicas may just have completed saga steps. Deliver the responses now, because the
    // sagas' coordinators may be on this node.
    if !outputs.ownReplies.isEmpty { finishGroups(now: now, &outputs) }
    for replica in context.applyBudget.turnEnded() {
      if let slot = table.slot(of: replica) { markDirty(slot) }
    }
  }

  private mutating func finishGroups(now: Now, _ outputs: inout NodeOutputs) {
    if !outputs.ownReplies.isEmpty { sagas.takeOwnReplies(&context, &outputs) }
    if !context.sagaOutbox.isEmpty { deliverSagaOutbox(now: now, &outputs) }
    // Finishing one replica marks no other replica dirty, so one pass is enough.
    for slot in dirty {
      isDirty[slot] = false
      // The replica may have been removed during this iteration.
      guard table.isLive(slot) else { continue }
      timers.rearm(slot, table[slot].finishTurn(now: now, &context, &outputs))
    }
    dirty.removeAll(keepingCapacity: true)
  }

  /// Returns the latest cluster map if one was applied since the previous call.
  mutating func takeAppliedMap() -> ClusterMap? {
    defer { context.appliedMap = nil }
    return context.appliedMap
  }

  /// Returns the next batch of log records and completions to write, or `nil` if there is none. One
  /// event loop iteration may produce several batches.
  mutating func takeLogBatch() -> LogBatch? {
    guard let batch = context.log.take(maxBytes: Limits.logWriteBytes) else { return nil }
    context.inFlightLogBytes += batch.bytes
    return batch
  }

  // MARK: Status

  mutating func metaStatus(now: Instant) -> MetaStatus {
    guard let slot = table.slot(of: .meta) else { return MetaStatus() }
    return table[slot].status(now: now)
  }

  /// How far this node's meta group replica has bootstrapped, as reported in the HELLO handshake.
  var bootstrapState: Hello.BootstrapState {
    table.slot(of: .meta).map { table[$0].bootstrapState } ?? .empty
  }

  /// Whether a node that is shutting down has no work left.
  var isDrained: Bool {
    let hasOthers = context.peers.hasAnyUp
    return context.reads.isEmpty && apPlane.isDrained
      && !table.live.contains { table[$0].hasOpenProposals || table[$0].isLeader && hasOthers }
  }

  func leaders(of groups: Int) -> [NodeID] { table.leaders(of: groups) }
  var receivedBytes: UInt64 { context.receiveBudget.receivedBytes }
  var heldReadBytes: Int { apPlane.heldReadBytes }
  var leftOver: String? { apPlane.leakedResources }
  func apReport(now: Now) -> APReport { apPlane.report(now: now) }
  var groupReports: [NodeReport.Group] { table.live.map { table[$0].report } }
  var groupCount: Int { table.live.reduce(0) { count, _ in count + 1 } }
  var groupsWithLeader: Int { table.live.reduce(0) { $0 + (table[$1].leader == nil ? 0 : 1) } }
  mutating func checkInvariants() { for slot in table.live { table[slot].checkInvariants() } }

  #if PlantedFaults
    mutating func plant(_ fault: PlantedFault) {
      context.plantedFault = fault
      apPlane.plant(fault)
      ledger.plantedFault = fault
      for slot in table.live { table[slot].plant(fault) }
    }
  #endif
}
