internal import KVBase
internal import KVQuorum

/// A replica's role in anti-entropy. It responds to the requests of the driver, and schedules
/// rounds if this replica is the driver.
struct RoundMember: Sendable {
  /// A driver's request for this replica's low-water mark.
  struct Mark: Sendable {
    var round: UInt64
    var to: ReplicaID
    /// The replica set epoch that the round belongs to. See `MoveMember`.
    var epoch: Epoch
    /// The hybrid clock when the request arrived. The response waits until `HybridClock.mark`
    /// reaches this time, so that the reported mark is not far in the past.
    var asked: HybridTime
  }

  /// Interval between rounds.
  private static let pause = TimeAmount.seconds(2)
  private static let shortPause = TimeAmount.milliseconds(250)

  /// Interval between rounds when there are no writes. Rounds are still needed because values
  /// expire, and because this replica is not notified of writes that another replica failed to
  /// deliver.
  private static let longestPause = TimeAmount.seconds(600)

  var owesMark: Mark?
  var driver = RoundDriver()
  private var nextAt = Instant.zero
  private var wasWhole = false

  /// Handles a request from the round's driver. Returns an action that the replica must run
  /// immediately, if any.
  mutating func asked(
    _ message: RoundMessage, by driver: ReplicaID, of epoch: Epoch, clock: HybridTime,
    _ log: inout QuorumLog,
    _ node: borrowing QuorumNode
  ) -> QuorumLog.Promise? {
    switch message {
    case .prepare(let round):
      owesMark = Mark(round: round, to: driver, epoch: epoch, asked: clock)
      return nil
    case .fence(let round, let through):
      if through > log.fence { log.append(.fence(through)) }
      return node.kept(.fenced(round: round, through: through, to: driver), &log)
    case .list(let round, let slots):
      return .ask(.outlines(slots), .outlines(round: round, to: driver))
    case .fetch(let round, let names):
      return .ask(.records(names), .records(round: round, to: driver))
    case .commit(let through):
      if through > log.stable, log.fence >= through { log.append(.commit(through)) }
      return nil
    case .mark, .fenced, .listed, .fetched: return nil
    }
  }

  /// Returns the pending low-water mark response and its recipient, or `nil` if none is ready.
  ///
  /// The mark is below every unfinished write that this replica coordinates, and no future version
  /// will be below it, even after a crash. The response therefore waits until the clock's own mark,
  /// which is bounded by the durable ceiling, has reached the time of the request.
  mutating func takeMark(
    _ mark: HybridTime, below earliest: HybridTime?, joined: Epoch
  ) -> (RoundMessage, ReplicaID)? {
    guard let owed = owesMark, mark >= owed.asked,
      MoveMember.takesPart(in: owed.epoch, joined: joined)
    else { return nil }
    owesMark = nil
    let lowest = earliest.map { min(mark, HybridTime($0.rawValue - 1)) } ?? mark
    return (.mark(round: owed.round, lowest), owed.to)
  }

  /// Whether a round is needed: there are writes above the stable time, or a peer has reconnected
  /// and this replica may have missed writes, or the last round was long ago.
  func isDue(
    _ latest: HybridTime, stable: HybridTime, _ peers: borrowing PeerTable, now: Instant
  ) -> Bool {
    latest > stable || peers.lastUp > driver.committedSince
      || latest > .zero && now - driver.committedSince > Self.longestPause
  }

  /// Returns whether to start a round now. If an unreachable replica has just returned, the round
  /// starts without waiting for the interval.
  ///
  /// - Parameter isDue: A round is needed, for example because there are writes that no round has
  ///   covered.
  /// - Parameter isWhole: All replicas are reachable.
  /// - Parameter isUrgent: A replica move is waiting for the round.
  mutating func begins(isDue: Bool, isWhole: Bool, isUrgent: Bool = false, now: Instant) -> Bool {
    defer { wasWhole = isWhole }
    driver.tick(isWhole: isWhole, now: now)
    guard isDue, isWhole, driver.isIdle, now >= nextAt || !wasWhole else { return false }
    nextAt = now + (isUrgent ? Self.shortPause : Self.pause)
    return true
  }
}

extension RoundDriver.Order {
  /// The messages that this action sends, with their recipients.
  var messages: [(QuorumMessage.Body, ReplicaID)] {
    switch self {
    case .ask(let message, let replicas): replicas.map { (.round(message), $0) }
    case .give(let number, let records, let replica):
      [(.merge(transfer: Transfer.round(number).number, records), replica)]
    case .committed: []
    }
  }
}
