import KVBase
import KVCommand
import KVState
import KVWire

private let sampleLease = LeaseID(anchor: "k", number: 2)

/// Transactions that have every kind of comparison, operation and lifetime. The first only reads.
@Sendable func transactionSamples() -> [Transaction] {
  let lifetimes: [Lifetime] = [
    .standard, .keep, .permanent, .timeToLive(milliseconds: 5), .timeToLiveIfNone(milliseconds: 9),
    .lease(sampleLease),
  ]
  let comparisons = [
    Comparison("k1", .notEqual, .version(LogIndex(8))), Comparison("k1", .less, .value("9")),
    Comparison("k2", .greaterOrEqual, .number(-3)),
  ]
  let range = KeyRange(prefix: "k")
  return [
    Transaction(
      comparisons: comparisons,
      then: [.get("k1"), .range(range, limit: 2, descending: true, keysOnly: false)],
      otherwise: [.readLease(sampleLease)]),
    Transaction(then: lifetimes.map { .mutate("k1", .add(delta: 1), $0) }),
    Transaction(then: lifetimes.map { .setLifetime("k2", $0) }),
    Transaction(
      comparisons: comparisons,
      then: [.grantLease(anchor: "k", milliseconds: 7, member: "name"), .renewLease(sampleLease)],
      otherwise: [.grantLease(anchor: "k", milliseconds: 7, member: nil)]),
    Transaction(then: [
      .revokeLease(sampleLease), .deleteRange(range), .mutate("k3", .put(value: "v"), .keep),
      .range(KeyRange(from: "", to: nil), limit: 9, descending: false, keysOnly: true),
    ]),
  ]
}

@Sendable func transactionResultSamples() -> [CommandResult] {
  var record = Record(version: LogIndex(4), value: "value")
  record.deadline = 70
  let results: [OperationResult] = [
    .record(record), .record(nil), .page([ScannedRecord(key: "key", record: record)], more: true),
    .mutated(.written(version: LogIndex(9))), .count(3), .lease(nil),
    .lease(LeaseState(milliseconds: 5, deadline: 70)),
  ]
  return [results, nil].map {
    .transaction(
      TransactionResult(version: LogIndex(9), succeeded: true, elapsedMilliseconds: 66, results: $0)
    )
  } + [
    .transactionFailed(succeeded: false, operation: 2, .notAnInteger),
    .transactionRefused(.noSuchLease),
  ] + HistorySamples.results
}

extension FuzzTarget {
  /// Applies a decoded transaction to a partition that has records, a deadline and a lease, and
  /// then lets time pass. A failed transaction must change nothing, and the stored state must equal
  /// the state in memory.
  static let appliedTransaction = FuzzTarget(
    name: "applied transaction",
    seeds: { transactionSamples().map { encoded($0) { $0.encode(into: &$1) } } },
    run: { bytes in
      var reader = ByteReader(bytes)
      guard let transaction = try? Transaction(from: &reader) else { return false }
      do throws(StorageError) { try apply(transaction) } catch {
        fatalError("applied transaction: \(error) for \(transaction)")
      }
      return true
    })

  /// Applies commands to a new group 1. Time passes before each `expireDue`.
  static func applied(_ bodies: [CommandBody]) throws(StorageError)
    -> (machines: StateMachines<MemoryState>, results: [ApplyResult])
  {
    let machines = StateMachines(store: MemoryState())
    let group = GroupID(1)
    _ = try machines.create(
      group, generation: Generation(1),
      configuration: GroupConfiguration(voters: [ReplicaID(rawValue: 1)]), meta: nil)
    let entries = bodies.enumerated().map { offset, body in
      let command = Command(session: .none, body: body)
      var entry = LogEntry(
        index: LogIndex(UInt64(offset + 1)), term: Term(1), kind: .command, logTimeMilliseconds: 1,
        payload: Bytes(encoded(command) { $0.encode(into: &$1) }))
      if body == .expireDue { entry.elapsedDelta = 100 }
      return entry
    }
    let applied = try machines.apply([
      ApplyRequest(group: group, generation: Generation(1), entries: entries)
    ])
    return (machines, applied)
  }

  private static func apply(_ transaction: Transaction) throws(StorageError) {
    let group = GroupID(1)
    let setup = Transaction(then: [
      .grantLease(anchor: sampleLease.anchor, milliseconds: 50, member: "member"),
      .mutate("k1", .put(value: "1"), .timeToLive(milliseconds: 20)),
      .mutate("k2", .put(value: "text"), .standard),
    ])
    let bodies: [CommandBody] = [
      .version(.second), .transaction(setup), .transaction(transaction), .expireDue,
    ]
    let (machines, applied) = try Self.applied(bodies)
    let result = applied.flatMap(\.results)[2]
    if case .transaction = result {
    } else {
      let changes = applied.flatMap(\.changes).filter { $0.index == LogIndex(3) }
      require(changes.isEmpty, "\(transaction) returned \(result) and changed \(changes)")
    }
    let live = try machines.stateSnapshot(of: group)
    let stored = try machines.storedSnapshot(of: group)
    require(live == stored, "the stored state differs after \(transaction)")
  }
}
