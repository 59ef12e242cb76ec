internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Owns every write that waits on a group's leader, and the reads that wait for such writes. Other
/// types only decide when a wait is over. See Sources/Node/KVCPEngine/Writes/README.md.
///
/// The same rules apply for every `WaitReason`. A request needs one of the `WaitingPlaces`. It
/// fails as not started shortly before its deadline, when its caller leaves, or when the term ends.
/// Call `expire` before taking requests out, so that a late one does no work.
struct WaitingWrites: Sendable {
  /// The requests that leave in their order of arrival, by reason. The other three reasons have the
  /// queues below, because each has its own order.
  private var lists: [[Waiter]] = Array(repeating: [], count: WaitReason.lock.rawValue)
  private var locks = LockQueue()
  private var scanning: FairQueue<Waiter> = FairQueue()
  var calls: WaitingCalls = WaitingCalls()
  private var places: WaitingPlaces = WaitingPlaces()
  /// A lower bound on the ends of all waits, apart from those of `calls`.
  private var earliestEnd: Instant = .distantFuture

  var isEmpty: Bool { places.isEmpty && calls.isEmpty }
  /// The size of the requests that count as `UncommittedBytes`.
  var bytes: Int { places.logBytes + calls.bytes }
  var sagaBytes: Int { places.sagaBytes }
  var nextDeadline: Instant { isEmpty ? .distantFuture : min(earliestEnd, calls.earliestEnd) }
  var reads: [PendingRead] {
    (lists[WaitReason.expiry.rawValue] + locks.waiters).compactMap(\.request.read)
  }

  func has(_ reason: WaitReason) -> Bool {
    switch reason {
    case .lock: !locks.isEmpty
    case .window: !scanning.isEmpty
    case .execution: !calls.isEmpty
    default: !places.isEmpty && !lists[reason.rawValue].isEmpty
    }
  }

  func isWaiting(_ run: RunID) -> Bool { locks.isWaiting(run) }
  func checkInvariants() { locks.checkInvariants() }

  // MARK: Starting a wait

  /// Whether a new request must wait for a lock, for a hold or behind the requests that do.
  mutating func blocks(_ claim: LockTable.Claim, given table: borrowing LockTable) -> Bool {
    locks.blocks(claim, given: table)
  }

  /// Returns false if the request gets no place. Only a wait for a lock has `keys`. A call that
  /// waits for its execution goes directly to `calls`, which saves an allocation.
  mutating func add(_ waiter: Waiter, keys: Footprint? = nil, memory: UncommittedBytes?) -> Bool {
    precondition(
      (waiter.reason == .lock) == (keys != nil) && waiter.reason != .execution,
      "invalid wait for \(waiter.reason) with the keys \(keys as Any)")
    guard places.reserve(for: waiter, memory: memory) else { return false }
    var waiter: Waiter = waiter
    waiter.detach()
    earliestEnd = min(earliestEnd, waiter.end)
    if let keys {
      locks.add(waiter, keys: keys)
    } else if waiter.reason == .window {
      scanning.append(waiter, for: waiter.user)
    } else {
      lists[waiter.reason.rawValue].append(waiter)
    }
    return true
  }

  // MARK: Requests that proceed

  mutating func takeAll(_ reason: WaitReason) -> [Waiter.Request] {
    exchange(&lists[reason.rawValue], with: []).map {
      places.release($0)
      return $0.request
    }
  }

  func first(_ reason: WaitReason) -> PendingWrite? { lists[reason.rawValue].first?.request.write }

  mutating func removeFirst(_ reason: WaitReason) {
    places.release(lists[reason.rawValue].removeFirst())
  }

  /// Removes the oldest scanning write of the next eligible user. It needs no call of `expire`,
  /// which would examine the whole queue for every few writes.
  mutating func takeScanning(
    of group: GroupID, in turn: inout CPTurn, _ outputs: inout NodeOutputs,
    where isEligible: (UserID) -> Bool
  ) -> PendingWrite? {
    while let waiter = scanning.popFirst(where: isEligible) {
      places.release(waiter)
      if turn.now.instant < waiter.end { return waiter.request.write }
      fail(waiter.request, with: waiter.reason.refusal(in: group, turn.status), in: &turn, &outputs)
    }
    return nil
  }

