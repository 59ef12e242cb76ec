package import KVBase
package import KVClient
package import KVCommand
internal import KVLoop

/// The operations of the branch that a transaction has run, with their results.
package struct TransactionReport {
  package struct Step {
    /// The operation's name in a transaction file.
    package let name: String
    /// The key, or the start of the range.
    package let key: Bytes
    package let isKeysOnly: Bool
    package let result: OperationResult

    /// The count, sum or length that a write has returned.
    package var number: JSON.Member? {
      switch result {
      case .count(let count): .init("count", .unsigned(UInt64(count)))
      case .mutated(.deleted(let existed, _)): .init("count", .unsigned(existed ? 1 : 0))
      case .mutated(.added(let sum, _)): .init("value", .integer(sum))
      case .mutated(.appended(let length, _)): .init("length", .unsigned(UInt64(length)))
      case .record, .page, .mutated, .lease: nil
      }
    }
  }

  package let result: TransactionResult
  package let steps: [Step]

  /// `nil` across partitions, which have no common version.
  package var version: LogIndex? { result.version == .zero ? nil : result.version }

  package init(_ transaction: Transaction, _ result: TransactionResult) {
    self.result = result
    let branch = result.succeeded ? transaction.then : transaction.otherwise
    steps = zip(branch, result.results ?? []).map { operation, result in
      let (name, key) = Self.heading(operation)
      return Step(name: name, key: key, isKeysOnly: Self.isKeysOnly(operation), result: result)
    }
  }

  package func members(_ form: JSONForm) -> [JSON.Member] {
    [
      .init("succeeded", .bool(result.succeeded)),
      .init("version", Self.json(version)),
      .init("results", result.results == nil ? .null : .array(steps.map { json($0, form) })),
    ]
  }

  private func json(_ step: Step, _ form: JSONForm) -> JSON {
    func fields(_ key: Bytes, _ record: Record) -> [JSON.Member] {
      let expiry = record.wallExpiry(
        elapsed: result.elapsedMilliseconds, wall: SystemClock.wallMilliseconds())
      return form.members(key, record, keysOnly: step.isKeysOnly)
        + form.lifetimeMembers(expiry: expiry, isLeased: record.lease != 0)
    }
    var members: [JSON.Member] = [.init("op", .text(step.name))]
    switch step.result {
    case .record(let record?): members += fields(step.key, record)
    case .record(nil): members += form.members("key", step.key) + [.init("value", .null)]
    case .page(let records, let more):
      let list = records.map { JSON.object(fields($0.key, $0.record)) }
      members += [.init("records", .array(list)), .init("more", .bool(more))]
    case .mutated, .count, .lease:
      members += form.members(step.name == "delete_range" ? "from" : "key", step.key)
      if let number = step.number { members.append(number) }
      if case .mutated = step.result {
        members.append(.init("version", Self.json(step.result.writtenVersion)))
      }
    }
    return .object(members)
  }

  private static func json(_ version: LogIndex?) -> JSON {
    version.map { .unsigned($0.rawValue) } ?? .null
  }

  private static func heading(_ operation: TransactionOperation) -> (name: String, key: Bytes) {
    switch operation {
    case .get(let key): ("get", key)
    case .range(let range, _, _, _): ("range", range.from)
    case .mutate(let key, .put, _): ("put", key)
    case .mutate(let key, .delete, _): ("delete", key)
    case .mutate(let key, .add, _): ("add", key)
    case .mutate(let key, .append, _): ("append", key)
    case .deleteRange(let range): ("delete_range", range.from)
    case .setLifetime(let key, let lifetime): (lifetime == .permanent ? "persist" : "expire", key)
    case .grantLease(let anchor, _, _): ("lease", anchor)
    case .renewLease(let lease), .revokeLease(let lease), .readLease(let lease):
      ("lease", lease.anchor)
    }
  }

  private static func isKeysOnly(_ operation: TransactionOperation) -> Bool {
    if case .range(_, _, _, let keysOnly) = operation { keysOnly } else { false }
  }
}

extension KVError.FailedOperation {
  package func member(_ form: JSONForm) -> JSON.Member {
    let place: [JSON.Member] = [
      .init("branch", .text(isInThenBranch ? "then" : "else")),
      .init("index", .unsigned(UInt64(index))),
    ]
    return .init("failed_operation", .object(place + form.members("key", Bytes(key))))
  }
}
