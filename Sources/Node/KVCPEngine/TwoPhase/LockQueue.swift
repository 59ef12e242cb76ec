internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// When a request has reached its first leader, and when it must stop waiting for locks or votes.
struct RequestTimes: Sendable {
  let arrival: Instant
  private let cutoff: Instant

  init(arrival: Instant, deadline: Instant? = nil) {
    self.arrival = arrival
    guard let deadline, deadline > arrival else {
      cutoff = deadline ?? .distantFuture
      return
    }
    // The refusal must arrive in time, or the client would report an unknown outcome.
    cutoff = deadline.earlier(by: .milliseconds(min(50, (deadline - arrival).milliseconds / 4)))
  }

  func endOfWait(from now: Instant) -> Instant { min(now + TwoPhaseLimits.wait, cutoff) }
}

/// A leader's copy of its group's locks, and the requests that wait for them.
///
/// The apply rules enforce the locks. This queue only keeps the leader from proposing entries that
/// they would refuse, and lets requests proceed in their order of arrival. For a prepare, the
/// arrival at its coordinator counts. It holds locks there, so a second wait at the end of this
/// queue would also delay every request behind those locks.
///
/// A request that takes locks also waits behind earlier waiters, which it could otherwise starve.
/// Any other request waits only for locks. A scan that waits for one unavailable key therefore does
/// not stop the puts of its whole range.
struct LockQueue: Sendable {
  enum Request: Sendable {
    case command(PendingWrite)
    case begin(PendingWrite)
    case prepare(TwoPhaseMessage)
    case saga(Bytes)
    case read(PendingRead)
    indirect case call(LeaderJob.Call, Caller)

    var takesLocks: Bool {
      switch self {
      case .begin, .prepare: true
      case .command, .saga, .read, .call: false
      }
    }

    /// These requests count against the `ReadBudget`.
    var isCancellable: Bool {
      switch self {
      case .read, .call: true
      case .command, .begin, .prepare, .saga: false
      }
    }

    var run: RunID? { if case .prepare(let message) = self { message.run } else { nil } }

    var caller: Caller? {
      switch self {
      case .command(let write), .begin(let write): write.caller
      case .call(_, let caller): caller
      case .read(let read): read.caller
      case .prepare, .saga: nil
      }
    }

    var bytes: Int {
      switch self {
      case .command(let write), .begin(let write): write.command.count
      case .saga(let bytes): bytes.count
      case .prepare(let message): message.encoded.count
      case .read(let read): read.bytes
      case .call(let call, _): call.bytes
      }
    }
  }

  struct Lock: Sendable {
    fileprivate let ticket: UInt64
    /// `nil` until the run's first entry is applied.
    let run: RunID?
    let keys: Footprint
    /// The index of the entry that will take the lock, or `nil` once it is held.
    fileprivate(set) var proposedAt: LogIndex?
    /// The proposed request, or `nil` once the lock is held.
    fileprivate let claim: Claim?
    /// When the lock was taken, or when the proposed request arrived.
    let since: Instant
    fileprivate var inquiryAt = Instant.distantFuture
  }

  struct Claim: Sendable {
    let request: Request
    let keys: Footprint
    let times: RequestTimes
  }

  private struct Waiter: Sendable {
    let ticket: UInt64
    let claim: Claim
    let bytes: Int
    let deadline: Instant
    /// The waiter is not examined again while this ticket exists.
    var blocker: UInt64

    var request: Request { claim.request }
  }

  /// Stands for the index of an entry that `WriteOrder` has kept.
  static var deferred: LogIndex { LogIndex(.max) }
  /// A participant asks the coordinator about a lock at this interval.
  private static var inquiryInterval: TimeAmount { .milliseconds(500) }

  private(set) var locks: [Lock] = []
  private var waiters: [Waiter] = []
  /// The tickets of all locks and waiters. Used only for lookups, never iterated.
  private var tickets: Set<UInt64> = []
  private var lastTicket: UInt64 = 0
  private var users = UserShares()
  private var bytes = 0

  var isEmpty: Bool { locks.isEmpty && waiters.isEmpty }
  var requests: [Request] { waiters.map(\.request) }
  var nextDeadline: Instant {
    let first = waiters.indices.reduce(Instant.distantFuture) { min($0, waiters[$1].deadline) }
    return locks.indices.reduce(first) { min($0, locks[$1].inquiryAt) }
  }

