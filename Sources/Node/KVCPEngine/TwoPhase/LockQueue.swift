internal import KVBase
internal import KVCommand

/// The requests that wait for a lock or a hold in the `LockTable`. They proceed in their order of
/// arrival. For a prepare, the arrival at its coordinator counts. It holds locks there, so a second
/// wait at the end of this queue would also delay every request behind those locks.
///
/// A request that takes locks also waits behind earlier waiters, which it could otherwise starve.
/// Any other request waits only for locks. A scan that waits for one unavailable key therefore does
/// not stop the puts of its whole range.
///
/// No lock is delayed by a waiter that `KeyHolds` delays, or by a part of an atomic read. The
/// reader may be waiting for that lock's run in another partition.
struct LockQueue: Sendable {
  private enum Blocker: Sendable {
    case lock(UInt64)
    case waiter(UInt64)
  }

  private struct Entry: Sendable {
    let ticket: UInt64
    let waiter: Waiter
    let keys: Footprint
    let takesLocks: Bool
    let isPartOfRead: Bool
    /// The version of the holds for which `isHeld` and `blocker` are valid.
    var holdsVersion: UInt64?
    var isHeld: Bool = false
    /// The waiter is not examined again while this exists.
    var blocker: Blocker?
  }

  private var entries: [Entry] = []
  /// The tickets of all waiters. Used only for lookups, never iterated.
  private var tickets: Set<UInt64> = []
  private var lastTicket: UInt64 = 0
  /// The `holdsVersion` of all entries, or `nil` if one is new.
  private var holdsVersion: UInt64?

  var isEmpty: Bool { entries.isEmpty }
  var waiters: [Waiter] { entries.map(\.waiter) }

  func checkInvariants() {
    precondition(
      tickets == Set(entries.map(\.ticket)) && tickets.count == entries.count,
      "the waiters have the tickets \(entries.map(\.ticket)), but \(tickets) are in use")
    let arrivals = entries.map(\.waiter.times.arrival)
    precondition(arrivals == arrivals.sorted(), "the waiters are out of order: \(arrivals)")
  }

  func isWaiting(_ run: RunID) -> Bool { entries.contains { $0.waiter.request.run == run } }

  /// Whether a new request must wait.
  mutating func blocks(_ claim: LockTable.Claim, given locks: borrowing LockTable) -> Bool {
    followHolds(of: locks)
    let earlier: Int = claim.request.takesLocks ? entries.count : 0
    guard blocker(of: claim.request, claim.keys, behind: earlier, given: locks) == nil else {
      return true
    }
    return locks.delays(claim.request, keys: claim.keys, arrival: claim.times.arrival)
  }

  /// Must precede each use of `Entry.isHeld`.
  private mutating func followHolds(of locks: borrowing LockTable) {
    let version: UInt64 = locks.holdsVersion
    guard exchange(&holdsVersion, with: version) != version else { return }
    for at in entries.indices where entries[at].holdsVersion != version {
      let waiter: Waiter = entries[at].waiter
      entries[at].isHeld = locks.delays(
        waiter.request, keys: entries[at].keys, arrival: waiter.times.arrival)
      entries[at].blocker = nil
      entries[at].holdsVersion = version
    }
  }

  private func blocker(
    of request: Waiter.Request, _ keys: Footprint, behind count: Int,
    given locks: borrowing LockTable
  ) -> Blocker? {
    let isPartOfRead: Bool = request.isPartOfRead
    func blocks(_ entry: Entry) -> Bool {
      !entry.isPartOfRead && (isPartOfRead || !entry.isHeld) && entry.keys.conflicts(with: keys)
    }
    if let at = (0..<count).last(where: { blocks(entries[$0]) }) {
      return .waiter(entries[at].ticket)
    }
    return locks.blocker(of: keys, isEntry: request.isEntry).map(Blocker.lock)
  }

  private func isStillBlocked(at position: Int, given locks: borrowing LockTable) -> Bool {
    switch entries[position].blocker {
    case .lock(let ticket): locks.contains(ticket)
    case .waiter(let ticket): tickets.contains(ticket)
    case nil: false
    }
  }

  /// Only `WaitingWrites` adds and removes waiters, because it counts their places.
  mutating func add(_ waiter: Waiter, keys: Footprint) {
    lastTicket += 1
    tickets.insert(lastTicket)
    holdsVersion = nil
    let entry = Entry(
      ticket: lastTicket, waiter: waiter, keys: keys, takesLocks: waiter.request.takesLocks,
      isPartOfRead: waiter.request.isPartOfRead)
    let previous = entries.indices.last { entries[$0].waiter.times.arrival <= waiter.times.arrival }
    entries.insert(entry, at: (previous ?? -1) + 1)
  }

  /// Removes the first waiter from `cursor` on that may proceed, among those that take locks or
  /// among the others. Reserve its lock before the next call.
  mutating func next(
    from cursor: inout Int, takingLocks: Bool, given locks: borrowing LockTable
  ) -> (Waiter, Footprint)? {
    followHolds(of: locks)
    while cursor < entries.count {
      if entries[cursor].takesLocks == takingLocks, !entries[cursor].isHeld,
        !isStillBlocked(at: cursor, given: locks)
      {
        let keys = entries[cursor].keys
        let request: Waiter.Request = entries[cursor].waiter.request
        let earlier: Int = takingLocks || request.isPartOfRead ? cursor : 0
        guard let found = blocker(of: request, keys, behind: earlier, given: locks) else {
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
