package import KVBase
package import KVClientCore
package import KVCommand
internal import KVCoordination

/// A lock's name and a fencing token. A write with a fence is refused if its key has already been
/// written, or its guard raised, by a later holder of the lock.
///
/// The guard is a record in the keyspace of the written key, which is any cp keyspace. Keys with
/// the same hash tag share a guard, and every other key has its own.
public struct Fence: Hashable, Sendable {
  /// The name of the lock or election.
  public var name: String
  /// The fencing token. Each holder of a lock has a higher token than all earlier holders.
  public var token: UInt64

  /// Creates a fence, for example from a token that another process has passed on.
  public init(name: String, token: UInt64) {
    self.name = name
    self.token = token
  }

  /// Parses `NAME=TOKEN`. The name may contain `=`.
  package init?(parsing text: String) {
    guard let equals = text.lastIndex(of: "="), let token = UInt64(text[equals...].dropFirst())
    else { return nil }
    self.init(name: String(text[..<equals]), token: token)
  }
}

/// Fenced writes. Each call throws `conditionFailed` if the guard has seen a higher token, and can
/// throw the errors of `transaction(_:consistency:options:)`.
extension Client {
  /// Sets the value of a key, unless a later holder of the lock has used the key.
  @discardableResult
  public func put(
    _ key: some KeyConvertible, _ value: some KeyConvertible, if condition: Condition = .always,
    fence: Fence, options: Options = Options()
  ) async throws(KVError) -> Written {
    let response = try await transaction(
      KVTransaction(then: [.put(key, value, if: condition)]), fence: fence, for: key,
      options: options)
    return Written(version: response.version, receipt: response.receipt)
  }

  /// Raises the guard of a key, so that no earlier holder of the lock can write the key any more.
  /// Call this before you read a key that you will write back.
  public func raise(
    _ fence: Fence, for key: some KeyConvertible, options: Options = Options()
  ) async throws(KVError) {
    try await transaction(KVTransaction(), fence: fence, for: key, options: options)
  }

  /// Runs a transaction and raises the guard of `key`, unless that guard has seen a higher token.
  /// All holders must name the same key, which can be in any partition. The guard takes two
  /// operations of each branch.
  @discardableResult
  public func transaction(
    _ transaction: KVTransaction, fence: Fence, for key: some KeyConvertible,
    options: Options = Options()
  ) async throws(KVError) -> KVTransaction.Response {
    let outcome = try await perform(transaction.core, fence, Bytes(key.keyBytes), options.core())
    var response = try KVTransaction.Response(outcome, of: transaction.core)
    let count = (response.succeeded ? transaction.then : transaction.otherwise).count
    response.results = response.results.map { Array($0.prefix(count)) }
    return response
  }

  /// Performs a write with a lease, a fence or an idempotency key, which takes a transaction. The
  /// outcome is that of the write alone.
  package func performGuarded(
    _ mutation: KeyMutation, key: Bytes, lifetime: Lifetime, fence: Fence?,
    idempotencyKey: IdempotencyKey? = nil, options: CallOptions
  ) async throws(KVError) -> Outcome {
    var transaction = Transaction(then: [.mutate(key, mutation, lifetime)])
    transaction.idempotencyKey = idempotencyKey
    let outcome: Outcome
    if let fence {
      outcome = try await perform(transaction, fence, key, options)
    } else {
      outcome = await perform(claiming: transaction, options)
    }
    guard case .applied(.transaction(let whole), let receipt) = outcome,
      case .mutated(let result)? = whole.results?.first
    else { return outcome }
    return .applied(result, receipt)
  }

  package func perform(
    _ transaction: Transaction, _ fence: Fence, _ key: Bytes, _ options: CallOptions
  ) async throws(KVError) -> Outcome {
    let fenced: Transaction
    do {
      fenced = try LockName(fence.name).fence(transaction, key: key, token: fence.token)
    } catch {
      throw KVError(error)
    }
    let outcome = await perform(claiming: fenced, options)
    guard let higher = LockName.higherToken(in: outcome, of: transaction) else { return outcome }
    throw KVError(
      .rejected, .conditionFailed,
      "stale fencing token \(fence.token): lock '\(fence.name)' has passed to a holder with token"
        + " \(higher)")
  }
}
