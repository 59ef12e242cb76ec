import KVBase
import KVCommand
import KVState
import Testing

/// A replica at cluster version 2 that is driven like a node's: parked entries get their lookups.
final class TransactionReplica {
  static let group = GroupID(1)

  let store = MemoryState()
  var machines: StateMachines<MemoryState>
  var log = StateTestLog(group)
  var generation = firstGeneration
  /// The changes of the entries that were applied last.
  var changes: [Change] = []
  var nextDeadline: ExpiryDeadline?
  var timesParked = 0
  var hasUnlistedChanges = false
  /// Runs after each step of a large write, except the last.
  var betweenSteps: (TransactionReplica) throws -> Void = { _ in }

  init(limits: ReplicaLimits = ReplicaLimits(), version: ClusterVersion = .second) throws {
    machines = StateMachines(store: store, limits: limits)
    try machines.createGroup(Self.group)
    try apply(.version(version))
  }

  var version: LogIndex { log.lastIndex }

  func apply(_ entries: [LogEntry]) throws -> [CommandResult] {
    var next: ApplyRequest? = ApplyRequest(
      group: Self.group, generation: generation, entries: entries)
    var results: [CommandResult] = []
    changes = []
    timesParked = 0
    while let request = next.take() {
      let outcome = try machines.applyInMemory([request])
      if case .step(let step)? = outcome.reports.first {
        try betweenSteps(self)
        next = ApplyRequest(group: Self.group, generation: generation, entries: step.entries)
        timesParked = 0
        continue
      }
      for result in outcome.results {
        hasUnlistedChanges = result.hasUnlistedChanges
        results += result.results
        changes += result.changes
        nextDeadline = result.nextDeadline
      }
      guard let parked = outcome.parked.first else { break }
      timesParked += 1
      try #require(timesParked <= 3 * entries.count, "an entry is parked repeatedly")
      var lookups = ApplyLookups()
      lookups.append(parked)
      for part in lookups.next()?.parts ?? [] {
        next = lookups.received(try machines.lookUp(part), for: Self.group)
      }
    }
    return results
  }

  @discardableResult
  func apply(
    _ body: CommandBody, after milliseconds: UInt32 = 0, _ session: SessionStamp = .none,
    allowance: UInt64? = nil
  ) throws -> CommandResult {
    var command = Command(session: session, body: body)
    command.spaceAllowance = allowance
    var entry = log.append(.command, encoded(command))
    entry.elapsedDelta = milliseconds
    return try apply([entry])[0]
  }

  @discardableResult
  func run(_ operations: [TransactionOperation], after: UInt32 = 0) throws -> CommandResult {
    try apply(.transaction(Transaction(then: operations)), after: after)
  }

  func results(_ operations: [TransactionOperation], after: UInt32 = 0) throws -> [OperationResult]
  {
    let result = try run(operations, after: after)
    guard case .transaction(let transaction) = result else {
      Issue.record("the transaction did not run: \(result)")
      return []
    }
    return transaction.results ?? []
  }

  func grant(_ milliseconds: UInt64, member: Bytes? = nil) throws -> LeaseID {
    try run([.grantLease(anchor: "anchor", milliseconds: milliseconds, member: member)])
    return LeaseID(anchor: "anchor", number: version.rawValue)
  }

  func get(_ key: Bytes) throws -> Record? { try machines.get(Self.group, key) }

  func read(_ command: ReadCommand, by clock: ReadClock = ReadClock()) throws -> AppliedRead {
    if let read = try machines.readInMemory(Self.group, command, by: clock) { return read }
    return try #require(try machines.beginRead(Self.group, command, by: clock)).finish()
  }

  func history(_ request: HistoryRequest) throws -> HistoryReply {
    let result =
      try request.isReadOnly
      ? read(.history(.default, request)).result
      : .transaction(apply(.history(.default, request)))
    guard case .transaction(.history(let reply)) = result else { throw WireError.invalid("reply") }
    return reply
  }

  /// All record rows, including those of the internal keyspaces.
  func rows() throws -> [BackupPage.Row] {
    let key = StateKey(Self.group, generation)
    return try store.makeView().all(from: key.start(of: .record), to: key.end).map {
      let keyspace = KeyspaceID($0.key.load(UInt32.self, at: StateKey.prefixSize + 1))
      return BackupPage.Row(keyspace: keyspace, key: StateKey.userKey(in: $0.key), value: $0.value)
    }
  }

  func digest() throws -> UInt64? {
    try machines.beginDigest(of: Self.group)?.advance(maxBytes: .max).digest
  }

  func restart() throws {
    machines = StateMachines(store: store, limits: machines.limits)
    nextDeadline = try #require(try machines.open(Self.group, generation: generation)).nextDeadline
  }

  func installSnapshot(of other: TransactionReplica) throws {
    generation = Generation(generation.rawValue + 1)
    let chunks = try other.machines.snapshot(Self.group)
    nextDeadline = try machines.install(chunks, Self.group, generation).nextDeadline
    #expect(nextDeadline == machines.status(of: Self.group)?.nextDeadline)
  }
}

extension GroupTime {
  static func elapsed(_ milliseconds: UInt64) -> Self { Self(elapsed: milliseconds, wall: 0) }
}

extension TransactionOperation {
  static func put(_ key: Bytes, _ value: Bytes = "1", _ lifetime: Lifetime = .standard) -> Self {
    .mutate(key, .put(value: value), lifetime)
  }

  static func all(limit: Int = 1000) -> Self {
    .range(KeyRange(from: "", to: nil), limit: limit, descending: false, keysOnly: false)
  }
}
