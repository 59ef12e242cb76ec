internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVState

/// A leader's copy of its group's locks, the locks that it has reserved, and its `KeyHolds`.
///
/// The apply rules enforce the locks. This table only keeps the leader from proposing entries that
/// they would refuse. The requests that wait for it are in the `LockQueue`.
struct LockTable: Sendable {
  struct Lock: Sendable {
    fileprivate var ticket: UInt64
    /// `nil` until the run's first entry is applied.
    let run: RunID?
    let keys: Footprint
    /// The index of the entry that will take the lock, or `nil` if no such entry is in flight.
    fileprivate var proposedAt: LogIndex?
    /// The request for which the lock is reserved, or `nil` once the lock is taken.
    fileprivate let claim: Claim?
    /// When the lock was taken, or when the proposed request arrived.
    let since: Instant
    fileprivate var inquiryAt = Instant.distantFuture
    /// Whether the entry that releases the lock is in the log.
    fileprivate var isEnding: Bool = false

    var isTaken: Bool { claim == nil }
  }

  /// A request and the keys that it needs.
  struct Claim: Sendable {
    let request: Waiter.Request
    let keys: Footprint
    let times: RequestTimes
    var hasWaited: Bool = false
  }

  /// A participant asks the coordinator about a lock at this interval.
  private static var inquiryInterval: TimeAmount { .milliseconds(500) }

  private(set) var all: [Lock] = []
  /// The tickets of all locks. Used only for lookups, never iterated.
  private var tickets: Set<UInt64> = []
  private var lastTicket: UInt64 = 0
  private var holds = KeyHolds()
  /// Rises with each change of the holds. Until then, `delays` gives the same answers.
  private(set) var holdsVersion: UInt64 = 0

  var isEmpty: Bool { all.isEmpty && holds.isEmpty }
  var hasHolds: Bool { !holds.isEmpty }
  /// Whether the group has a prepared transaction.
  var hasTakenLocks: Bool { all.indices.contains { all[$0].isTaken } }
  var nextDeadline: Instant { all.indices.reduce(holds.nextEnd) { min($0, all[$1].inquiryAt) } }

  func checkInvariants() {
    precondition(
      tickets == Set(all.map(\.ticket)) && tickets.count == all.count,
      "the locks have the tickets \(all.map(\.ticket)), but \(tickets) are in use")
    let runs = all.filter(\.isTaken).map(\.run)
    precondition(Set(runs).count == runs.count, "a run has taken two locks: \(runs)")
  }

  // MARK: Locks

  func contains(_ ticket: UInt64) -> Bool { tickets.contains(ticket) }
  func lock(of run: RunID) -> Lock? { all.first { $0.run == run } }
  func claim(at index: LogIndex) -> Claim? { all.first { $0.proposedAt == index }?.claim }

  /// Returns the ticket of the newest lock that conflicts with the keys. A request that `isEntry`
  /// follows the release of an ending lock in the log, and can share its sync.
  func blocker(of keys: Footprint, isEntry: Bool) -> UInt64? {
    all.last { !(isEntry && $0.isEnding) && $0.keys.conflicts(with: keys) }?.ticket
  }

  private mutating func takeTicket() -> UInt64 {
    lastTicket += 1
    tickets.insert(lastTicket)
    return lastTicket
  }

  /// Reserves the keys for a write, and returns the ticket with which to `update` the lock.
  mutating func reserve(_ claim: Claim) -> UInt64 {
    let ticket: UInt64 = takeTicket()
    all.append(
      Lock(
        ticket: ticket, run: claim.request.run, keys: claim.keys, claim: claim,
        since: claim.times.arrival))
    return ticket
  }

  mutating func update(_ ticket: UInt64, after proposal: Proposal) {
    if proposal.isRefused { return unlock { $0.ticket == ticket } }
    if let at = all.lastIndex(where: { $0.ticket == ticket }) {
      all[at].proposedAt = proposal.index
    }
  }

  /// Removes the locks that were reserved for writes which have failed while they waited.
  mutating func release(reservedFor failed: [Waiter]) {
    for waiter in failed {
      if let ticket = waiter.request.write?.lock { unlock { $0.ticket == ticket } }
    }
  }

  /// Records a lock that an applied entry has taken.
  mutating func lock(_ keys: Footprint, for run: RunID, now: Instant) {
    unlock(run)
    all.append(
      Lock(
        ticket: takeTicket(), run: run, keys: keys, claim: nil, since: now,
        inquiryAt: now + Self.inquiryInterval))
  }

  /// Records that the entry which releases the run's lock is in the log. The new ticket makes the
  /// lock's waiters look again.
  mutating func releaseProposed(for run: RunID) {
    guard let at = all.firstIndex(where: { $0.run == run && $0.isTaken }) else { return }
    tickets.remove(all[at].ticket)
    let ticket: UInt64 = takeTicket()
    all[at].ticket = ticket
    all[at].isEnding = true
  }

  mutating func unlock(_ run: RunID) { unlock { $0.run == run } }

  private mutating func unlock(where matches: (Lock) -> Bool) {
    for lock in all where matches(lock) { tickets.remove(lock.ticket) }
    all.removeAll(where: matches)
  }

  /// Removes the locks of applied entries, which have either been refused or reported their own.
  mutating func removeProposed(applied: LogIndex) {
    unlock { $0.proposedAt.map { $0 <= applied } == true }
  }

  /// Returns the locks about which the coordinators must be asked now.
  mutating func takeInquiries(now: Instant) -> [Lock] {
    var due: [Lock] = []
    for at in all.indices where all[at].inquiryAt <= now {
      all[at].inquiryAt = now + Self.inquiryInterval
      due.append(all[at])
    }
    return due
  }

  // MARK: Holds

  /// Whether a hold makes the request wait.
  func delays(_ request: Waiter.Request, keys: Footprint, arrival: Instant) -> Bool {
    !holds.isEmpty && holds.delays(request, keys: keys, arrival: arrival)
  }

  mutating func hold(for message: AtomicReadMessage, now: Instant, _ network: NetworkTimes) {
    holds.receive(message, now: now, network)
    holdsVersion += 1
  }

  /// Gives the next turn to a write that a lock has stopped.
  mutating func contest(_ keys: Footprint, now: Instant, _ network: NetworkTimes) {
    // A turn is of no use while an unavailable coordinator keeps one of the keys locked.
    let isStuck: Bool = all.contains {
      now - $0.since > TwoPhaseLimits.wait + network.delay * 8 && $0.keys.conflicts(with: keys)
    }
    guard !isStuck else { return }
    holds.contest(keys, now: now, network)
    holdsVersion += 1
  }

  mutating func removeEndedHolds(now: Instant, changes: [Change]) {
    if holds.removeEnded(now: now, changes: changes) { holdsVersion += 1 }
  }
}
