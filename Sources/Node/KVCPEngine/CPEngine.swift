package import KVBase
package import KVCommand
internal import KVLog
package import KVNodeContract
internal import KVRaft
package import KVState
package import KVWire

/// The cp side of a worker. It owns the worker's Raft groups, and routes each input to the replica
/// of its group. The worker lends it the `CPTurn` with each input. The `GroupSchedule` runs the
/// replicas' timers, and lets those with an input finish the event loop iteration.
package struct CPEngine: Sendable {
  private var table = ReplicaTable()
  private var factory: ReplicaFactory
  private var schedule: GroupSchedule
  private var totals = CPStatistics()
  private var resolvedSagas = ResolvedSagaLog()

  package init(
    _ configuration: NodeConfiguration, recovery: NodeRecovery, partitions: Int,
    random: SeededRandom, now: Instant
  ) {
    factory = ReplicaFactory(configuration, partitions: partitions, random: random)
    schedule = GroupSchedule(factory.settings)
    for orphan in recovery.orphanedStates { table.note(orphan.generation, of: orphan.group) }
    for recovered in recovery.groups where configuration.workers.owns(recovered.group) {
      let id: ReplicaID = recovered.identity(on: configuration.node)
      schedule.add(factory.open(recovered, as: id, handle: table.nextHandle, now: now), to: &table)
    }
  }

  /// Reports an input for the replica at a table index to the schedule, and returns that index.
  private mutating func touch(_ slot: Int?) -> Int? {
    if let slot { schedule.touch(slot, in: &table) }
    return slot
  }

  // MARK: Requests

  /// Starts a client's request, which gets one reply, now or later. A waiting read gets no reply if
  /// its connection closes. Returns false if this node has no replica of the group.
  package mutating func request(
    _ request: CPRequest, of group: GroupID, from caller: Caller, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    guard let slot = touch(table.slot(of: group)) else { return false }
    table[slot].request(request, from: caller, in: &turn, &outputs)
    return true
  }

  /// Fails the reads that wait for a heartbeat round or an index, and the `WaitingWrites`.
  package mutating func cancel(
    _ abandoned: AbandonedRequests, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    for slot in table.live where table[slot].cancelWrites(abandoned, in: &turn, &outputs) {
      _ = touch(slot)
    }
    let hasReads = abandoned.cancelled.contains { turn.shared.readBudget.isHeld(by: $0.connection) }
    guard hasReads else { return }
    for slot in table.live { table[slot].reads.cancel(abandoned.cancelled, in: &turn, &outputs) }
  }

  /// Returns a replica's status for watches, and briefly makes it apply entries without delay.
  package mutating func watch(_ group: GroupID, now: Instant) -> WatchedReplica? {
    guard let slot = table.slot(of: group) else { return nil }
    schedule.catchUp(slot, in: &table)
    table[slot].reads.watched(now: now)
    return table[slot].reads.watchStatus(of: table[slot].replica, now: now)
  }

  /// Returns the status of every partition's replica for watches, without the effect of `watch`.
  package func watchStatuses(now: Instant) -> [(group: GroupID, replica: WatchedReplica)] {
    table.live.map {
      (table[$0].group, table[$0].reads.watchStatus(of: table[$0].replica, now: now))
    }
  }

  /// Discards the waiting reads of a closed client connection.
  package mutating func clientDisconnected(_ connection: ConnectionID, in turn: inout CPTurn) {
    guard turn.shared.readBudget.isHeld(by: connection) else { return }
    for slot in table.live { table[slot].reads.remove(of: connection, in: &turn) }
  }

  /// Proposes an internal command if this node leads the group. The command may be dropped.
  @discardableResult
  package mutating func propose(
    _ body: CommandBody, to group: GroupID, in turn: inout CPTurn
  ) -> LogIndex? {
    guard let slot = touch(table.slot(of: group)) else { return nil }
    return table[slot].propose(body, in: &turn)
  }

  /// Must precede each write to a history keyspace. Returns false if the write has to wait.
  package mutating func openHistory(of keyspace: KeyspaceDescriptor, now: Now) -> Bool {
    guard let settings = keyspace.history, let partition = keyspace.pinnedPartition,
      let slot = table.slot(of: GroupID(partition: partition)),
      table[slot].mustOpenHistory(of: keyspace.id)
    else { return true }
    _ = touch(slot)
    return table[slot].openHistory(of: keyspace.id, settings, now: now)
  }

  /// Decodes and handles a message from another replica. An error is a protocol violation.
  package mutating func receive(
    from reader: inout ByteReader, between envelope: PeerEnvelope, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) throws(WireError) {
    guard let heartbeat = try HeartbeatMessage(from: &reader, between: envelope) else {
      return try deliver(try PeerMessage(from: &reader, between: envelope), in: &turn, &outputs)
    }
    try receive(heartbeat, in: &turn, &outputs)
  }

  /// Handles a message that the host's worker has decoded.
  package mutating func receive(
    _ message: PeerMessage, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) throws(WireError) {
    guard let heartbeat = HeartbeatMessage(message) else {
      return try deliver(message, in: &turn, &outputs)
    }
    try receive(heartbeat, in: &turn, &outputs)
  }

  @inline(__always) private mutating func receive(
    _ heartbeat: HeartbeatMessage, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) throws(WireError) {
    guard let slot = table.slot(of: heartbeat.group) else { return }
    switch table[slot].heartbeat(heartbeat, in: &turn, &outputs) {
    case .done(let nextTick): schedule.rearm(slot, nextTick)
    // The response has only caused messages, so the replica's term and indexes are unchanged.
    case .needsTurn: _ = touch(slot)
    case .notHandled: try deliver(heartbeat.peerMessage, in: &turn, &outputs)
    }
  }

  private mutating func deliver(
    _ message: PeerMessage, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) throws(WireError) {
    guard let slot = touch(table.slot(of: message.group)) else { return }
    try table[slot].message(message, in: &turn, &outputs)
  }

  package mutating func receive(
    _ message: SharedHeartbeat, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    schedule.receive(message, &table, in: &turn, &outputs)
  }

  /// Returns false unless this node leads the group.
  package mutating func receive(
    _ message: LeaderMessage, for group: GroupID, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    guard let slot = table.slot(of: group), table[slot].isLeader else { return false }
    _ = touch(slot)
    table[slot].message(message, in: &turn, &outputs)
    return true
  }

  // MARK: Completions

  /// Handles a durable log write. Returns the cluster map if the write installed a new one.
  package mutating func persisted(
    _ completion: LogBatch.Completion, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) -> Boxed<ClusterMap>? {
    // Delete a removed group's state, unless a new replica of the group has been added meanwhile.
    if case .removed(let group) = completion.kind, table.slot(of: group) == nil {
      outputs.removals.append(group)
    }
    guard let slot = touch(table.slot(of: completion.replica)) else { return nil }
    return table[slot].persisted(completion.kind, in: &turn, &outputs)
  }

  package mutating func stepApplied(_ step: ApplyStep, now: Instant) {
    if let slot = touch(table.slot(of: step.group)) { table[slot].stepApplied(step, now: now) }
  }

  /// Handles applied entries, and appends the saga messages that they cause to `outbox`. Returns
  /// the cluster map if the entries changed it.
  package mutating func applied(
    _ result: ApplyResult, under map: ClusterMap, in turn: inout CPTurn,
    _ outbox: inout [SagaOutboxEntry], _ outputs: inout NodeOutputs
  ) -> Boxed<ClusterMap>? {
    guard let slot = touch(table.slot(of: result.group)) else { return nil }
    if result.isQuarantined, !table[slot].replica.raft.isQuarantined { totals.countQuarantine() }
    if let sagas = result.sagas, table[slot].isLeader {
      totals.countEnded(sagas)
      resolvedSagas.report(sagas, in: map, now: turn.now.instant, &outputs)
    }
    return table[slot].applied(result, in: &turn, &outbox, &outputs)
  }

  package mutating func readDone(
    _ number: UInt64, _ found: AppliedRead?, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard let read = turn.shared.reads.finish(number) else { return }
    // If the replica was removed during the read, the result may be empty or come from the state of
    // a newer replica of the group. Fail the read in that case.
    guard let found, let slot = table.slot(of: read.replica) else {
      let failure = Refusals.removed(read.receipt.group, turn.status.node)
      return read.fail(failure, &turn.shared, &outputs)
    }
    if read.repeatable != nil { _ = touch(slot) }
    table[slot].readDone(read, found, in: &turn, &outputs)
  }

  package func readStopped(_ number: UInt64, in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    guard let read = turn.shared.reads.finish(number) else { return }
    let isLate = turn.now.instant > read.deadline
    let failure = isLate ? turn.status.overloaded("read thread pool") : Refusals.cancelled
    read.fail(failure, &turn.shared, &outputs)
  }

  package mutating func executed(
    _ job: UInt64, of group: GroupID, _ outcome: LeaderJob.Outcome, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard let slot = touch(table.slot(of: group)) else { return }
    table[slot].executed(job, outcome, in: &turn, &outputs)
  }

  package mutating func logRead(
    _ number: UInt64, _ entries: [LogEntry]?, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard let read = turn.shared.logReads.finish(number),
      let slot = touch(table.slot(of: read.replica))
    else { return }
    table[slot].logRead(number, read, entries, in: &turn, &outputs)
  }

  package mutating func snapshotStep(
    _ id: TransferID, _ step: SnapshotStep, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard let owner = turn.shared.snapshots.owner(of: id), let slot = touch(table.slot(of: owner))
    else {
      if case .opened = step { outputs.snapshots.append(.close(id)) }
      return
    }
    table[slot].snapshotStep(id, step, in: &turn, &outputs)
  }

  // MARK: Adding and removing replicas

  /// Creates an empty replica of a group of which this node has none.
  package mutating func createReplica(
    _ identity: ReplicaIdentity, among set: ReplicaSet, under map: ClusterMap,
    in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let group = identity.group
    let state = NodeOutputs.Creation(
      group: group, generation: table.nextGeneration(of: group),
      configuration: GroupConfiguration(voters: set.voters, learners: set.learners),
      map: group == .meta ? map : nil)
    var new = factory.create(state, as: identity.id, handle: table.nextHandle, in: &turn, &outputs)
    new.duties.setPreferredLeader(of: group, map, turn.status)
    schedule.add(new, to: &table)
  }

  package mutating func campaignIfNew(_ group: GroupID, now: Instant) {
    if let slot = touch(table.slot(of: group)) { table[slot].replica.campaignIfNew(now: now) }
  }

  package mutating func removeReplica(
    _ group: GroupID, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    guard let slot = table.slot(of: group) else { return }
    schedule.wake(&table)
    let handle = table[slot].handle
    table[slot].close(in: &turn, &outputs)
    turn.shared.snapshots.closed(of: handle)
    schedule.remove(slot, from: &table)
    // Drop pending compactions, because a future replica of this group will have a different log.
    outputs.compactions.removeAll { $0.group == group }
    turn.log.append(.removed(group))
    turn.log.append(LogBatch.Completion(replica: handle, kind: .removed(group)))
  }

  /// Advances the move of a group that this node leads. Only learners in `verified` become voters.
  package mutating func advanceMove(
    _ move: ReplicaMove, of group: GroupID, verified: [ReplicaID], in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> MoveStep {
    guard let slot = touch(table.slot(of: group)) else { return .wait }
    return table[slot].advanceMove(move, verified: verified, in: &turn, &outputs)
  }

  // MARK: Maintenance

  package mutating func perform(
    _ duty: ReplicaDuty, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    if case .checkProgress(let grace) = duty {
      schedule.excludePause(from: &table, isStrained: grace > .zero, now: turn.now.instant)
      turn.shared.catchUps = CatchUpStatus()
      guard !schedule.isQuiescent else { return }
    } else {
      schedule.wake(&table)
    }
    for slot in table.live where table[slot].perform(duty, in: &turn, &outputs) { _ = touch(slot) }
  }

  /// Makes the timers of all groups, and those that depend on `status`, follow the network.
  package mutating func adapt(to times: NetworkTimes, _ status: inout NodeStatus) {
    status.peers.network = times
    guard factory.adapt(to: times) else { return }
    status.electionTimeout = factory.settings.electionTimeout
    for slot in table.live { table[slot].replica.raft.adopt(factory.settings) }
  }

  package mutating func setPreferredLeaders(_ map: ClusterMap, _ status: NodeStatus) {
    schedule.wake(&table)
    for slot in table.live {
      let group: GroupID = table[slot].group
      table[slot].duties.setPreferredLeader(of: group, map, status)
    }
  }

  /// Transfers the leadership of at most `limit` groups to their preferred nodes.
  package mutating func balance(_ limit: Int, in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    guard !schedule.isQuiescent else { return }
    var started = 0
    for slot in table.live where started < limit {
      guard table[slot].balance(in: &turn, &outputs) else { continue }
      _ = touch(slot)
      started += 1
    }
  }

  /// The lowest applied version among this node's replicas, or `nil` if it has none.
  package var lowestVersion: ClusterVersion? { table.live.map { table[$0].version }.min() }

  package mutating func dropRecords(of dropped: KeyspaceIDSet, now: Now) {
    // A keyspace is dropped by a new cluster map, which ends the quiescence.
    guard !schedule.isQuiescent else { return }
    for slot in table.live where table[slot].group != .meta {
      if table[slot].dropRecords(of: dropped, now: now) { _ = touch(slot) }
    }
  }

  package mutating func compact(
    _ flushed: [FlushedGroup], in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    for flushed in flushed {
      guard let slot = table.slot(of: flushed.group) else { continue }
      schedule.catchUp(slot, in: &table)
      table[slot].compact(flushed, in: &turn, &outputs)
    }
  }

  // MARK: Ticks and event loop iterations

  /// Runs the timers that are due, and appends the saga messages to resend to `outbox`.
  package mutating func tick(
    in turn: inout CPTurn, _ outbox: inout [SagaOutboxEntry], _ outputs: inout NodeOutputs
  ) {
    schedule.tick(&table, in: &turn, &outbox, &outputs)
  }

  /// The time of the next necessary tick, if the engine is idle.
  package var nextTickIfIdle: Instant? { mutating get { schedule.nextTickIfIdle } }

  /// Must precede a query that depends on the time of the replica's last contact.
  package mutating func catchUp(_ group: GroupID) {
    if let slot = table.slot(of: group) { schedule.catchUp(slot, in: &table) }
  }

  /// Emits the pending writes and messages of the dirty replicas. It may run more than once in an
  /// event loop iteration.
  package mutating func finishTurn(in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    schedule.finishTurn(&table, in: &turn, &outputs)
  }

  /// Offers the room that `finishTurn` has freed in the log to the groups that wait for it.
  package mutating func offerLogSpace(in turn: inout CPTurn, _ outputs: inout NodeOutputs) {
    guard !turn.shared.awaitingLogSpace.isEmpty, turn.hasLogSpace else { return }
    for replica in exchange(&turn.shared.awaitingLogSpace, with: []) {
      _ = touch(table.slot(of: replica))
    }
    finishTurn(in: &turn, &outputs)
  }

  /// Renews the apply budget for the next event loop iteration.
  package mutating func turnEnded(_ turn: inout CPTurn) {
    for replica in turn.shared.applyBudget.turnEnded() { _ = touch(table.slot(of: replica)) }
  }

  // MARK: Status

  /// Returns the ID of this node's replica of the group, or `nil` if it has none.
  package func replica(of group: GroupID) -> ReplicaID? {
    table.slot(of: group).map { table[$0].replica.raft.id }
  }

  package func summary(of group: GroupID) -> ReplicaSummary? {
    table.slot(of: group).map { table[$0].summary }
  }

  /// Returns the error for a request that needs the leader, or `nil` if this node leads the group.
  package func notLeader(of group: GroupID, now: Instant, _ status: NodeStatus) -> Failure? {
    table.slot(of: group).flatMap { table[$0].notLeader(now: now, status) }
  }

  package func leader(of group: GroupID) -> NodeID? {
    table.slot(of: group).flatMap { table[$0].leader }
  }

  package func version(of group: GroupID) -> ClusterVersion {
    table.slot(of: group).map { table[$0].version } ?? .first
  }

  package func hasDropped(_ keyspace: KeyspaceID, in group: GroupID) -> Bool {
    table.slot(of: group).map { table[$0].replica.applying.dropped.contains(keyspace) } ?? false
  }

  package func leads(_ group: GroupID) -> Bool {
    table.slot(of: group).map { table[$0].isLeader } ?? false
  }

  package var ledGroups: [GroupID] {
    table.live.filter { table[$0].isLeader }.map { table[$0].group }
  }

  package mutating func metaStatus(now: Instant) -> MetaStatus {
    guard let slot = table.slot(of: .meta) else { return MetaStatus() }
    schedule.catchUp(slot, in: &table)
    return table[slot].metaStatus(now: now)
  }

  /// How far this node's meta group replica has bootstrapped, as reported in the HELLO handshake.
  package var bootstrapState: Hello.BootstrapState {
    table.slot(of: .meta).map { table[$0].bootstrapState } ?? .empty
  }

  /// Whether no read or proposal is open, and no leadership is left that a peer could take over.
  package func isDrained(in turn: CPTurn) -> Bool {
    turn.shared.reads.isEmpty
      && !table.live.contains { slot in
        guard let isBusy: Bool = table[slot].leadership?.hasOpenProposals else { return false }
        return isBusy
          || table[slot].replica.raft.progress.contains {
            !$0.isStopping && !$0.isLearner && !$0.isQuarantined
              && turn.status.peers.connection(to: $0.replica.node) != nil
          }
      }
  }

  package func drives(_ saga: Bytes, in group: GroupID) -> Bool { table.drives(saga, in: group) }
  package func leaders(of groups: Int) -> [NodeID] { table.leaders(of: groups) }
  package var groupReports: [NodeReport.Group] { table.live.map { table[$0].summary.report } }
  package var timerReport: NodeReport.Timers { factory.timerReport }
  package var statistics: CPStatistics { totals.measuring(table) }
  package var groupCount: Int { table.live.reduce(0) { count, _ in count + 1 } }
  package var groupsWithLeader: Int {
    table.live.count { table[$0].leader != nil && !table[$0].replica.raft.isQuarantined }
  }

  /// The number of groups in which the map makes this node a voter, but whose replica is behind.
  package func laggingVoters(in map: ClusterMap, _ peers: borrowing PeerTable, now: Instant) -> Int
  {
    schedule.laggingVoters(of: table, in: map, peers, now: now)
  }

  package mutating func measure(in turn: CPTurn, into held: inout HeldItems) {
    for slot in table.live { table[slot].measure(into: &held) }
    held.reads += turn.shared.reads.all.map { ($0.origin.caller?.connection, $0.bytes) }
  }

  package mutating func checkInvariants() {
    for slot in table.live { table[slot].checkInvariants() }
  }
}
