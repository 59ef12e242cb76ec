internal import KVBase
internal import KVClientCore
package import KVCommand
internal import KVCoordination

/// A time to live that several keys of one partition share. When the lease expires or is revoked,
/// its keys are deleted together. Use it with the keyspace in which it was granted.
public struct Lease: Hashable, Sendable, LosslessStringConvertible {
  package let core: LeaseID

  init(core: LeaseID) { self.core = core }

  /// Restores a lease, or returns `nil` if `text` is not the `description` of one.
  public init?(_ text: String) {
    let parts = text.split(separator: "@")
    guard parts.count == 2, let number = UInt64(parts[0]),
      let key = Encodings.bytes(percentEncoded: parts[1].utf8)
    else { return nil }
    core = LeaseID(anchor: Bytes(key), number: number)
  }

  /// The lease's number and the key for which it was granted, as in `42@services/web`. Unusual
  /// bytes of the key are percent-encoded.
  public var description: String {
    let key = Encodings.percentEncoded(core.anchor.array, keeping: "/_-.:{}", isUppercase: false)
    return "\(core.number)@\(key)"
  }
}

extension KVTransaction.Lifetime {
  /// The record is deleted when `lease` ends. The transaction fails if the lease has ended.
  public static func lease(_ lease: Lease) -> Self { Self(.lease(lease.core)) }
}

/// Leases. They are for cp keyspaces only, and every call can throw the errors of
/// `transaction(_:consistency:options:)`.
extension Client {
  /// Creates a lease.
  ///
  /// - Parameters:
  ///   - key: Selects the partition. The lease can hold this key and the keys with the same hash
  ///     tag, or any key of a pinned keyspace. No record is written under it.
  ///   - timeToLive: How long the lease lasts after the grant and after each renewal.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: The lease.
  public func grantLease(
    for key: some KeyConvertible, timeToLive: Duration, options: Options = Options()
  ) async throws(KVError) -> Lease {
    let anchor = Bytes(key.keyBytes)
    let milliseconds = TimeAmount(timeToLive).millisecondsRoundedUp
    let result = try await run(
      .grantLease(anchor: anchor, milliseconds: milliseconds, member: nil), options)
    return Lease(core: LeaseID(anchor: anchor, number: result.version.rawValue))
  }

  /// Restarts the time to live of a lease.
  ///
  /// - Returns: The time to live, or `nil` if the lease has ended. Count it from before the call.
  @discardableResult
  public func renew(_ lease: Lease, options: Options = Options()) async throws(KVError) -> Duration?
  {
    try await remainingTime(after: .renewLease(lease.core), options)
  }

  /// Returns the remaining time of a lease, or `nil` if the lease has ended.
  public func timeToLive(
    of lease: Lease, options: Options = Options()
  ) async throws(KVError) -> Duration? {
    try await remainingTime(after: .readLease(lease.core), options)
  }

  /// Ends a lease and deletes its keys.
  ///
  /// - Returns: `false` if the lease had already ended.
  @discardableResult
  public func revoke(_ lease: Lease, options: Options = Options()) async throws(KVError) -> Bool {
    try await remainingTime(after: .revokeLease(lease.core), options) != nil
  }

  /// Renews a lease at once, and then after each third of its time to live, until the task is
  /// cancelled. The call then returns, and leaves the lease to expire.
  ///
  /// - Throws: `KVError`: `aborted` if the lease has ended, or may have ended because no renewal
  ///   was confirmed in time.
  public func keepAlive(_ lease: Lease, options: Options = Options()) async throws(KVError) {
    let driver = MachineDriver(LeaseKeeper(lease.core, options: options.core()), client: self)
    let error = KVError(await driver.wait(onCancel: { $0.stop() }, until: { $0.error }))
    guard Task.isCancelled, error.kind == .cancelled else { throw error }
  }

  /// Sets the value of a key, which is deleted when `lease` ends.
  ///
  /// - Throws: An error of `put`, also if the lease has ended or is in another partition.
  @discardableResult
  public func put(
    _ key: some KeyConvertible, _ value: some KeyConvertible, if condition: Condition = .always,
    lease: Lease, options: Options = Options()
  ) async throws(KVError) -> Written {
    let response = try await transaction(
      then: [.put(key, value, if: condition, lifetime: .lease(lease))], options: options)
    return Written(version: response.version, receipt: response.receipt)
  }

  private func run(
    _ operation: TransactionOperation, _ options: Options
  ) async throws(KVError) -> TransactionResult {
    let outcome = await perform(.transaction(Transaction(then: [operation])), options.core().plain)
    guard let result = outcome.transaction else { throw KVError(outcome) }
    return result
  }

  private func remainingTime(
    after operation: TransactionOperation, _ options: Options
  ) async throws(KVError) -> Duration? {
    let result = try await run(operation, options)
    guard case .lease(let state)? = result.results?.first else {
      throw KVError(.unknown, .internal, "the response lacks the state of the lease")
    }
    return state.map {
      .milliseconds($0.deadline.remainingMilliseconds(at: result.elapsedMilliseconds))
    }
  }
}
