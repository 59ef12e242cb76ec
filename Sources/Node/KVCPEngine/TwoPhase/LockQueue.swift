internal import KVBase
internal import KVCommand

/// A leader's copy of its group's locks, and the order of the requests that wait for them.
///
/// The apply rules enforce the locks. This queue only keeps the leader from proposing entries that
/// they would refuse, and lets requests proceed in their order of arrival. For a prepare, the
/// arrival at its coordinator counts. It holds locks there, so a second wait at the end of this
/// queue would also delay every request behind those locks.
///
/// A request that takes locks also waits behind earlier waiters, which it could otherwise starve.
/// Any other request waits only for locks. A scan that waits for one unavailable key therefore does
/// not stop the puts of its whole range.
///
/// No lock is delayed by a waiter that `KeyHolds` delays, or by a part of an atomic read. The
/// reader may be waiting for that lock's run in another partition.
struct LockQueue: Sendable {
  struct Lock: Sendable {
    fileprivate let ticket: UInt64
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

    var isTaken: Bool { claim == nil }
  }

  struct Claim: Sendable {
    let request: Waiter.Request
    let keys: Footprint
    let times: RequestTimes
    var hasWaited: Bool = false
  }

  private struct Entry: Sendable {
    let ticket: UInt64
    let waiter: Waiter
    let keys: Footprint
    let takesLocks: Bool
    let isPartOfRead: Bool
    var isHeld: Bool
    /// The waiter is not examined again while this ticket exists.
    var blocker: UInt64 = 0
  }

  /// A participant asks the coordinator about a lock at this interval.
  private static var inquiryInterval: TimeAmount { .milliseconds(500) }

  private(set) var locks: [Lock] = []
  private var entries: [Entry] = []
  private var holds: KeyHolds = KeyHolds()
  /// The tickets of all locks and waiters. Used only for lookups, never iterated.
  private var tickets: Set<UInt64> = []
  private var lastTicket: UInt64 = 0

  var isEmpty: Bool { locks.isEmpty && entries.isEmpty && holds.isEmpty }
  var hasHolds: Bool { !holds.isEmpty }
  var mayBlock: Bool { !locks.isEmpty || !holds.isEmpty }
  var hasWaiters: Bool { !entries.isEmpty }
  var waiters: [Waiter] { entries.map(\.waiter) }
  var nextDeadline: Instant { locks.indices.reduce(holds.nextEnd) { min($0, locks[$1].inquiryAt) } }

  private mutating func takeTicket() -> UInt64 {
    lastTicket += 1
    tickets.insert(lastTicket)
    return lastTicket
  }

  // MARK: Locks

  /// Reserves the keys for a write, and returns the ticket with which to `update` the lock.
  mutating func reserve(_ claim: Claim) -> UInt64 {
    let ticket: UInt64 = takeTicket()
    locks.append(
      Lock(
        ticket: ticket, run: claim.request.run, keys: claim.keys, claim: claim,
        since: claim.times.arrival))
    return ticket
  }

  mutating func update(_ ticket: UInt64, after proposal: Proposal) {
    if proposal.isRefused { return unlock { $0.ticket == ticket } }
    if let at = locks.lastIndex(where: { $0.ticket == ticket }) {
      locks[at].proposedAt = proposal.index
    }
  }

  /// Records a lock that an applied entry has taken.
  mutating func lock(_ keys: Footprint, for run: RunID, now: Instant) {
    unlock { $0.run == run }
    locks.append(
      Lock(
        ticket: takeTicket(), run: run, keys: keys, claim: nil, since: now,
        inquiryAt: now + Self.inquiryInterval))
  }

  func claim(at index: LogIndex) -> Claim? { locks.first { $0.proposedAt == index }?.claim }

  mutating func unlock(where matches: (Lock) -> Bool) {
    for lock in locks where matches(lock) { tickets.remove(lock.ticket) }
    locks.removeAll(where: matches)
  }

