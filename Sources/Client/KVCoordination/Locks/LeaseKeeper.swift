package import KVBase
package import KVClientCore
package import KVCommand
internal import KVWire

/// Renews a lease, and tracks the time until which it certainly exists.
///
/// The cluster counts a lease from when it logs the grant or renewal. The keeper counts it from
/// when that call was started, which is earlier, and subtracts 10 % for the drift between clocks.
/// Its clock must advance while the machine is suspended.
package struct LeaseKeeper: CoordinationMachine {
  /// `nil` until a grant or a renewal has been confirmed.
  package private(set) var validUntil: Instant?
  package private(set) var error: CoordinationError?

  let lease: LeaseID
  private let options: CallOptions
  /// Whether the keeper belongs to a `LockContender`. It then renews the lease only while the
  /// member key exists, and keeps trying after `validUntil`, when the lease may still exist.
  private var isMember = false
  private var renewal: (id: CallID, sentAt: Instant)?
  private var renewAt = Instant.zero
  /// The highest `Outcome.versionBase` of the renewals.
  private var versionBase: Int64?

  /// Creates a keeper that starts with a renewal.
  package init(_ lease: LeaseID, options: CallOptions) {
    self.lease = lease
    self.options = options.plain
  }

  init(member lease: LeaseID, timeToLive: TimeAmount, sentAt: Instant, options: CallOptions) {
    self.init(lease, options: options)
    isMember = true
    confirm(timeToLive, sentAt: sentAt)
  }

  mutating func confirm(_ timeToLive: TimeAmount, sentAt: Instant) {
    validUntil = sentAt + TimeAmount(nanoseconds: timeToLive.nanoseconds / 10 * 9)
    renewAt = sentAt + TimeAmount(nanoseconds: timeToLive.nanoseconds / 3)
  }

  package mutating func stop() {
    error = error ?? .refusal(.cancelled, "the renewal of the lease was cancelled")
  }

  package var nextDeadline: Instant? {
    guard error == nil else { return nil }
    return earliest(renewal == nil ? renewAt : nil, isMember ? nil : validUntil)
  }

  package mutating func advance(now: Instant, into calls: inout CoordinationCalls) {
    if !isMember, let validUntil, now >= validUntil { error = error ?? .leaseLost }
    guard error == nil, renewal == nil, now >= renewAt else { return }
    let comparisons = isMember ? [Comparison(lease.memberKey, .notEqual, .version(.zero))] : []
    let transaction = Transaction(comparisons: comparisons, then: [.renewLease(lease)])
    renewal = (calls.start(.transaction(transaction), options), now)
  }

  package mutating func completed(_ id: CallID, _ outcome: Outcome, now: Instant) {
    guard error == nil, let sent = renewal, sent.id == id else { return }
    renewal = nil
    renewAt = now + CoordinationLimits.retryDelay
    guard let result = outcome.transaction else {
      if validUntil == nil || !outcome.isTransient { error = .call(outcome) }
      return
    }
    guard let results = result.results else { return }
    guard case .lease(let state?)? = results.first else {
      error = .leaseLost
      return
    }
    // A restore can bring back a lease that has ended. A later token may have held the lock since.
    let base: Int64 = outcome.versionBase ?? 0
    let hasRisen: Bool = base >= lease.number || base > versionBase ?? base
    if isMember, hasRisen, now >= validUntil ?? .distantFuture {
      error = .leaseLost
      return
    }
    versionBase = max(base, versionBase ?? base)
    confirm(.milliseconds(state.milliseconds), sentAt: sent.sentAt)
  }
}

extension Outcome {
  /// A lower bound of the group's version base, which every restore raises. It is exact unless the
  /// transaction was retried.
  package var versionBase: Int64? {
    guard case .applied(.transaction(let result), let receipt) = self else { return nil }
    return Int64(bitPattern: result.version.rawValue &- receipt.index.rawValue)
  }
}
