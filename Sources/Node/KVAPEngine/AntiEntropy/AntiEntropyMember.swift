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

  /// A repair round can need a scrub, so the next one starts only after this many of its durations.
  private static let repairSpacing: UInt64 = 10

  /// The target of the last repair round in the current epoch.
  private(set) var repaired = HybridTime.zero
  private var pendingMark: MarkRequest?
  /// The highest low-water mark that this replica has reported since it was opened.
  private(set) var reportedMark = HybridTime.zero
  private var driver = AntiEntropyDriver()
  private var unconfirmed = UnconfirmedCommit()
  private var scrubs: ScrubMember
  private var nextAt = Instant.zero
  private var wereAllReachable = false

  init(_ recovered: APStatus) {
    scrubs = ScrubMember(recovered.partition, resuming: recovered.scrub)
  }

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
    scrubs.abandon()
    repaired = .zero
    unconfirmed = UnconfirmedCommit()
  }

  // MARK: Messages

  /// Handles a message of a round or a scrub, or the acknowledgement of the records that one of
  /// them has sent.
  mutating func receive(
    _ message: APMessage, on local: inout LocalReplica, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let from = message.from
    switch message.body {
    case .round:
      receive(round: message, on: &local, using: &shared, given: status, into: &outputs)
    case .summed(let scrub, let sums):
      let actions = scrubs.summed(scrub, sums, by: from, using: &shared)
      execute(actions, on: &local, using: &shared, given: status, into: &outputs)
    case .mergeAnswer(let transfer):
      if case .round(let number)? = Transfer(transfer) {
        let actions = driver.acknowledged(number, to: from, now: shared.now.instant)
        execute(actions, on: &local, using: &shared, given: status, into: &outputs)
      } else if case .scrub(let number)? = Transfer(transfer) {
        let actions = scrubs.acknowledged(number, to: from, using: &shared)
        execute(actions, on: &local, using: &shared, given: status, into: &outputs)
      }
    default: break
    }
  }

  private mutating func receive(
    round envelope: APMessage, on local: inout LocalReplica, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    guard case .round(let message) = envelope.body else { return }
    let from = envelope.from
    let stable = envelope.stable
    unconfirmed.received(envelope, local.log)
    if case .fetched(let number, let records, let count) = message,
      case .scrub(let number)? = Transfer(number)
    {
      let held = FetchedRecords(
        records: records, count: count, stable: stable, purge: local.log.purge)
      let actions = scrubs.fetched(number, held, by: from, using: &shared)
      return execute(actions, on: &local, using: &shared, given: status, into: &outputs)
    }
    switch message {
    case .prepare, .fence, .compare, .list, .fetch, .commit, .repaired:
      let action = handleRequest(
        message, by: from, of: envelope.epoch, clock: shared.clocks.read(), on: &local)
      if let action { local.run(action, using: &shared, given: status, into: &outputs) }
    case .mark, .fenced, .limited, .listed, .fetched:
      let trustedTime = envelope.expiry?.isTrusted == true ? envelope.expiryTime : .zero
      let sender = AntiEntropyDriver.Sender(replica: from, stable: stable, trustedTime: trustedTime)
      let actions = driver.receive(
        message, from: sender, stableTime: local.log.stable, now: shared.now.instant)
      execute(actions, on: &local, using: &shared, given: status, into: &outputs)
    }
  }

  /// Handles a request from the replica that drives the anti-entropy round. Returns an action that
  /// this replica must run immediately, if any.
  private mutating func handleRequest(
    _ message: AntiEntropyMessage, by driver: ReplicaID, of epoch: Epoch, clock: HybridTime,
    on local: inout LocalReplica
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
    case .compare(let round, let through):
      return local.whenApplied(.fenced(round: round, through: through, to: driver))
    case .repaired(_, let through):
      if epoch == local.set.epoch { repaired = max(repaired, through) }
      return nil
    case .list(let round, let slots):
      return .query(.outlines(slots), .outlines(round: round, to: driver))
    case .fetch(let round, let names):
      return .query(.records(names), .records(round: round, to: driver))
    case .commit(let through):
      if through > local.log.stable, local.log.fence >= through { local.append(.commit(through)) }
      return nil
    case .mark, .fenced, .limited, .listed, .fetched: return nil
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
    below writes: inout APWrites, on local: inout LocalReplica, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    guard let request = pendingMark else { return }
    // The round would find the hinted keys, and send their records a second time.
    let isCatchingUp: Bool = local.hints.isCatchingUp(
      local.appliedStatus.hints, delay: status.peers.network.transferDelay, now: shared.now.instant)
    guard !isCatchingUp else { return }
    let earliest = writes.earliestInFlight(now: shared.now.instant)
    let bound = APEngineFault.markAboveOpenWrite.isPlanted ? nil : earliest
    let mark = shared.clocks.hybrid.mark
    requireInvariant(
      mark >= reportedMark, "the clock's mark \(mark) is below the reported mark \(reportedMark)")
    guard mark >= request.requestedAt,
      MoveMember.takesPart(in: request.epoch, joined: local.appliedStatus.joined)
    else { return }
    pendingMark = nil
    let lowest = bound.map { min(mark, HybridTime($0.rawValue - 1)) } ?? mark
    reportedMark = max(reportedMark, lowest)
    // The responses count for the next round.
    shared.queryHolders()
    local.send(
      .round(.mark(round: request.round, lowest, holders: shared.holders.bound)), to: request.to,
      using: &shared, given: status,
      into: &outputs)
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
    let latest = max(local.appliedStatus.latest, local.declined)
    let idleTime = now.instant - driver.lastCommittedStart
    if idleTime > Self.expiryInterval {
      let wall = HybridTime(milliseconds: now.wallMilliseconds)
      if let next = local.appliedStatus.nextPurge, next > local.log.stable, next < wall {
        return true
      }
      if let next = local.appliedStatus.nextExpiry, next < wall { return true }
    }
    return local.set.stage == .joint || latest > local.log.stable
      || peers.lastUp > driver.lastCommittedStart
      || latest > .zero && idleTime > Self.idleInterval
  }

  /// Whether a round that cannot raise the stable time should still compare the replicas.
  private func isRepairDue(
    _ local: borrowing LocalReplica, _ peers: borrowing PeerTable, now: Instant
  ) -> Bool {
    if local.set.stage == .joint { return true }
    let (start, duration) = driver.lastRepair
    guard now - start >= duration * Self.repairSpacing else { return false }
    return max(local.appliedStatus.latest, local.declined) > repaired || peers.lastUp > start
      || now - start > Self.idleInterval
  }

  /// Starts a round if one is due. If an unreachable replica has just returned, the round starts
  /// without waiting for the interval.
  mutating func tickRounds(
    on local: inout LocalReplica, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    let now = shared.now
    let reachable = local.set.reachable(status.peers)
    let areAllReachable = reachable.count == local.set.count
    let mayRepair = isRepairDue(local, status.peers, now: now.instant)
    let isDue =
      isDue(local, status.peers, now: now)
      && (mayRepair || !shared.holders.blocks(local.log.stable, given: status))
    defer { wereAllReachable = areAllReachable }
    // A step may have been in flight for the network's delay, which does not count as a stall.
    let sentBy: Instant = now.instant.earlier(by: status.peers.network.transferDelay)
    driver.tick(areAllReachable: areAllReachable, now: sentBy)
    // A round that is due repeats the last commit by itself, if it can start.
    let lagging = unconfirmed.takeDue(reachable: reachable, now: now.instant)
    for replica in lagging where !isDue || !areAllReachable {
      local.send(
        UnconfirmedCommit.probe, to: replica, using: &shared, given: status, into: &outputs)
    }
    if driver.isPartial { nextAt = min(nextAt, driver.startedAt + Self.urgentInterval) }
    guard isDue, areAllReachable, driver.isIdle, now.instant >= nextAt || !wereAllReachable else {
      return
    }
    nextAt = now.instant + (local.set.stage == .joint ? Self.urgentInterval : Self.interval)
    let number = shared.clocks.read().rawValue
    let actions = driver.begin(
      number, local.set.replicas, mayRepair: mayRepair, pageScale: status.peers.network.pageScale,
      now: now.instant)
    execute(actions, on: &local, using: &shared, given: status, into: &outputs)
  }

  private mutating func execute(
    _ actions: [AntiEntropyDriver.Action], on local: inout LocalReplica,
    using shared: inout APSharedState, given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let commitsEarly = APEngineFault.committedBeforeExchange.isPlanted
    for action in commitsEarly ? actions.committingFirst(local.log.fence, local.set) : actions {
      if case .committed(let cost) = action { outputs.events.append(cost.event(local.partition)) }
      if case .request(.commit(let through), _) = action {
        unconfirmed = UnconfirmedCommit(local.set.others, now: shared.now.instant)
        let time = driver.purgeTime.adding(
          milliseconds: APEngineFault.purgedBeforeExpiry.isPlanted ? 60_000 : 0)
        if driver.purgeTime > .zero { local.add(PurgePoints(stable: through, wallTime: time)) }
      }
      for (body, replica) in action.messages {
        // The receiver deletes its versions up to this time if the sender's record lacks them.
        var stable = local.log.stable
        if APEngineFault.exchangeDeletes.isPlanted, case .merge = body { stable = local.log.fence }
        let recipient = Recipient(replica, dataAsOf: stable)
        local.send(body, to: recipient, using: &shared, given: status, into: &outputs)
      }
    }
  }

  // MARK: Scrubs

  /// Starts a step of a client's repair request, and returns its requests or its refusal.
  mutating func repair(
    _ command: RepairCommand, for caller: Requester, in set: QuorumSet,
    using shared: inout APSharedState, given status: NodeStatus
  ) -> [ReplicaAction] {
    scrubs.begin(command, for: caller, in: set, using: &shared, given: status)
  }

  mutating func tickScrubs(
    on local: inout LocalReplica, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    let delay: TimeAmount = status.peers.network.transferDelay
    let waits = driver.defersScrub(
      lastHintBatchAt: local.hints.lastBatchAt, now: shared.now.instant.earlier(by: delay))
    let round = waits ? nil : driver.roundAwaitingScrub
    let cursor: ScrubCursor? = driver.scrubCursor(
      resuming: scrubs.cursor, in: local.set.epoch, repaired: repaired)
    let actions = scrubs.tick(for: round, at: cursor, in: local.set, delay: delay, using: &shared)
    execute(actions, on: &local, using: &shared, given: status, into: &outputs)
  }

  private mutating func execute(
    _ actions: [ReplicaAction], on local: inout LocalReplica, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    for action in actions {
      if case .scrubEnded(let round, let through) = action {
        let actions = driver.scrubEnded(round, equalThrough: through, now: shared.now.instant)
        execute(actions, on: &local, using: &shared, given: status, into: &outputs)
      } else {
        local.execute(action, using: &shared, given: status, into: &outputs)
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
