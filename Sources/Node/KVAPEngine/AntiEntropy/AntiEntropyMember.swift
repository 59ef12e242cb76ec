internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVState
internal import KVWire

/// A replica's role in anti-entropy. It responds to the replica that drives the rounds, and
/// schedules the rounds if it is the driving replica itself. It also runs the replica's scrubs.
struct AntiEntropyMember: Sendable {
  /// A `prepare` request that this replica has not answered yet. The response is the replica's
  /// low-water mark, a time below all of its unfinished writes.
  private struct MarkRequest: Sendable {
    var round: UInt64
    var to: ReplicaID
    /// The replica set epoch that the round belongs to. See `MoveMember`.
    var epoch: Epoch
    /// The hybrid clock when the request arrived. The response waits until `HybridClock.mark`
    /// reaches this time. An earlier response could report a low-water mark far in the past.
    var requestedAt: HybridTime
  }

  /// Interval between rounds.
  private static let interval = TimeAmount.seconds(2)
  private static let urgentInterval = TimeAmount.milliseconds(250)

  /// Interval between rounds when there are no writes. Rounds are still needed to find writes that
  /// never reached this replica.
  private static let idleInterval = TimeAmount.seconds(600)
  /// Interval between rounds when there are no writes, but values have expired.
  private static let expiryInterval = TimeAmount.seconds(10)

  private var pendingMark: MarkRequest?
  /// The highest low-water mark that this replica has reported since it was opened.
  private(set) var reportedMark = HybridTime.zero
  private var driver = AntiEntropyDriver()
  private var unconfirmed = UnconfirmedCommit()
  private var scrubs: ScrubMember
  private var nextAt = Instant.zero
  private var wereAllReachable = false

  init(_ partition: PartitionID) { scrubs = ScrubMember(partition) }

  var isScrubbing: Bool { !scrubs.isIdle }
  var hasScrubWork: Bool { isScrubbing || driver.roundAwaitingScrub != nil }
  var awaitsConfirmation: Bool { !unconfirmed.isEmpty }

  @inline(__always)
  func hasWork(_ local: borrowing LocalReplica, _ peers: borrowing PeerTable, now: Now) -> Bool {
    !driver.isIdle || pendingMark != nil || isDue(local, peers, now: now)
      || unconfirmed.isDue(now: now.instant)
  }

  mutating func abandonRound() {
    driver.abandon()
    unconfirmed = UnconfirmedCommit()
  }

  // MARK: Messages

  mutating func receive(
    _ message: AntiEntropyMessage, in envelope: APMessage, now: Now, _ local: inout LocalReplica,
    _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let (from, stable) = (envelope.from, envelope.stable)
    unconfirmed.received(envelope, local.log)
    if case .fetched(let number, let records, let count) = message,
      case .scrub(let number)? = Transfer(number)
    {
      let held = FetchedRecords(
        records: records, count: count, stable: stable, purge: local.log.purge)
      var actions: [ReplicaAction] = []
      scrubs.fetched(number, held, by: from, now: now, &node, &actions)
      return execute(actions, now: now, &local, &node, host, &outputs)
    }
    switch message {
    case .prepare, .fence, .list, .fetch, .commit:
      let clock = node.clock.read(physical: now.wallMilliseconds)
      let deferredAction = handleRequest(
        message, by: from, of: envelope.epoch, clock: clock, &local)
      if let deferredAction { local.run(deferredAction, now: now, &node, host, &outputs) }
    case .mark, .fenced, .listed, .fetched:
      let trustedTime = envelope.expiry?.isTrusted == true ? envelope.expiryTime : .zero
      let actions = driver.receive(
        message, from: from, stable: stable, floor: local.log.stable, trustedTime: trustedTime,
        now: now.instant)
      execute(actions, now: now, &local, &node, host, &outputs)
    }
  }

  /// Handles a replica's acknowledgement of the records that a round or a scrub has sent it.
  mutating func acknowledged(
    _ transfer: Transfer, by replica: ReplicaID, now: Now, _ local: inout LocalReplica,
    _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    switch transfer {
    case .round(let number):
      let actions = driver.acknowledged(number, to: replica, now: now.instant)
      execute(actions, now: now, &local, &node, host, &outputs)
    case .scrub(let number):
      var actions: [ReplicaAction] = []
      scrubs.acknowledged(number, to: replica, now: now, &node, &actions)
      execute(actions, now: now, &local, &node, host, &outputs)
    case .read, .hint: break
    }
  }

