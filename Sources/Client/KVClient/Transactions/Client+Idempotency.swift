internal import KVBase
package import KVClientCore
package import KVCommand
internal import KVCoordination
internal import KVLoop
internal import KVWire

extension Client {
  /// Performs a transaction, after claiming its idempotency key if it has one.
  ///
  /// The transaction's partition stores its result, but another transaction with the same key may
  /// belong to another partition. The claim goes to the partition of the key, which sees both.
  package func perform(claiming transaction: Transaction, _ options: CallOptions) async -> Outcome {
    var options = options
    if transaction.idempotencyKey != nil {
      let deadline = SystemClock.instant() + options.timeout
      options.onlyClaims = true
      let claim = await perform(.transaction(transaction), options)
      if case .unknown = claim {
        let message =
          "the idempotency key could not be stored in time, so the write was not sent; repeat the"
          + " request with the same key"
        return .rejected(Failure(.unavailable, .none, notStarted: true, message))
      }
      guard claim.transaction != nil else { return claim }
      let now = SystemClock.instant()
      options.timeout = max(max(deadline, now) - now, .milliseconds(1))
      options.onlyClaims = false
    }
    return await perform(.transaction(transaction), options)
  }
}
