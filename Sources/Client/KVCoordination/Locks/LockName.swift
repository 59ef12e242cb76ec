package import KVBase
package import KVClientCore
package import KVCommand
internal import KVPlacement
internal import KVWire

/// The name of a lock or an election, and the keys that belong to it.
package struct LockName: Hashable, Sendable {
  package let text: String

  package init(_ text: String) throws(CoordinationError) {
    let limit = CoordinationLimits.lockNameBytes
    guard (1...limit).contains(text.utf8.count), !text.utf8.contains(where: "{}".utf8.contains)
    else {
      throw .refusal(
        .invalidArgument, "invalid lock name: expected 1 to \(limit) bytes without braces")
    }
    self.text = text
  }

  /// The prefix of the waiters' keys. Its hash tag puts them into one partition.
  package var anchor: Bytes { Bytes("locks/{\(text)}/") }

  /// Returns a transaction that has the effect of `transaction`, unless the guard of `key` has seen
  /// a higher token. It also raises the guard to `token`. Keys with one hash tag share a guard.
  ///
  /// The guard's operations come last in both branches, so the others keep their positions. They
  /// fail the whole transaction, which a comparison could not do.
  package func fence(_ transaction: Transaction, key: Bytes, token: UInt64)
    throws(CoordinationError) -> Transaction
  {
    guard let token = Int64(exactly: token), token > 0 else {
      throw .refusal(.invalidArgument, "invalid fencing token \(token): no lock has issued it")
    }
    let tag = key[Ring.routingRange(of: key)].array
    guard !tag.isEmpty, !tag.contains(UInt8(ascii: "}")) else {
      throw .refusal(
        .invalidArgument, "cannot fence a key that is empty, or has a '}' but no hash tag")
    }
    let guardKey = Bytes(Array("fences/\(text)/{".utf8) + tag + "}".utf8)
    let maximum = CoordinationFault.fencingTokenIgnored.isPlanted ? .max : token
    let operations: [TransactionOperation] = [
      .mutate(guardKey, .add(delta: 0, minimum: .min, maximum: maximum), .standard),
      .mutate(guardKey, .put(value: Bytes("\(token)"), condition: .always), .standard),
    ]
    var fenced = transaction
    fenced.then += operations
    if !transaction.comparisons.isEmpty { fenced.otherwise += operations }
    return fenced
  }

  /// Returns the guard's token if the guard has refused the fenced form of `transaction`.
  package static func higherToken(in outcome: Outcome, of transaction: Transaction) -> Int64? {
    guard case .applied(.transactionFailed(let succeeded, let position, let cause), _) = outcome,
      case .outOfBounds(let current) = cause,
      position == (succeeded ? transaction.then : transaction.otherwise).count
    else { return nil }
    return current
  }
}