  /// Handles a request from the replica that drives the anti-entropy round. Returns an action that
  /// this replica must run immediately, if any.
  private mutating func handleRequest(
    _ message: AntiEntropyMessage, by driver: ReplicaID, of epoch: Epoch, clock: HybridTime,
    _ local: inout LocalReplica
  ) -> APLog.DeferredAction? {
    switch message {
    case .prepare(let round):
      pendingMark = MarkRequest(round: round, to: driver, epoch: epoch, requestedAt: clock)
      return nil
    case .fence(let round, let through):
      if through > local.log.fence { local.append(.fence(through)) }
      // The response confirms the write fence, which must survive a crash.
      let response = APLog.DeferredAction.fenced(round: round, through: through, to: driver)
      return APEngineFault.fencedBeforeDurable.isPlanted ? response : local.whenApplied(response)
    case .list(let round, let slots):
      return .query(.outlines(slots), .outlines(round: round, to: driver))
    case .fetch(let round, let names):
      return .query(.records(names), .records(round: round, to: driver))
    case .commit(let through):
      if through > local.log.stable, local.log.fence >= through { local.append(.commit(through)) }
      return nil
    case .mark, .fenced, .listed, .fetched: return nil
    }
  }

  /// Sends the response to the pending `prepare` request, if the response is ready.
  ///
  /// The response is a low-water mark. All unfinished and future writes that this replica
  /// coordinates have later timestamps, even after a crash.
  ///
  /// `HybridClock.mark` is the time up to which the clock can guarantee this, and advances only
  /// after a new ceiling is durable. The response waits until that time has reached the arrival
  /// time of the request, and until the replica may take part in rounds of the request's epoch.
  mutating func sendMark(
    below writes: inout APWrites, now: Now, _ local: inout LocalReplica,
    _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    guard let request = pendingMark else { return }
    let earliest = writes.earliestInFlight(now: now.instant)
    let bound = APEngineFault.markAboveOpenWrite.isPlanted ? nil : earliest
    let mark = node.clock.mark
    APInvariants.require(
      mark >= reportedMark, "the clock's mark \(mark) is below the reported mark \(reportedMark)")
    guard mark >= request.requestedAt,
      MoveMember.takesPart(in: request.epoch, joined: local.status.joined)
    else { return }
    pendingMark = nil
    let lowest = bound.map { min(mark, HybridTime($0.rawValue - 1)) } ?? mark
    reportedMark = max(reportedMark, lowest)
    local.send(
      .round(.mark(round: request.round, lowest)), to: request.to, now: now, &node, host, &outputs)
  }

  // MARK: Driving rounds

  /// Whether an anti-entropy round is needed, for one of these reasons:
  ///
  /// - There are writes that no round has covered (`latest` > `stable`). They include the writes
  ///   that this replica has declined, because no other replica asks for a round.
  /// - A peer has reconnected, so this replica may have missed writes.
  /// - The last round was long ago, and the replica has stored at least one write.
  /// - Values have expired, and only a commit can purge them.
  /// - A move is in its joint phase. It waits until the stable time passes the time when each
  ///   replica joined its epoch.
  @inline(__always)
  private func isDue(_ local: borrowing LocalReplica, _ peers: borrowing PeerTable, now: Now)
    -> Bool
  {
    guard local.set.drivesAntiEntropy, local.set.canAdvanceStable else { return false }
    let latest = max(local.status.latest, local.declined)
    let idleTime = now.instant - driver.lastCommittedStart
    if idleTime > Self.expiryInterval {
      let wall = HybridTime(milliseconds: now.wallMilliseconds)
      if let next = local.status.nextPurge, next > local.log.stable, next < wall { return true }
      if let next = local.status.nextExpiry, next < wall { return true }
    }
    return local.set.stage == .joint || latest > local.log.stable
      || peers.lastUp > driver.lastCommittedStart
      || latest > .zero && idleTime > Self.idleInterval
  }