  /// See `LockQueue.next`.
  mutating func takeUnlocked(
    from cursor: inout Int, takingLocks: Bool, given table: borrowing LockTable
  ) -> LockTable.Claim? {
    guard let (waiter, keys) = locks.next(from: &cursor, takingLocks: takingLocks, given: table)
    else { return nil }
    places.release(waiter)
    return LockTable.Claim(
      request: waiter.request, keys: keys, times: waiter.times, hasWaited: true)
  }

  // MARK: Requests that fail

  /// Drops the matching prepares that still wait for their keys, and returns them.
  @discardableResult
  mutating func removePrepares(where matches: (TwoPhaseMessage) -> Bool) -> [TwoPhaseMessage] {
    var removed: [TwoPhaseMessage] = []
    let waiters: [Waiter] = locks.removeAll {
      guard case .prepare(let message) = $0.request, matches(message) else { return false }
      removed.append(message)
      return true
    }
    for waiter in waiters { places.release(waiter) }
    return removed
  }

  mutating func expire(
    of group: GroupID, _ table: inout LockTable, in turn: inout CPTurn, _ outputs: inout NodeOutputs
  ) {
    let now: Instant = turn.now.instant
    guard now >= nextDeadline else { return }
    let status: NodeStatus = turn.status
    let failed = failAll(with: { $0.refusal(in: group, status) }, in: &turn, &outputs) {
      $0.end <= now
    }
    table.release(reservedFor: failed)
  }

  mutating func cancel(
    _ abandoned: AbandonedRequests, _ table: inout LockTable, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    // The protocol specifies that a cancelled Redis call fails as expired.
    func failure(_ reason: WaitReason) -> Failure {
      reason == .execution ? Refusals.callExpired : Refusals.cancelled
    }
    let failed = failAll(with: failure, in: &turn, &outputs) { wait in
      wait.caller.map(abandoned.contains) ?? false
    }
    table.release(reservedFor: failed)
  }

  /// The calls that jobs have taken must already be released.
  mutating func failAll(with failure: Failure, in turn: inout CPTurn, _ outputs: inout NodeOutputs)
  {
    failAll(with: { _ in failure }, in: &turn, &outputs) { _ in true }
    precondition(
      isEmpty && bytes == 0 && !calls.hasStamps, "a term has ended with \(places) and \(calls)")
  }

  typealias Wait = (reason: WaitReason, caller: Caller?, end: Instant)

  /// Fails the requests that match. The senders of internal commands repeat them. Returns the
  /// failed waiters, whose reserved locks the caller must release.
  @discardableResult
  mutating func failAll(
    with failure: (WaitReason) -> Failure, in turn: inout CPTurn, _ outputs: inout NodeOutputs,
    where matches: (Wait) -> Bool
  ) -> [Waiter] {
    var earliest: Instant = .distantFuture
    func fails(_ waiter: Waiter) -> Bool {
      if matches((waiter.reason, waiter.caller, waiter.end)) { return true }
      earliest = min(earliest, waiter.end)
      return false
    }
    var failed: [Waiter] = locks.removeAll(where: fails) + scanning.removeAll(where: fails)
    for at in lists.indices where lists[at].contains(where: fails) {
      failed += lists[at].filter(fails)
      lists[at].removeAll(where: fails)
    }
    earliestEnd = earliest
    for waiter in failed {
      places.release(waiter)
      fail(waiter.request, with: failure(waiter.reason), in: &turn, &outputs)
    }
    for (call, caller) in calls.removeAll(where: { matches((.execution, $0, $1)) }) {
      // See `LeaderJobs.abandon`.
      outputs.fail(caller, call.deadline == .zero ? Refusals.callExpired : failure(.execution))
    }
    return failed
  }

  private func fail(
    _ request: Waiter.Request, with failure: Failure, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    if let read = request.read {
      read.fail(failure, &turn.shared, &outputs)
    } else if let caller = request.caller {
      outputs.fail(caller, failure)
    }
  }
}
