internal import KVBase
internal import KVLeaderless
internal import KVNodeContract

/// A replica's role in anti-entropy. It responds to the replica that drives the rounds, and
/// schedules the rounds if it is the driving replica itself.
struct AntiEntropyMember: Sendable {
  /// A `prepare` request that this replica has not answered yet. The response is the replica's
  /// low-water mark, a time below all of its unfinished writes.
  struct MarkRequest: Sendable {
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

  /// Interval between rounds when there are no writes. Rounds are still needed to purge expired
  /// values, and to find writes that never reached this replica.
  private static let idleInterval = TimeAmount.seconds(600)

  var pendingMark: MarkRequest?
  var driver = AntiEntropyDriver()
  private var nextAt = Instant.zero
  private var wereAllReachable = false

  /// Handles a request from the replica that drives the anti-entropy round. Returns an action that
  /// this replica must run immediately, if any.
  mutating func handleRequest(
    _ message: AntiEntropyMessage, by driver: ReplicaID, of epoch: Epoch, clock: HybridTime,
    _ log: inout APLog
  ) -> APLog.DeferredAction? {
    switch message {
    case .prepare(let round):
      pendingMark = MarkRequest(round: round, to: driver, epoch: epoch, requestedAt: clock)
      return nil
    case .fence(let round, let through):
      if through > log.fence { log.append(.fence(through)) }
      // The response confirms the write fence, which must survive a crash.
      let response = APLog.DeferredAction.fenced(round: round, through: through, to: driver)
      return PlantedFault.fencedBeforeDurable.isPlanted ? response : log.whenApplied(response)
    case .list(let round, let slots):
      return .query(.outlines(slots), .outlines(round: round, to: driver))
    case .fetch(let round, let names):
      return .query(.records(names), .records(round: round, to: driver))
    case .commit(let through):
      if through > log.stable, log.fence >= through { log.append(.commit(through)) }
      return nil
    case .mark, .fenced, .listed, .fetched: return nil
    }
  }

  /// Returns the response to the pending `prepare` request and its recipient, or `nil` if no
  /// response is ready.
  ///
  /// The response is a low-water mark. All unfinished and future writes that this replica
  /// coordinates have later timestamps, even after a crash.
  ///
  /// `mark` is the time up to which the hybrid clock can guarantee this, and advances only after a
  /// new ceiling is durable. The response waits until `mark` has reached the arrival time of the
  /// request, and until the replica may take part in rounds of the request's epoch.
  mutating func takeMark(
    _ mark: HybridTime, below earliest: HybridTime?, joined: Epoch
  ) -> (AntiEntropyMessage, ReplicaID)? {
    guard let request = pendingMark, mark >= request.requestedAt,
      MoveMember.takesPart(in: request.epoch, joined: joined)
    else { return nil }
    pendingMark = nil
    let lowest = earliest.map { min(mark, HybridTime($0.rawValue - 1)) } ?? mark
    return (.mark(round: request.round, lowest), request.to)
  }

  /// Whether an anti-entropy round is needed, for one of these reasons:
  ///
  /// - There are writes that no round has covered (`latest` > `stable`).
  /// - A peer has reconnected, so this replica may have missed writes.
  /// - The last round was long ago, and the replica has stored at least one write.
  func isDue(
    _ latest: HybridTime, stable: HybridTime, _ peers: borrowing PeerTable, now: Instant
  ) -> Bool {
    latest > stable || peers.lastUp > driver.lastCommittedStart
      || latest > .zero && now - driver.lastCommittedStart > Self.idleInterval
  }

  /// Returns whether to start a round now. If an unreachable replica has just returned, the round
  /// starts without waiting for the interval.
  ///
  /// - Parameter isDue: A round is needed, for example because there are writes that no round has
  ///   covered.
  /// - Parameter areAllReachable: All replicas are reachable.
  /// - Parameter isUrgent: A replica move is waiting for the round.
  mutating func shouldStartRound(
    isDue: Bool, areAllReachable: Bool, isUrgent: Bool = false, now: Instant
  )
    -> Bool
  {
    defer { wereAllReachable = areAllReachable }
    driver.tick(areAllReachable: areAllReachable, now: now)
    guard isDue, areAllReachable, driver.isIdle, now >= nextAt || !wereAllReachable else {
      return false
    }
    nextAt = now + (isUrgent ? Self.urgentInterval : Self.interval)
    return true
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
