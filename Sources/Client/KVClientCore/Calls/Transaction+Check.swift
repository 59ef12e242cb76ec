internal import KVBase
internal import KVCommand

extension Transaction {
  /// The reason why no node would accept the transaction, or `nil` if it is valid.
  var problem: String? {
    let limit = TransactionLimits.operations
    guard comparisons.count <= limit else {
      return "too many comparisons in a transaction: \(comparisons.count) (limit \(limit))"
    }
    guard !isEmpty else {
      return "the transaction is empty; add a comparison or an operation"
    }
    for (index, comparison) in comparisons.enumerated() {
      if let problem = comparison.problem { return "comparison \(index + 1): \(problem)" }
    }
    // Calls such as `expire` consist of one operation, and their callers know of no branch.
    let isSingle = comparisons.isEmpty && then.count == 1 && otherwise.isEmpty
    for (name, branch) in [("then", then), ("else", otherwise)] {
      guard branch.count <= limit else {
        return "too many operations in the \(name) branch: \(branch.count) (limit \(limit))"
      }
      for (index, operation) in branch.enumerated() {
        guard let problem = operation.problem else { continue }
        return isSingle ? problem : "operation \(index + 1) of the \(name) branch: \(problem)"
      }
      guard branch.count(where: { if case .grantLease = $0 { true } else { false } }) < 2 else {
        return "the \(name) branch grants several leases; a branch can grant only one"
      }
    }
    var writer = ByteWriter()
    encode(into: &writer)
    guard writer.count > TransactionLimits.encodedBytes else { return nil }
    return "transaction too large: \(writer.count) bytes (limit \(TransactionLimits.encodedBytes));"
      + " split it"
  }
}

extension Comparison {
  fileprivate var problem: String? {
    if let problem = ClientOperation.problem(key: key) { return problem }
    return switch operand {
    case .version, .number: nil
    case .decimal(let text) where DecimalNumber(text) == nil:
      "expected a decimal number, such as -12, 0.5 or 6e1, whose exponent has at most 15 digits"
    case .value(let value), .decimal(let value): problemWithValue(value)
    }
  }
}

extension TransactionOperation {
  fileprivate var problem: String? {
    switch self {
    case .get(let key): return ClientOperation.problem(key: key)
    case .range(let range, let limit, _, _):
      guard (1...Limits.pageRecords).contains(limit) else {
        return "invalid limit \(limit): expected 1 to \(Limits.pageRecords) records"
      }
      return range.problem
    case .mutate(let key, let mutation, let lifetime):
      return ClientOperation.problem(key: key) ?? mutation.problem ?? lifetime.problem
    case .deleteRange(let range): return range.problem
    case .setLifetime(let key, let lifetime):
      return ClientOperation.problem(key: key) ?? lifetime.problem
    case .grantLease(let anchor, let milliseconds, let member):
      let longest = Limits.keyBytes - LeaseID.memberSuffixBytes
      if member != nil, anchor.count > longest {
        return "name too long: \(anchor.count) bytes (limit \(longest))"
      }
      return ClientOperation.problem(key: anchor) ?? member.flatMap(problemWithValue)
        ?? Lifetime.timeToLive(milliseconds: milliseconds).problem
    case .renewLease(let lease), .revokeLease(let lease), .readLease(let lease):
      return ClientOperation.problem(key: lease.anchor)
    }
  }
}

extension Lifetime {
  var problem: String? {
    switch self {
    case .standard, .keep, .permanent: nil
    case .timeToLive(let milliseconds), .timeToLiveIfNone(let milliseconds):
      TransactionLimits.timeToLive.contains(milliseconds)
        ? nil : "the time to live must be greater than 0 and at most 100 years"
    case .lease(let lease): ClientOperation.problem(key: lease.anchor)
    case .until(let milliseconds):
      TransactionLimits.wallTime.contains(milliseconds)
        ? nil : "the expiry time must be between the years 1970 and 9999"
    }
  }
}

extension KeyRange {
  var problem: String? { problem(calling: "range") }

  func problem(calling noun: String) -> String? {
    guard max(from.count, to?.count ?? 0) > Limits.keyBytes else { return nil }
    return "\(noun) bound too long: the limit is \(Limits.keyBytes) bytes, the maximum key length"
  }
}

private func problemWithValue(_ value: Bytes) -> String? {
  guard value.count > Limits.valueBytes else { return nil }
  return "value too long: \(value.count) bytes (limit \(Limits.valueBytes))"
}
