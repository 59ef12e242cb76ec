internal import KVBase

/// Tracks the heartbeat rounds that confirm that this replica is still the leader. ReadIndex reads
/// and the leader's lease depend on them (dissertation §6.4).
///
/// Every append and heartbeat carries the current round number, and the leader's followers echo it.
/// A `RaftCore` never reuses a round number. Reads are numbered in order of arrival (`ReadTicket`),
/// and each waits for a round that started after it arrived. Confirming a round also confirms all
/// earlier rounds.
///
/// The lease is measured from the time at which the confirmed round was sent, which is before any
/// voter started to withhold its vote. Once the leader asks another replica to campaign, it has no
/// lease for the rest of the term, because voters then no longer withhold their votes.
///
/// Invariants: `resolved` ≤ `assigned` ≤ `lastTicket`. Unconfirmed rounds have increasing numbers
/// and tickets.
struct ReadRounds: Sendable {
  private struct Round: Sendable {
    var number: UInt64
    var startedAt: Instant
    /// The last read that this round serves, or `nil` if it serves none. The reads may run once
    /// `index` is applied.
    var ticket: ReadTicket?
    var index: LogIndex
  }

  private let leaseLength: TimeAmount
  /// The latest round that was started. It never decreases, even in a new term.
  private(set) var current: UInt64 = 0
  /// The latest round that a majority has confirmed.
  private(set) var confirmed: UInt64 = 0
  /// The latest round that was sent to all voters.
  private(set) var lastBroadcast: UInt64 = 0
  private var open = RingQueue<Round>(limit: RaftLimits.openReadRounds)
  private(set) var lastTicket = ReadTicket(0)
  /// The last read that has been assigned to a heartbeat round or has already finished.
  private var assigned = ReadTicket(0)
  private var resolved = ReadTicket(0)
  /// Reads may be served without a heartbeat round until this time, unless the lease is revoked.
  private var leaseUntil: Instant = .zero
  private var isLeaseRevoked = false

  init(leaseLength: TimeAmount) { self.leaseLength = leaseLength }

  // MARK: Reads

  mutating func issueTicket() -> ReadTicket {
    lastTicket = ReadTicket(lastTicket.rawValue + 1)
    return lastTicket
  }

  var hasUnassignedTickets: Bool { assigned < lastTicket }
  var hasRoom: Bool { !open.isFull }

  /// The time at which the voters that were asked to confirm a round have taken too long, and all
  /// voters must be asked.
  var broadcastAt: Instant {
    guard current > lastBroadcast, let oldest = open.first else { return .distantFuture }
    return oldest.startedAt + RaftLimits.readRoundPatience
  }

  /// Records that the current round is sent to all voters.
  mutating func broadcast() { lastBroadcast = current }

  /// Starts a heartbeat round, unless too many rounds are unconfirmed. If `index` is not `nil`, all
  /// reads that are waiting for a round are assigned to the new round, with `index` as their read
  /// index.
  mutating func start(at now: Instant, serving index: LogIndex?) {
    guard hasRoom else { return }
    current += 1
    var round = Round(number: current, startedAt: now, ticket: nil, index: .zero)
    if let index, hasUnassignedTickets {
      round.ticket = lastTicket
      round.index = index
      assigned = lastTicket
    }
    open.append(round)
  }

  /// Records that a majority has confirmed the rounds up to and including `number`, which releases
  /// their reads and extends the lease. Returns the start time of the last newly confirmed round,
  /// or `nil` if there is none.
  mutating func confirm(
    through number: UInt64, into outputs: inout RaftOutputs
  ) -> Instant? {
    confirmed = max(confirmed, number)
    var startedAt: Instant?
    while let round = open.first, round.number <= number {
      _ = open.popFirst()
      leaseUntil = max(leaseUntil, round.startedAt + leaseLength)
      startedAt = round.startedAt
      if let ticket = round.ticket {
        resolved = ticket
        outputs.reads.append(.ready(through: ticket, index: round.index))
      }
    }
    return startedAt
  }

  /// Discards the unconfirmed heartbeat rounds, fails the pending reads and clears the lease.
  /// Called when leadership starts or ends.
  mutating func abort(into outputs: inout RaftOutputs) {
    open.removeAll()
    if resolved < lastTicket { outputs.reads.append(.aborted) }
    assigned = lastTicket
    resolved = lastTicket
    leaseUntil = .zero
    isLeaseRevoked = false
  }

  // MARK: Lease

  func hasLease(now: Instant) -> Bool {
    !isLeaseRevoked && (now < leaseUntil || RaftFault.leaseReadAfterLease.isPlanted)
  }

  /// Only a planted fault calls this.
  mutating func extendLease(by amount: TimeAmount) { leaseUntil = leaseUntil + amount }

  mutating func revokeLease() { isLeaseRevoked = true }

  /// Describes the first violated invariant, or is `nil` if all invariants hold.
  var brokenInvariant: String? {
    if confirmed > current {
      return "confirmed heartbeat round \(confirmed) exceeds the current round \(current)"
    }
    if assigned > lastTicket || resolved > assigned {
      return "linearizable read counters are out of order: expected finished (\(resolved)) <= "
        + "assigned to a heartbeat round (\(assigned)) <= issued (\(lastTicket))"
    }
    var number: UInt64 = 0
    var ticket = resolved
    for position in 0..<open.count {
      let round = open[position]
      if round.number <= number || round.number > current {
        return "unconfirmed heartbeat rounds are out of order at round \(round.number)"
      }
      number = round.number
      guard let served = round.ticket else { continue }
      if served <= ticket || served > assigned {
        return "linearizable reads are out of order: heartbeat round \(number) ends with read "
          + "\(served), but must end after read \(ticket) and no later than read \(assigned)"
      }
      ticket = served
    }
    return nil
  }
}