  /// Starts a round if one is due. If an unreachable replica has just returned, the round starts
  /// without waiting for the interval.
  mutating func tickRounds(
    now: Now, _ local: inout LocalReplica, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    let reachable = local.set.reachable(host.peers)
    let areAllReachable = reachable.count == local.set.count
    let isDue = isDue(local, host.peers, now: now)
    defer { wereAllReachable = areAllReachable }
    driver.tick(areAllReachable: areAllReachable, now: now.instant)
    // A round that is due repeats the last commit by itself, if it can start.
    let lagging = unconfirmed.takeDue(reachable: reachable, now: now.instant)
    for replica in lagging where !isDue || !areAllReachable {
      local.send(UnconfirmedCommit.probe, to: replica, now: now, &node, host, &outputs)
    }
    guard isDue, areAllReachable, driver.isIdle, now.instant >= nextAt || !wereAllReachable else {
      return
    }
    nextAt = now.instant + (local.set.stage == .joint ? Self.urgentInterval : Self.interval)
    let number = node.clock.read(physical: now.wallMilliseconds).rawValue
    let actions = driver.begin(number, local.set.replicas, now: now.instant)
    execute(actions, now: now, &local, &node, host, &outputs)
  }

  private mutating func execute(
    _ actions: [AntiEntropyDriver.Action], now: Now, _ local: inout LocalReplica,
    _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    let commitsEarly = APEngineFault.committedBeforeExchange.isPlanted
    for action in commitsEarly ? actions.committingFirst(local.log.fence, local.set) : actions {
      if case .committed(let cost) = action { outputs.events.append(cost.event(local.partition)) }
      if case .request(.commit(let through), _) = action {
        unconfirmed = UnconfirmedCommit(local.set.others, now: now.instant)
        let time = driver.purgeTime.adding(
          milliseconds: APEngineFault.purgedBeforeExpiry.isPlanted ? 60_000 : 0)
        if driver.purgeTime > .zero { local.add(PurgePoints(stable: through, wallTime: time)) }
      }
      for (body, replica) in action.messages {
        // The receiver deletes its versions up to this time if the sender's record lacks them.
        var stable = local.log.stable
        if APEngineFault.exchangeDeletes.isPlanted, case .merge = body { stable = local.log.fence }
        local.send(body, to: replica, stable: stable, now: now, &node, host, &outputs)
      }
    }
  }

  // MARK: Scrubs

  mutating func repair(
    _ command: RepairCommand, caller: Requester, now: Now, _ local: inout LocalReplica,
    _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    var actions: [ReplicaAction] = []
    scrubs.begin(command, caller: caller, local.set, now: now, &node, host, &actions)
    execute(actions, now: now, &local, &node, host, &outputs)
  }

  mutating func summed(
    _ scrub: UInt64, _ sums: RangeSums, by from: ReplicaID, now: Now, _ local: inout LocalReplica,
    _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    var actions: [ReplicaAction] = []
    scrubs.summed(scrub, sums, by: from, now: now, &node, &actions)
    execute(actions, now: now, &local, &node, host, &outputs)
  }

  mutating func tickScrubs(
    now: Now, _ local: inout LocalReplica, _ node: inout APSharedState, _ host: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    var actions: [ReplicaAction] = []
    let waits = driver.defersScrub(lastHintBatchAt: local.lastHintBatchAt, now: now.instant)
    scrubs.tick(
      round: waits ? nil : driver.roundAwaitingScrub, local.set, now: now, &node, &actions)
    execute(actions, now: now, &local, &node, host, &outputs)
  }

  private mutating func execute(
    _ actions: [ReplicaAction], now: Now, _ local: inout LocalReplica, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    for action in actions {
      if case .scrubEnded(let round, let isEqual) = action {
        let actions = driver.scrubEnded(round, isEqual: isEqual, now: now.instant)
        execute(actions, now: now, &local, &node, host, &outputs)
      } else {
        local.execute(action, now: now, &node, host, &outputs)
      }
    }
  }
}

extension AntiEntropyDriver.Action {
  /// The messages that this action sends, with their recipients.
  var messages: [(APMessage.Body, ReplicaID)] {
    switch self {
    case .request(let message, let replicas): replicas.map { (.round(message), $0) }
    case .transfer(let number, let records, let replica):
      [(.merge(transfer: Transfer.round(number).number, records), replica)]
    case .committed: []
    }
  }
}

extension [AntiEntropyDriver.Action] {
  /// Planted fault: commits the round before the replicas have stored the records sent to them.
  func committingFirst(_ fence: HybridTime, _ set: QuorumSet) -> Self {
    guard contains(where: { if case .transfer = $0 { true } else { false } }) else { return self }
    return [.request(.commit(through: fence), set.replicas)] + self
  }
}
