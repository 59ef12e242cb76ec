internal import KVBase
package import KVClientCore
package import KVCommand
internal import KVWire

extension KVError {
  /// Creates the error for a call that did not end with the result that the caller expected.
  package init(_ outcome: KVClientCore.Outcome) {
    switch outcome {
    case .rejected(let failure): self.init(.rejected, failure)
    case .unknown(let failure): self.init(.unknown, failure)
    case .applied(.transactionFailed(let succeeded, let operation, let result), _):
      self.init(result)
      message =
        "operation \(Int(operation) + 1) of the \(succeeded ? "then" : "else") branch failed, so"
        + " the transaction changed nothing: \(message)"
    case .applied(.transactionRefused(let refusal), _):
      let kind: Kind =
        switch refusal {
        case .tooLarge, .leaseFull, .tooManyIdempotencyKeys: .resourceExhausted
        case .noSuchLease: .notFound
        case .usedBySaga: .aborted
        case .oldVersion, .idempotencyKeysUnsupported: .unimplemented
        case .idempotencyKeyReused: .invalidArgument
        case .notANumber: .conditionFailed
        }
      self.init(.rejected, kind, refusal.text)
      isAtFixedLimit = refusal == .tooLarge || refusal == .leaseFull
    case .applied(let result, _): self.init(result)
    default: self.init(.unknown, .internal, "the response type does not match the request")
    }
  }

  /// Also names the operation of `transaction` that has failed, if there is one.
  package init(_ outcome: KVClientCore.Outcome, of transaction: Transaction) {
    self.init(outcome)
    guard case .applied(.transactionFailed(let succeeded, let position, _), _) = outcome,
      case .mutate(let key, _, _)? = (succeeded ? transaction.then : transaction.otherwise)
        .dropFirst(Int(position)).first
    else { return }
    failedOperation = FailedOperation(
      isInThenBranch: succeeded, index: Int(position), key: key.array)
  }

  /// Also has the token that continues `query` with a new cut, if its cut was lost.
  package init(_ outcome: KVClientCore.Outcome, of query: ScanQuery) {
    self.init(outcome)
    if kind == .scanExpired { scanToken = query.token.map { PageToken.withoutCut($0).array } }
  }

  package init(_ result: CommandResult) {
    switch result.conclusion {
    case .conditionFailed(let current):
      let found =
        current.rawValue == 0 ? "the record does not exist" : "the record's version is \(current)"
      self.init(
        .rejected, .conditionFailed, "condition failed: \(found)",
        currentVersion: current.rawValue)
    case .outOfRange(let reason): self.init(.rejected, .outOfRange, reason)
    case .keyspaceDropped: self.init(.rejected, .notFound, "the keyspace was dropped")
    case .refused(let reason):
      self.init(.rejected, .aborted, reason)
      if case .sagaRefused(let refusal) = result {
        isPermanentConflict = refusal != .tooMany && refusal != .tooManyWaiting
      }
      switch result {
      case .sagaRefused(.notStarter): kind = .permissionDenied
      case .sagaRefused(.noSuchSignal): kind = .notFound
      case .sagaRefused(.invalidToken), .invalidResult: kind = .invalidArgument
      default: break
      }
      if case .memberRefused(let refusal) = result { isPermanentConflict = refusal != .moving }
    case .effective, .sessionRefused, .misuse, .other: self.init(ofMap: result)
    }
  }

  private init(ofMap result: CommandResult) {
    switch result {
    case .keyspaceExists(let descriptor):
      self.init(.rejected, .alreadyExists, "keyspace '\(descriptor.name)' already exists")
    case .noSuchKeyspace: self.init(.rejected, .notFound, "the keyspace does not exist")
    case .tooManyKeyspaces:
      self.init(
        .rejected, .resourceExhausted,
        "keyspace limit reached: the cluster already has \(MapLimits.keyspaces) keyspaces, or too"
          + " many keyspaces have been created and dropped over its lifetime")
      isAtFixedLimit = true
    case .invalidName:
      self.init(.rejected, .invalidArgument, "invalid keyspace name")
    default:
      self.init(.unknown, .internal, "the response '\(result)' does not match the request")
    }
  }
}
