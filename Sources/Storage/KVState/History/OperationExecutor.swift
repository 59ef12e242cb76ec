internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// Runs one `RevisionOperation`. It first chooses all branches and checks their operations on the
/// unchanged state, and then executes them.
struct OperationExecutor<Store: StateStore> {
  private let source: HistorySource<Store>
  /// The outcomes of the transactions that run, in the order in which they start.
  private var outcomes: [Bool] = []
  private var started = 0
  /// etcd reports the error of a put before that of a read.
  private var readRefusal: HistoryRefusal?
  private var returnedBytes = 0

  static func run(_ operation: RevisionOperation, on source: HistorySource<Store>)
    throws(Interruption) -> RevisionResult
  {
    if let refusal = operation.refusal { throw source.head.refusal(refusal) }
    var executor = Self(source)
    try executor.plan(operation)
    if let refusal = executor.readRefusal { throw source.head.refusal(refusal) }
    let result = try executor.execute(operation)
    requireInvariant(
      executor.started == executor.outcomes.count,
      "\(executor.started) transactions have run, but \(executor.outcomes.count) were planned")
    return result
  }

  private init(_ source: HistorySource<Store>) { self.source = source }

  private mutating func plan(_ operation: RevisionOperation) throws(Interruption) {
    switch operation {
    case .range(let query):
      guard readRefusal == nil, query.revision > 0 else { return }
      if query.revision > source.head.revision { readRefusal = .futureRevision }
      if query.revision < source.head.floor { readRefusal = .compacted }
    case .put(let key, let value, let lease, _):
      var lacksKey = value == nil || lease == nil
      if lacksKey { lacksKey = try source.stored(KeyName(source.keyspace, key)) == nil }
      // etcd checks the lease first only outside a transaction.
      if let lease, lease != 0, !lacksKey || outcomes.isEmpty {
        _ = try HistoryLeases(source).require(lease)
      }
      if lacksKey { throw source.head.refusal(.keyNotFound) }
    case .delete: break
    case .transaction(let comparisons, let then, let otherwise):
      var succeeded = true
      for comparison in comparisons where succeeded {
        var holds: Bool?
        try RangeReader(source).visit(comparison.keys) {
          holds = comparison.holds(for: $1.revisioned($0))
          return holds == true
        }
        succeeded = holds ?? comparison.holds(for: nil)
      }
      outcomes.append(succeeded)
      for nested in succeeded ? then : otherwise { try plan(nested) }
    }
  }

  private mutating func execute(_ operation: RevisionOperation) throws(Interruption)
    -> RevisionResult
  {
    let result: RevisionResult
    switch operation {
    case .range(let query):
      let isBlind = HistoryFault.ownWritesUnseen.isPlanted && query.revision <= 0
      let reader = RangeReader(source, at: isBlind ? source.head.revision : query.revision)
      result = .range(try reader.page(query, mayEndEarly: outcomes.isEmpty))
    case .put(let key, let value, let lease, let returnsPrevious):
      let stored = try source.stored(KeyName(source.keyspace, key))
      var record = stored ?? Record(version: .zero, value: Bytes())
      record.version = source.context.version
      record.value = value ?? record.value
      if lease != nil {
        record.deadline = 0
        record.lease = 0
      }
      record.stamp = record.stamp.written(
        at: source.head.revision.next, lease: lease ?? record.stamp.lease)
      try write(key, from: stored, to: record)
      result = .put(previous: returnsPrevious ? stored?.revisioned(key) : nil)
    case .delete(let keys, let returnsPrevious):
      var count = Int64(0)
      var previous = [RevisionedRecord]()
      try RangeReader(source).visit(keys) { (key, record) throws(Interruption) in
        try write(key, from: record, to: nil)
        count += 1
        if returnsPrevious { previous.append(record.revisioned(key)) }
        return true
      }
      result = .delete(count: count, previous: previous)
    case .transaction(_, let then, let otherwise):
      let succeeded = outcomes[started]
      started += 1
      var results: [RevisionResult] = []
      for nested in succeeded ? then : otherwise { results.append(try execute(nested)) }
      return .transaction(succeeded: succeeded, results)
    }
    returnedBytes += result.encodedSize
    guard returnedBytes <= HistoryLimits.returnedBytes else { throw source.head.refusal(.tooLarge) }
    return result
  }

  private func write(_ key: Bytes, from stored: Record?, to record: Record?) throws(Interruption) {
    guard source.hasRoom(keys: 1, bytes: key.count + (stored?.value.count ?? 0)) else {
      throw source.head.refusal(.tooLarge)
    }
    source.write(KeyName(source.keyspace, key), from: stored, to: record)
  }
}