  /// Removes the locks of applied entries, which have either been refused or reported their own.
  mutating func removeProposed(applied: LogIndex) {
    unlock { $0.proposedAt.map { $0 <= applied } == true }
  }

  /// Returns the locks about which the coordinators must be asked now.
  mutating func takeInquiries(now: Instant) -> [Lock] {
    var due: [Lock] = []
    for at in locks.indices where locks[at].inquiryAt <= now {
      locks[at].inquiryAt = now + Self.inquiryInterval
      due.append(locks[at])
    }
    return due
  }

  // MARK: Holds

  /// `body` returns whether it has changed the holds.
  mutating func updateHolds(_ body: (inout KeyHolds) -> Bool) {
    guard body(&holds) else { return }
    for at in entries.indices {
      entries[at].isHeld = isHeld(entries[at].waiter, keys: entries[at].keys)
      entries[at].blocker = 0
    }
  }

  private func isHeld(_ waiter: Waiter, keys: Footprint) -> Bool {
    !holds.isEmpty && holds.delays(waiter.request, keys: keys, arrival: waiter.times.arrival)
  }

  // MARK: Waiters

  func isWaiting(_ run: RunID) -> Bool { entries.contains { $0.waiter.request.run == run } }

  func blocks(_ claim: Claim) -> Bool {
    blocker(of: claim.keys, behind: claim.request.takesLocks ? entries.count : 0) != nil
      || !holds.isEmpty
        && holds.delays(claim.request, keys: claim.keys, arrival: claim.times.arrival)
  }

  private func blocker(of keys: Footprint, behind count: Int, isPartOfRead: Bool = false) -> UInt64?
  {
    func blocks(_ entry: Entry) -> Bool {
      !entry.isPartOfRead && (isPartOfRead || !entry.isHeld) && entry.keys.conflicts(with: keys)
    }
    if let at = (0..<count).last(where: { blocks(entries[$0]) }) { return entries[at].ticket }
    return locks.last { $0.keys.conflicts(with: keys) }?.ticket
  }

  /// Only `WaitingWrites` adds and removes waiters, because it counts their places.
  mutating func add(_ waiter: Waiter, keys: Footprint) {
    let entry: Entry = Entry(
      ticket: takeTicket(), waiter: waiter, keys: keys, takesLocks: waiter.request.takesLocks,
      isPartOfRead: waiter.request.isPartOfRead, isHeld: isHeld(waiter, keys: keys))
    let previous = entries.indices.last { entries[$0].waiter.times.arrival <= waiter.times.arrival }
    entries.insert(entry, at: (previous ?? -1) + 1)
  }

  /// Removes the first waiter from `cursor` on that may proceed, among those that take locks or
  /// among the others. Reserve its lock before the next call.
  mutating func next(from cursor: inout Int, takingLocks: Bool) -> (Waiter, Footprint)? {
    while cursor < entries.count {
      if entries[cursor].takesLocks == takingLocks, !entries[cursor].isHeld,
        !tickets.contains(entries[cursor].blocker)
      {
        let keys = entries[cursor].keys
        let isPart: Bool = entries[cursor].isPartOfRead
        let earlier: Int = takingLocks || isPart ? cursor : 0
        guard let found = blocker(of: keys, behind: earlier, isPartOfRead: isPart) else {
          return (remove(at: cursor), keys)
        }
        entries[cursor].blocker = found
      }
      cursor += 1
    }
    return nil
  }

  mutating func removeAll(where matches: (Waiter) -> Bool) -> [Waiter] {
    let positions: [Int] = entries.indices.filter { matches(entries[$0].waiter) }
    return positions.reversed().map { remove(at: $0) }.reversed()
  }

  private mutating func remove(at position: Int) -> Waiter {
    tickets.remove(entries[position].ticket)
    return entries.remove(at: position).waiter
  }
}
