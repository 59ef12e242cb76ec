internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVRESP
internal import KVRedisCommands

/// Consecutive commands that the store's own operations express. They run as one log entry without
/// an earlier read, so they cannot conflict with other clients.
struct WriteBatch {
  enum Result {
    case applied([RESPValue])
    /// The command at `position` failed with this reply, so no command had an effect.
    case failed(position: Int, RESPValue)
  }

  private enum Reply {
    case status, flag
    /// The new counter or length, or the number of deleted keys.
    case sumOfResults
  }

  private var operations: [TransactionOperation] = []
  /// For each command, the end of its operations and the form of its reply.
  private var steps: [(end: Int, reply: Reply)] = []
  private var needsResults = false
  private var bytes = 0

  var count: Int { steps.count }

  /// Returns false, and changes nothing, if the command has no native form or does not fit.
  mutating func add(_ command: DataCommand) -> Bool {
    guard let (added, reply) = translate(command) else { return false }
    let needsResults = needsResults || reply == .sumOfResults
    let limit = needsResults ? StoreLimits.retainedResults : TransactionLimits.operations
    let bytes = added.reduce(bytes) { $0 + $1.payloadBytes }
    guard operations.count + added.count <= limit, steps.isEmpty || bytes <= StoreLimits.batchBytes
    else { return false }
    operations += added
    steps.append((operations.count, reply))
    self.needsResults = needsResults
    self.bytes = bytes
    return true
  }

  private func translate(_ command: DataCommand) -> ([TransactionOperation], Reply)? {
    switch command {
    case .set(let key, let value, let condition, let expiry, let reply):
      guard let lifetime = Lifetime(expiry), reply != .oldValue else { return nil }
      let put = KeyMutation.put(value: value, condition: Condition(condition))
      return ([.mutate(key, put, lifetime)], reply == .flag ? .flag : .status)
    case .setMany(let pairs, .always, let expiry, let reply):
      guard let lifetime = Lifetime(expiry) else { return nil }
      let puts = pairs.map { TransactionOperation.mutate($0.key, .put(value: $0.value), lifetime) }
      return (puts, reply == .flag ? .flag : .status)
    case .delete(let keys): return (keys.map { .mutate($0, .delete(), .standard) }, .sumOfResults)
    case .deleteIfEqual(let key, let value):
      return ([.mutate(key, .delete(condition: .ifValue(value)), .standard)], .flag)
    case .increment(let key, let delta):
      return ([.mutate(key, .add(delta: delta), .standard)], .sumOfResults)
    case .append(let key, let value):
      return ([.mutate(key, .append(suffix: value), .standard)], .sumOfResults)
    // The key exists, and the earlier write changes its version.
    case .expire(let key, .after(let milliseconds), []) where hasWritten(key):
      return ([.setLifetime(key, .timeToLive(milliseconds: milliseconds))], .flag)
    default: return nil
    }
  }

  private func hasWritten(_ key: Bytes) -> Bool {
    for case .mutate(key, let mutation, _) in operations.reversed() {
      return mutation.kind != .delete
    }
    return false
  }

  func run(in database: Database) async throws(StoreError) -> Result {
    var request = ClientOperation.transaction(Transaction(then: operations))
    if operations.count == 1, case .mutate(let key, let mutation, .standard) = operations[0] {
      request = .mutate(key: key, mutation)
    }
    let results: [OperationResult]
    switch try await database.write(request) {
    case .transaction(let result): results = result.results ?? []
    case .transactionFailed(_, let operation, let cause):
      return failure(ofOperation: Int(operation), cause)
    case let result:
      guard case .effective = result.conclusion else { return failure(ofOperation: 0, result) }
      results = [.mutated(result)]
    }
    guard !needsResults || results.count == operations.count else {
      throw database.unknownOutcome("the response lacks the results")
    }
    var start = 0
    return .applied(
      steps.map { step in
        defer { start = step.end }
        return switch step.reply {
        case .status: .ok
        case .flag: .integer(1)
        case .sumOfResults: .integer(results[start..<step.end].reduce(0) { $0 + $1.number })
        }
      })
  }

  private func failure(ofOperation operation: Int, _ cause: CommandResult) -> Result {
    let position = steps.firstIndex { $0.end > operation } ?? steps.count - 1
    let reply: RESPValue =
      switch cause {
      case .notAnInteger: CommandError.notAnInteger.reply
      case .outOfBounds: CommandError.overflow.reply
      case .valueTooLong: CommandError.valueSize.reply
      default: steps[position].reply == .flag ? .integer(0) : .null
      }
    return .failed(position: position, reply)
  }
}

extension Lifetime {
  /// Returns `nil` if the write deletes the key.
  fileprivate init?(_ expiry: Expiry) {
    switch expiry {
    case .keep: self = .keep
    case .permanent: self = .standard
    case .after(let milliseconds): self = .timeToLive(milliseconds: milliseconds)
    case .at(let time): self = .until(wallMilliseconds: time)
    case .elapsed: return nil
    }
  }
}

extension Condition {
  fileprivate init(_ condition: DataCommand.Condition) {
    switch condition {
    case .always: self = .always
    case .ifAbsent: self = .ifAbsent
    case .ifPresent: self = .ifPresent
    case .ifEqual(let value): self = .ifValue(value)
    }
  }

  fileprivate var payloadBytes: Int {
    if case .ifValue(let value) = self { value.count } else { 0 }
  }
}

extension TransactionOperation {
  fileprivate var payloadBytes: Int {
    switch self {
    case .mutate(let key, .put(let put), _):
      key.count + put.value.count + put.condition.payloadBytes
    case .mutate(let key, .delete(let delete), _): key.count + delete.condition.payloadBytes
    case .mutate(let key, .append(let append), _): key.count + append.suffix.count
    case .mutate(let key, .add, _), .setLifetime(let key, _): key.count
    default: 0
    }
  }
}

extension OperationResult {
  fileprivate var number: Int64 {
    switch self {
    case .mutated(.added(let value, _)): value
    case .mutated(.appended(let length, _)): Int64(length)
    case .mutated(.deleted(let existed, _)): existed ? 1 : 0
    default: 0
    }
  }
}
