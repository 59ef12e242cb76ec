import KVBase
import KVClient
import KVClientCore
import KVCommand
import KVFrontEnd
import KVLeaderless
import KVWire

@testable import KVRedisStore

/// One history keyspace in memory, so the store executes the commands itself. Its clock stands
/// still, and it returns only the results that a client session would keep for a retry.
final class FakeCluster: ClusterAccess {
  struct State {
    var keyspace: KeyspaceDescriptor?
    var records: [Bytes: Record] = [:]
    var index: UInt64 = 1
    var changes: [Change] = []
    var hasHistory = true
    var unwritable: Set<Bytes> = []
    var writes = 0
    /// This many of the next reads with a cut lose it after their first page.
    var lostCuts: Int = 0
    /// The options of each scan's page.
    var scans: [CallOptions] = []
    /// Runs before the next write, and can replace its outcome.
    var beforeWrite: (@Sendable (inout State) -> Outcome?)?
  }

  let state = Locked(State())

  func perform(_ operation: ClientOperation, _ options: CallOptions, as user: FrontEndUser) async
    -> Outcome
  {
    state.withLock { $0.perform(operation, options) }
  }

  func createPinnedKeyspace(_ name: String, for user: FrontEndUser) async throws(KVError) {
    state.withLock {
      $0.keyspace = Self.keyspace(KeyspaceID(100), name: name)
      $0.keyspace?.pinnedPartition = PartitionID(0)
    }
  }

  static func keyspace(_ id: KeyspaceID, name: String = "redis") -> KeyspaceDescriptor {
    var keyspace = KeyspaceDescriptor(id: id, name: name, mode: .cp)
    keyspace.history = HistorySettings(retentionSeconds: 60)
    return keyspace
  }
}

extension ClusterAccess {
  func start(
    _ operation: ClientOperation, _ options: CallOptions, as user: FrontEndUser,
    _ done: @escaping @Sendable (Outcome) -> Void
  ) {
    Task { done(await perform(operation, options, as: user)) }
  }
}

extension FakeCluster.State {
  private var receipt: KVWire.Receipt {
    KVWire.Receipt(
      served: .commit, node: NodeID(1), group: GroupID(partition: PartitionID(0)), term: Term(1),
      index: LogIndex(index), replicas: 1)
  }

  private func rejection(_ code: StatusCode) -> Outcome {
    .rejected(Failure(code, .none, notStarted: true, "rejected"))
  }

  fileprivate mutating func perform(_ operation: ClientOperation, _ options: CallOptions) -> Outcome
  {
    if case .map = operation {
      var map = ClusterMap.empty
      map.keyspaces = keyspace.map { [$0] } ?? []
      let replicas = ReplicaSet(epoch: Epoch(1), voters: [])
      map.replicaSets = Array(repeating: replicas, count: 17)
      return .map(ClusterView(map: map, leaders: []))
    }
    guard keyspace != nil else { return rejection(.notFound) }
    switch operation {
    case .get(let key): return .record(records[key], receipt)
    case .multiGet(let keys): return .records(keys.map { records[$0] }, [receipt])
    case .transaction(let transaction): return transact(transaction)
    case .mutate(let key, let mutation):
      let outcome = transact(Transaction(then: [.mutate(key, mutation, .standard)]))
      if case .applied(.transactionFailed(_, _, let cause), _) = outcome {
        return .applied(cause, receipt)
      }
      guard case .applied(.transaction(let whole), _) = outcome,
        case .mutated(let result)? = whole.results?.first
      else { return outcome }
      return .applied(result, receipt)
    case .scan(let query):
      scans.append(options)
      if options.usesCut, query.token != nil, lostCuts > 0 {
        lostCuts -= 1
        return .rejected(Failure(.aborted, .scanExpired, notStarted: true, "expired"))
      }
      let range = KeyRange(from: query.from, to: query.to)
      var keys = records.keys.filter { range.contains($0) && $0 > (query.token ?? Bytes()) }
        .sorted()
      if query.descending { keys.reverse() }
      let page = keys.prefix(query.limit).compactMap { key in
        records[key].map { ScannedRecord(key: key, record: $0) }
      }
      return .page(ScanPage(records: page, next: keys.count > page.count ? page.last?.key : nil))
    case .watch(_, let poll):
      let found = changes.filter { $0.index > poll.cursors[0].after && poll.range.contains($0.key) }
      let status: WatchProgress.Status = hasHistory ? .ok : .tooOld
      return .watch([
        WatchProgress(PartitionID(0), status, through: LogIndex(index), changes: found)
      ])
    default: return rejection(.unimplemented)
    }
  }

  private mutating func transact(_ transaction: Transaction) -> Outcome {
    guard max(transaction.then.count, transaction.comparisons.count) <= TransactionLimits.operations
    else { return rejection(.invalidArgument) }
    if !transaction.isReadOnly {
      writes += 1
      if let hook = beforeWrite.take(), let outcome = hook(&self) { return outcome }
      guard unwritable.isDisjoint(with: transaction.footprint.keys) else {
        return rejection(.permissionDenied)
      }
    }
    return .applied(apply(transaction), receipt)
  }

  @discardableResult
  mutating func apply(_ transaction: Transaction) -> CommandResult {
    if !transaction.isReadOnly { index += 1 }
    let before = records
    let version = LogIndex(index)
    let holds = transaction.comparisons.allSatisfy {
      $0.holds(for: records[$0.key], rules: .newest) == true
    }
    var results: [OperationResult] = []
    for operation in holds ? transaction.then : transaction.otherwise {
      let result = execute(operation)
      if case .mutated(let cause) = result, cause.conclusion != .effective(version: version) {
        records = before
        return .transactionFailed(succeeded: holds, operation: UInt8(results.count), cause)
      }
      results.append(result)
    }
    guard before.count - records.count <= TransactionLimits.visitedRecords else {
      records = before
      return .transactionRefused(.tooLarge)
    }
    for key in transaction.footprint.keys where before[key] != records[key] {
      changes.append(
        Change(.put, index: version, version: version, keyspace: .default, key: key, value: ""))
    }
    var result = TransactionResult(
      version: version, succeeded: holds, elapsedMilliseconds: 0, results: results)
    if !transaction.isReadOnly, result.approximateSize > 512 { result.results = nil }
    return .transaction(result)
  }

  private mutating func execute(_ operation: TransactionOperation) -> OperationResult {
    switch operation {
    case .get(let key): return .record(records[key])
    case .mutate(let key, let mutation, let lifetime):
      let effect = mutation.effect(on: records[key], at: LogIndex(index))
      if effect.change == .delete { records[key] = nil }
      if case .put(let value) = effect.change {
        var record = Record(version: LogIndex(index), value: value)
        if mutation.kind != .put || lifetime == .keep {
          record.deadline = records[key]?.deadline ?? 0
        }
        records[key] = record
        _ = execute(.setLifetime(key, lifetime))
      }
      return .mutated(effect.result)
    case .setLifetime(let key, .timeToLive(let milliseconds)):
      records[key]?.deadline = ExpiryDeadline(milliseconds)
    case .setLifetime(let key, .permanent): records[key]?.deadline = 0
    case .deleteRange(let range): records = records.filter { !range.contains($0.key) }
    default: break
    }
    return .count(0)
  }
}