  private mutating func takeTicket() -> UInt64 {
    lastTicket += 1
    tickets.insert(lastTicket)
    return lastTicket
  }

  // MARK: Locks

  mutating func lock(_ claim: Claim, proposedAt index: LogIndex) {
    locks.append(
      Lock(
        ticket: takeTicket(), run: claim.request.run, keys: claim.keys, proposedAt: index,
        claim: claim, since: claim.times.arrival))
  }

  mutating func hold(_ keys: Footprint, for run: RunID, now: Instant) {
    unlock { $0.run == run }
    locks.append(
      Lock(
        ticket: takeTicket(), run: run, keys: keys, claim: nil, since: now,
        inquiryAt: now + Self.inquiryInterval))
  }

  /// The index cannot identify a proposed request, because that of a deferred one is an estimate.
  func claim(of caller: Caller) -> Claim? {
    locks.last { $0.claim?.request.caller == caller }?.claim
  }

  mutating func unlock(where matches: (Lock) -> Bool) {
    for lock in locks where matches(lock) { tickets.remove(lock.ticket) }
    locks.removeAll(where: matches)
  }

  /// Removes the locks of applied entries, which have either been refused or reported their own.
  /// `last` is the end of the log if no entry is still deferred.
  mutating func removeProposed(applied: LogIndex, last: LogIndex?) {
    for at in locks.indices where locks[at].proposedAt == Self.deferred {
      locks[at].proposedAt = last ?? Self.deferred
    }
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

  // MARK: Waiters

  func isWaiting(_ run: RunID) -> Bool { waiters.contains { $0.request.run == run } }

  func blocks(_ request: Request, _ keys: Footprint) -> Bool {
    blocker(of: keys, behind: request.takesLocks ? waiters.count : 0) != nil
  }

  private func blocker(of keys: Footprint, behind count: Int) -> UInt64? {
    if let at = (0..<count).last(where: { waiters[$0].claim.keys.conflicts(with: keys) }) {
      return waiters[at].ticket
    }
    return locks.last { $0.keys.conflicts(with: keys) }?.ticket
  }

  /// Returns false if the queue, or the user's share of it, is full.
  mutating func add(_ claim: Claim, until deadline: Instant) -> Bool {
    let user = claim.request.caller?.user ?? .anonymous
    guard users.admits(user, free: CPLimits.lockWaiters - waiters.count),
      bytes < CPLimits.lockWaiterBytes
    else { return false }
    let waiter = Waiter(
      ticket: takeTicket(), claim: claim, bytes: claim.request.bytes, deadline: deadline, blocker: 0
    )
    let previous = waiters.indices.last { waiters[$0].claim.times.arrival <= claim.times.arrival }
    waiters.insert(waiter, at: (previous ?? -1) + 1)
    users.add(1, for: user)
    bytes += waiter.bytes
    return true
  }

  /// Removes the first waiter from `cursor` on that may proceed, among those that take locks or
  /// among the others. Report its lock before the next call.
  mutating func next(from cursor: inout Int, takingLocks: Bool) -> Claim? {
    while cursor < waiters.count {
      if !tickets.contains(waiters[cursor].blocker),
        waiters[cursor].request.takesLocks == takingLocks
      {
        let keys = waiters[cursor].claim.keys
        guard let found = blocker(of: keys, behind: takingLocks ? cursor : 0) else {
          return remove(at: cursor)
        }
        waiters[cursor].blocker = found
      }
      cursor += 1
    }
    return nil
  }

  mutating func removeExpired(now: Instant) -> [Request] {
    remove(waiters.indices.filter { waiters[$0].deadline <= now })
  }

  mutating func removeAll(where matches: (Request) -> Bool) -> [Request] {
    remove(waiters.indices.filter { matches(waiters[$0].request) })
  }

  private mutating func remove(_ positions: [Int]) -> [Request] {
    positions.reversed().map { remove(at: $0).request }.reversed()
  }

  private mutating func remove(at position: Int) -> Claim {
    let waiter = waiters.remove(at: position)
    tickets.remove(waiter.ticket)
    users.add(-1, for: waiter.request.caller?.user ?? .anonymous)
    bytes -= waiter.bytes
    return waiter.claim
  }
}
