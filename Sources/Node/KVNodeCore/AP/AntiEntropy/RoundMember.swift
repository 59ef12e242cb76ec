internal import KVBase
internal import KVQuorum

/// A replica's part in rounds: the mark that it owes a driver, and the rounds that it drives
/// itself.
struct RoundMember: Sendable {
  struct Mark: Sendable {
    var round: UInt64
    var to: ReplicaID
    /// The version of the replicas that the round is of: see `MoveMember`.
    var epoch: Epoch
    /// The clock when it was asked: the mark may not lie far below.
    var asked: HybridTime
  }

  /// From one round to the next.
  private static let pause = TimeAmount.seconds(2)
  private static let shortPause = TimeAmount.milliseconds(250)

  /// Without a write rounds still go on, rarely: values expire, and what another replica could not
  /// bring here nobody has told.
  private static let longestPause = TimeAmount.seconds(600)

  var owesMark: Mark?
  var driver = RoundDriver()
  private var nextAt = Instant.zero
  private var wasWhole = false

  /// What the driver of a round asks of this replica; what is to be kept for it at once.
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

  /// The mark that is owed, and to whom. It lies below every version that was given here and is not
  /// settled, and no version below it will be given, whatever crashes: so it waits until the
  /// clock's own has come so far, which follows a ceiling that says so.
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

  /// Something was written that is not stable; or this replica was cut off, and does not know of
  /// what it has missed; or the last round is long ago.
  func isDue(
    _ latest: HybridTime, stable: HybridTime, _ peers: borrowing PeerTable, now: Instant
  ) -> Bool {
    latest > stable || peers.lastUp > driver.committedSince
      || latest > .zero && now - driver.committedSince > Self.longestPause
  }

  /// Whether to begin a round now. `isDue`: something was written that no round has covered.
  /// `isWhole`: all replicas are reached. One that comes back is given a round at once.
  /// `isUrgent`: somebody waits for it.
  mutating func begins(isDue: Bool, isWhole: Bool, isUrgent: Bool = false, now: Instant) -> Bool {
    defer { wasWhole = isWhole }
    driver.tick(isWhole: isWhole, now: now)
    guard isDue, isWhole, driver.isIdle, now >= nextAt || !wasWhole else { return false }
    nextAt = now + (isUrgent ? Self.shortPause : Self.pause)
    return true
  }
}

extension RoundDriver.Order {
  /// What it is on the wire, and to whom.
  var messages: [(QuorumMessage.Body, ReplicaID)] {
    switch self {
    case .ask(let message, let replicas): replicas.map { (.round(message), $0) }
    case .give(let number, let records, let replica):
      [(.merge(transfer: Transfer.round(number).number, records), replica)]
    case .committed: []
    }
  }
}
