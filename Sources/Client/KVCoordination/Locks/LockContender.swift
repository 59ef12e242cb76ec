package import KVBase
package import KVClientCore
internal import KVCommand
internal import KVWire

/// The parameters of one attempt to acquire a lock or to win an election.
package struct LockPlan: Sendable {
  let name: LockName
  let value: Bytes
  let timeToLive: TimeAmount
  let wait: TimeAmount?
  let options: CallOptions

  /// - Parameter wait: How long to wait for other holders, or `nil` for no limit.
  package init(
    _ name: LockName, value: Bytes = Bytes(), timeToLive: TimeAmount, wait: TimeAmount? = nil,
    options: CallOptions
  ) {
    self.name = name
    self.value = value
    self.timeToLive = .milliseconds(timeToLive.milliseconds)
    self.wait = wait
    self.options = options.plain
  }
}

/// Acquires, holds and releases a lock once.
///
/// Each contender has a lease with one key, and the keys sort in the order of their grants. The
/// first key owns the lock, and the lease's number is the fencing token. A waiter renews its lease
/// and watches the key before its own. When that key changes, one read transaction checks that the
/// waiter's key still exists and has no predecessor. A waiter whose lease has ended queues again.
///
/// A grant with an unknown outcome is never renewed, so it blocks the lock for one time to live at
/// most.
package struct LockContender: CoordinationMachine {
  package enum Status: Sendable {
    case waiting
    /// No other client acquires the lock before `until`, unless the lease is revoked.
    case held(token: UInt64, until: Instant)
    /// The lock is not held, and the lease is being revoked. The error is `nil` after `release`.
    case releasing(CoordinationError?)
    case ended(CoordinationError?)
  }

  private enum Phase {
    case mustGrant(notBefore: Instant)
    case granting(CallID, sentAt: Instant)
    case mustCheck(notBefore: Instant)
    case checking(CallID, sentAt: Instant)
    case watching(Watcher)
    /// The key is the first, but too little of the lease is known to remain.
    case first
    case held
    case revoking(CallID)
    case ended
  }

  /// Whether a grant with an unknown outcome, or a failed revocation, may have left a key queued.
  package private(set) var mayHaveLeftKey = false

  private let plan: LockPlan
  private let deadline: Instant?
  private var phase = Phase.mustGrant(notBefore: .zero)
  private var keeper: LeaseKeeper?
  /// Whether a grant has succeeded. The contender then waits through outages.
  private var hasQueued = false
  /// The renewals that have been answered while the key was the first, but the lock was not held.
  private var lateRenewals: Int = 0
  private var isReleasing = false
  private var error: CoordinationError?

  package init(_ plan: LockPlan, now: Instant) {
    self.plan = plan
    deadline = plan.wait.map { now + $0 }
    guard plan.timeToLive < CoordinationLimits.shortestLock else { return }
    let shortest = CoordinationLimits.shortestLock
    end(.refusal(.invalidArgument, "the time to live of a lock must be at least \(shortest)"))
  }

  /// Creates a contender that takes over the place of lease `number` in the queue. The plan must
  /// have the lease's time to live, and a renewal that was sent at `renewedAt` must have succeeded.
  package init(_ plan: LockPlan, resuming number: UInt64, renewedAt: Instant) {
    self.init(plan, now: renewedAt)
    keeper = LeaseKeeper(
      member: LeaseID(anchor: plan.name.anchor, number: number), timeToLive: plan.timeToLive,
      sentAt: renewedAt, options: plan.options)
    hasQueued = true
    phase = .mustCheck(notBefore: .zero)
  }

  /// The number of the contender's lease, and the time until which it certainly exists.
  package var place: (number: UInt64, until: Instant)? {
    guard let keeper, let until = keeper.validUntil else { return nil }
    return (keeper.lease.number, until)
  }

  package var status: Status {
    if case .ended = phase { return .ended(error) }
    if isReleasing { return .releasing(error) }
    guard case .held = phase, let keeper, let until = keeper.validUntil else { return .waiting }
    return .held(token: keeper.lease.number, until: until)
  }

  /// Releases the lock, or leaves the queue.
  package mutating func release() { end(nil) }

  private mutating func end(_ cause: CoordinationError?) {
    if !isReleasing {
      isReleasing = true
      error = cause
    }
  }

  package var nextDeadline: Instant? {
    let renewal = keeper?.nextDeadline
    return switch phase {
    case .mustGrant(let time), .mustCheck(let time): earliest(time, renewal, deadline)
    case .checking, .first: earliest(renewal, deadline)
    case .watching(let watcher): earliest(watcher.nextDeadline, renewal, deadline)
    case .held: earliest(renewal, keeper?.validUntil)
    case .granting, .revoking, .ended: nil
    }
  }

  package mutating func advance(now: Instant, into calls: inout CoordinationCalls) {
    checkLease(now)
    switch phase {
    case .granting, .revoking, .ended: return
    case .held: break
    case .mustGrant, .mustCheck, .checking, .watching, .first:
      if hasQueued, let deadline, now >= deadline { end(.lockBusy) }
    }
    if isReleasing {
      let revocation = keeper.map { Transaction(then: [.revokeLease($0.lease)]) }
      phase = revocation.map { .revoking(calls.start(.transaction($0), plan.options)) } ?? .ended
      return
    }
    keeper?.advance(now: now, into: &calls)
    switch phase {
    case .mustGrant(let time) where now >= time:
      let anchor = plan.name.anchor
      let grant = Transaction(then: [
        .grantLease(anchor: anchor, milliseconds: plan.timeToLive.milliseconds, member: plan.value),
        .range(KeyRange(prefix: anchor), limit: 1, descending: false, keysOnly: true),
      ])
      phase = .granting(calls.start(.transaction(grant), plan.options), sentAt: now)
    case .mustCheck(let time) where now >= time:
      guard let own = keeper?.lease.memberKey else { return }
      let before = KeyRange(from: plan.name.anchor, to: own)
      let check = Transaction(then: [
        .get(own), .range(before, limit: 1, descending: true, keysOnly: true),
      ])
      phase = .checking(calls.start(.transaction(check), plan.options), sentAt: now)
    case .watching(var watcher):
      watcher.advance(now: now, into: &calls)
      phase = .watching(watcher)
    default: break
    }
  }

  /// Makes the transitions that depend on the state of the lease.
  private mutating func checkLease(_ now: Instant) {
    guard !isReleasing, let keeper, let until = keeper.validUntil else { return }
    let half = TimeAmount(nanoseconds: plan.timeToLive.nanoseconds / 2)
    switch (phase, keeper.error) {
    case (.held, let problem?): end(problem)
    case (.held, nil): if now >= until { end(.leaseLost) }
    case (.first, nil) where now + half <= until: phase = .held
    case (.first, _) where lateRenewals >= CoordinationLimits.lateRenewals:
      // The key would otherwise block the lock for as long as the renewals stay slow.
      let text: String = "the renewals take too long for a time to live of \(plan.timeToLive)"
      end(.refusal(.aborted, "lock not acquired: \(text)"))
    case (_, .leaseLost?): queueAgain()
    case (_, let problem?): end(problem)
    default: break
    }
  }

  private mutating func queueAgain() {
    keeper = nil
    phase = .mustGrant(notBefore: .zero)
  }

  package mutating func completed(_ id: CallID, _ outcome: Outcome, now: Instant) {
    keeper?.completed(id, outcome, now: now)
    switch phase {
    case .granting(id, let sentAt): granted(outcome, sentAt: sentAt, now)
    case .first: if outcome.transaction != nil { lateRenewals += 1 }
    case .checking(id, let sentAt): checked(outcome, sentAt: sentAt, now)
    // If the revocation has failed, the lease expires.
    case .revoking(id):
      phase = .ended
      if case .applied = outcome {} else { mayHaveLeftKey = true }
    case .watching(var watcher):
      watcher.completed(id, outcome, now: now)
      phase = watcher.wakeTime(now: now).map { .mustCheck(notBefore: $0) } ?? .watching(watcher)
    default: break
    }
  }

  private mutating func granted(_ outcome: Outcome, sentAt: Instant, _ now: Instant) {
    guard let result = outcome.transaction else {
      phase = .mustGrant(notBefore: now + CoordinationLimits.retryDelay)
      if case .unknown = outcome { mayHaveLeftKey = true }
      if !hasQueued || !outcome.isTransient { end(.call(outcome)) }
      return
    }
    hasQueued = true
    let lease = LeaseID(anchor: plan.name.anchor, number: result.version.rawValue)
    keeper = LeaseKeeper(
      member: lease, timeToLive: plan.timeToLive, sentAt: sentAt, options: plan.options)
    if case .page(let records, _)? = result.results?.last, records.first?.key == lease.memberKey {
      phase = .first
    } else {
      // The receipt of a retried grant may be later than its result, so no watch can start there.
      phase = .mustCheck(notBefore: now)
    }
  }

  private mutating func checked(_ outcome: Outcome, sentAt: Instant, _ now: Instant) {
    guard case .applied(.transaction(let result), let receipt) = outcome,
      case .record(let own)? = result.results?.first,
      case .page(let before, _)? = result.results?.last
    else {
      phase = .mustCheck(notBefore: now + CoordinationLimits.retryDelay)
      if !outcome.isTransient { end(.call(outcome)) }
      return
    }
    if own == nil {
      guard CoordinationFault.lockTakenWithoutKey.isPlanted else { return queueAgain() }
      keeper?.confirm(plan.timeToLive, sentAt: sentAt)
    }
    guard let predecessor = before.first?.key else {
      phase = .first
      return
    }
    phase = .watching(Watcher(trigger: KeyRange(key: predecessor), after: receipt, plan.options))
  }
}
