import KVBase
import KVCommand
import KVLeaderless
import KVState
import Testing

/// Small entries that rewrite large records must not produce large batches.
@Suite struct ApplyBatchTests {
  private let group = GroupID(1)
  private let partition = QuorumTestCluster.partition
  private let store = MemoryState()
  private let large = Bytes([UInt8](repeating: 1, count: 10_000))
  private let limits = ReplicaLimits { $0.batchBytes = 100_000 }

  /// Checks the last batch, and returns the number of large records in it.
  private func checkBatch() -> Int {
    let rows = store.lastBatchRows.filter { $0.bytes > large.count }
    #expect(Set(rows.map(\.key)).count == rows.count, "a key is written twice")
    #expect(rows.dropLast().reduce(0) { $0 + $1.bytes } < limits.batchBytes)
    return rows.count
  }

  private func sibling(_ key: Int, _ time: Int, _ value: Bytes) -> KeyedRecord {
    let version = Version(time: HybridTime(UInt64(time)), replica: ReplicaID(rawValue: 1))
    let seen = SeenVersions(
      version.replica, after: HybridTime(UInt64(time - 1)), through: version.time)
    return KeyedRecord(
      KeyName(KeyspaceID(2), Bytes("key \(key)")),
      APRecord(.siblings, live: [VersionedValue(version, value)], seen: seen))
  }

  private func mutate(_ key: Int, _ mutation: KeyMutation) -> CommandBody {
    .mutate(keyspace: .default, key: Bytes("key \(key)"), mutation)
  }

  /// The 60 siblings arrive as separate updates, or as one merge entry.
  @Test(arguments: [3, 60], [false, true]) func smallSiblings(_ keys: Int, _ isMerge: Bool) throws {
    let states = APStates(store: store, limits: limits)
    let first = (0..<keys).map { sibling($0, 1, large) }
    try states.run([APEntries(sequence: 1, entries: [.merge(first, stableTime: .zero)])])
    _ = checkBatch()
    let small = (0..<60).map { sibling($0 % keys, $0 + 2, "ab") }
    let entries: [APEntry] =
      isMerge
      ? [.merge(small, stableTime: .zero)] : small.map { .update($0, stableTime: .zero, hints: []) }
    let batches = [APEntries(sequence: 2, entries: entries)]
    var requests = [APApplyRequest(partition: partition, batches: batches, end: .zero)]
    var written = 0
    while !requests.isEmpty {
      let outcome = try states.apply(requests, tier: .memory)
      written += checkBatch()
      requests = outcome.parked.map { $0.resumed(with: LookedUpRecords()) }
    }
    #expect(written == keys)
    var expected = NaiveQuorum()
    for entry in [.merge(first, stableTime: .zero)] + entries { expected.apply(entry) }
    try states.expect(expected, sequence: 2)
  }

  @Test(arguments: [3, 60]) func smallAppends(_ keys: Int) throws {
    let machines = StateMachines(store: store, limits: limits)
    try machines.createGroup(group)
    var log = StateTestLog(group)
    for key in 0..<keys { log.append(mutate(key, .put(value: large))) }
    #expect(try machines.apply([log.request(after: .zero)]).flatMap(\.results).count == keys)
    _ = checkBatch()
    let stored = log.lastIndex
    for number in 0..<60 { log.append(mutate(number % keys, .append(suffix: "ab"))) }
    var requests = [log.request(after: stored)]
    var written = 0
    while !requests.isEmpty {
      requests = try machines.applyInMemory(requests).parked.map(\.request)
      written += checkBatch()
    }
    #expect(written == keys)
    #expect(try machines.get(group, "key 0")?.value.count == large.count + 120 / keys)
  }

  /// Failed conditions write nothing, and appends to one key write one record.
  @Test(arguments: [KeyMutation.put(value: "v", condition: .ifAbsent), .append(suffix: "ab")])
  func workThatIsNotWrittenEndsABatch(_ mutation: KeyMutation) throws {
    let machines = StateMachines(store: store, limits: limits)
    try machines.createGroup(group)
    var log = StateTestLog(group)
    _ = try machines.apply(mutate(0, .put(value: large)), to: &log)
    for _ in 0..<200 { log.append(mutate(0, mutation)) }
    #expect(try machines.applyInMemory([log.request(after: LogIndex(1))]).parked.count == 1)
  }

  @Test func entriesThatNeedNoRecordAreResumed() throws {
    let machines = StateMachines(store: store, limits: limits)
    try machines.createGroup(group)
    var log = StateTestLog(group)
    for key in 0..<12 { log.append(mutate(key, .put(value: large))) }
    let parked = try #require(try machines.applyInMemory([log.request(after: .zero)]).parked.first)
    var lookups = ApplyLookups()
    lookups.append(parked)
    #expect(lookups.next()?.parts.map(\.count) == [0])
    #expect(lookups.received(LookedUpRecords(), for: group)?.entries.count == 2)
  }
}
