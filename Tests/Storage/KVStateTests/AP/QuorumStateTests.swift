import KVBase
import KVLeaderless
import KVState
import TestSupport
import Testing

/// Compares the state of an ap replica with a naive model, on both stores.
@Suite struct QuorumStateTests {
  private static let partition = QuorumTestCluster.partition

  /// The result of applying entries in order matches the model. It does not depend on batching, on
  /// which records are in memory, or on the limit on recent keys.
  @Test(arguments: StoreKind.allCases, Effort.sample(4, of: 0..<24 as Range<UInt64>))
  func appliedEntriesMatchTheModel(_ kind: StoreKind, _ seed: UInt64) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      var random = SeededRandom(seed: seed)
      var cluster = QuorumTestCluster(seed: seed)
      cluster.run(400)
      let limit = seed % 3 == 0 ? 6 : 1000
      let limits = ReplicaLimits {
        $0.recentKeys = limit
        if seed % 4 == 1 { $0.batchBytes = 100 }
      }
      let states = APStates(store: fixture.store, limits: limits)
      var naive = NaiveQuorum()
      var rest = cluster.logs[0][...]
      while !rest.isEmpty {
        let batches = Array(rest.prefix(1 + Int(random.below(3))))
        rest = rest.dropFirst(batches.count)
        let shown = naive.records.mapValues { $0.visibleValues(at: cluster.clock) }
        for entry in batches.flatMap(\.entries) { naive.apply(entry) }
        if batches.flatMap(\.entries).allSatisfy(\.isCommit) {
          // A higher stable time changes no visible value.
          let after = naive.records.mapValues { $0.visibleValues(at: cluster.clock) }
          #expect(after.filter { !$0.value.isEmpty } == shown.filter { !$0.value.isEmpty })
        }
        (fixture.store as? MemoryState)?.missesMemory = random.chance(1, in: 3)
        try states.run(batches, tier: random.chance(1, in: 4) ? .all : .memory) {
          (fixture.store as? MemoryState)?.missesMemory = random.chance(1, in: 3)
          return random.chance(1, in: 2)
        }
        (fixture.store as? MemoryState)?.missesMemory = false
        try states.expect(naive, sequence: batches[batches.count - 1].sequence)
      }
    }
    try body(kind.make())
  }

  /// A crash leaves each replica at the state after some entry. Replaying the rest of the log
  /// produces byte-identical rows.
  @Test(arguments: StoreKind.allCases, Effort.sample(3, of: 0..<12 as Range<UInt64>))
  func aReplayLeadsToTheSameRows(_ kind: StoreKind, _ seed: UInt64) throws {
    func body<F: StoreFixture>(_ start: F) throws {
      var random = SeededRandom(seed: seed)
      var cluster = QuorumTestCluster(seed: seed)
      cluster.run(300)
      cluster.settle()
      let log = cluster.logs[0]
      let reference = APStates(store: MemoryState())
      try reference.run(log)
      var fixture = start
      // Small batches let a crash fall between the records of one entry.
      let limits = ReplicaLimits { if seed % 2 == 1 { $0.batchBytes = 1 } }
      var states = APStates(store: fixture.store, limits: limits)
      var next = 0
      var applied = 0
      while next < log.count {
        let end = min(log.count, next + 1 + Int(random.below(12)))
        try states.run(Array(log[next..<end]), tier: .memory)
        next = end
        applied = max(applied, next)
        if random.chance(1, in: 5) { try fixture.store.flush() }
        guard random.chance(1, in: 4) else { continue }
        fixture = try fixture.crashed(&random)
        states = APStates(store: fixture.store, limits: limits)
        let status = try states.open(Self.partition)
        #expect(status.sequence <= UInt64(applied))
        // Replay more than necessary. Entries that are already applied must be skipped.
        next = Int(random.below(status.sequence + 1))
        applied = Int(status.sequence)
      }
      try states.run([])
      let rows = try fixture.store.makeView().all()
      #expect(rows == (try reference.store.makeView().all()))
      #expect(try states.open(Self.partition).tombstones == 0)
      // No tombstone, expired value, hint or row of the expiry index remains.
      let prefix = StateKey(Self.partition).start(of: .hint)
      #expect(rows.allSatisfy { $0.key < prefix })
      #expect(rows.count == cluster.holds[0].records.count + (cluster.isDropped ? 2 : 1))
    }
    try body(kind.make())
  }

  /// Two replicas receive the same updates in different orders, and then exchange their records.
  /// Their rows, sums and scrub digests must be equal.
  @Test(arguments: 0..<20 as Range<UInt64>)
  func replicasConvergeAfterAnExchange(_ seed: UInt64) throws {
    var cluster = QuorumTestCluster(seed: seed)
    cluster.run(300)
    let through = cluster.clock
    cluster.settle()
    cluster.run(60)
    for from in [0, 1, 0] {
      let held = cluster.holds[from]
      cluster.append(.merge(held.all, stableTime: held.stable), 1 - from)
      cluster.append(.commit(max(cluster.holds[0].stable, cluster.holds[1].stable)), 1 - from)
    }
    for at in 0..<2 { cluster.endTurn(at) }
    let answers = try cluster.logs.map { log -> [APQueryResponse] in
      let states = APStates(store: MemoryState())
      try states.run(log)
      let queries: [APQuery] = [
        .digests(ScrubRange(KeyspaceID(1), after: nil)),
        .digests(ScrubRange(KeyspaceID(2), after: nil)),
        .sums(through: through.adding(milliseconds: 1_000_000)),
        .page(RecordRange(KeyspaceID(1), from: Bytes(), to: nil, limit: 1000)),
        .page(RecordRange(KeyspaceID(2), from: Bytes(), to: nil, limit: 1000)),
      ]
      return try queries.map { query in
        try #require(try states.read(Self.partition, query, tier: .all))
      }
    }
    #expect(answers[0] == answers[1])
    guard case .sums(let sums?) = answers[0][2].result else {
      Issue.record("\(answers[0][2])")
      return
    }
    #expect(!sums.isEmpty)
  }

  @Test(arguments: [10, 300_000]) func shortPagesShareAViewUpToTheSizeOfOnePage(size: Int) throws {
    let states = APStates(store: MemoryState())
    let value = Bytes([UInt8](repeating: 7, count: size))
    try states.run(
      (1...9 as ClosedRange<UInt64>).map { number in
        let version = Version(
          time: HybridTime(milliseconds: number), replica: ReplicaID(rawValue: 1))
        let record = KeyedRecord(
          KeyName(KeyspaceID(2), Bytes("\(number)")),
          APRecord(.lastWriteWins, live: [VersionedValue(version, value)]))
        return APEntries(sequence: number, entries: [.update(record, stableTime: .zero, hints: [])])
      })
    let queries: [APQuery] = [5, 1, 8, 3, 2, 7, 4, 6].map {
      .page(RecordRange(KeyspaceID(2), from: Bytes("\($0)"), to: nil, limit: 2))
    }
    let alone = try queries.map { try #require(try states.read(Self.partition, $0, tier: .all)) }
    let shared = try states.read(
      queries.compactMap { ShortPage($0, of: Self.partition, in: nil) }, until: nil)
    let fitting = min(queries.count, 1 + Limits.pageBytes / (2 * size))
    #expect(shared == Array(alone.prefix(fitting)))
  }

  /// An anti-entropy round compares sums and then asks for the recent keys. In between, more keys
  /// change than the replica can track. An empty list would falsely imply that the replicas agree.
  @Test func untrackedKeysAreNotMistakenForEqualOnes() throws {
    let states = APStates(store: MemoryState(), limits: ReplicaLimits { $0.recentKeys = 4 })
    func put(_ numbers: ClosedRange<UInt64>) throws {
      try states.run(
        numbers.map { number in
          let version = Version(
            time: HybridTime(milliseconds: number), replica: ReplicaID(rawValue: 1))
          let record = APRecord(.lastWriteWins, live: [VersionedValue(version, "value")])
          let name = KeyName(KeyspaceID(2), Bytes("key \(number)"))
          return APEntries(
            sequence: number,
            entries: [.update(KeyedRecord(name, record), stableTime: .zero, hints: [])])
        })
    }
    func roundTrip(_ query: APQuery) throws -> APQueryResult? {
      try states.read(Self.partition, query, tier: .memory)?.result
    }
    try put(1...3)
    let answer = try roundTrip(.sums(through: HybridTime(milliseconds: 1000)))
    guard case .sums(let sums?) = answer else {
      Issue.record("\(String(describing: answer))")
      return
    }
    let slots = sums.map(\.slot)
    guard case .outlines(let known) = try roundTrip(.outlines(slots)) else {
      Issue.record("there are no outlines")
      return
    }
    #expect(known.count == 3)
    try put(4...9)
    #expect(try roundTrip(.outlines(slots)) == .sums(nil))
  }

  /// The table of recent keys becomes full in the middle of an entry that waits for lookups. No
  /// record of that entry may be counted twice.
  @Test func aTombstoneIsCountedOnceWhenTheRecentKeysOverflow() throws {
    let store = MemoryState()
    let states = APStates(store: store, limits: ReplicaLimits { $0.recentKeys = 2 })
    _ = try states.open(Self.partition)
    func deletion(_ key: Bytes, _ milliseconds: UInt64) -> KeyedRecord {
      let version = Version(
        time: HybridTime(milliseconds: milliseconds), replica: ReplicaID(rawValue: 1))
      return KeyedRecord(
        KeyName(.default, key), APRecord(.lastWriteWins, live: [VersionedValue(version, nil)]))
    }
    store.missesMemory = true
    let first = [deletion("a", 10), deletion("b", 20), deletion("c", 30)]
    let second = [deletion("n", 15), deletion("x", 50), deletion("y", 60), deletion("z", 40)]
    let entries = first.map { APEntry.update($0, stableTime: .zero, hints: []) }
    try states.run([APEntries(sequence: 1, entries: entries)], tier: .memory)
    try states.run(
      [APEntries(sequence: 2, entries: [.merge(second, stableTime: .zero)])], tier: .memory)
    let nothing = APApplyRequest(partition: Self.partition, batches: [], end: .zero)
    let status = try #require(try states.apply([nothing], tier: .all).results.last)
    #expect(status.sequence == 2 && status.tombstones == 7)
  }

  /// Lookups fetch a limited number of records at a time, and applied records are not looked up
  /// again. The log is released once all entries of the request are applied.
  @Test func entriesWithManyRecordsResumeWhereTheyWereParked() throws {
    let store = MemoryState()
    store.missesMemory = true
    let states = APStates(store: store)
    let machines = StateMachines(store: store)
    let batches = (1...UInt64(StateLimits.applyLookups + 10)).map { number in
      let version = Version(time: HybridTime(number), replica: ReplicaID(rawValue: 1))
      let record = APRecord(
        .siblings, live: [VersionedValue(version, "value", expiry: .zero)],
        seen: SeenVersions(version.replica, after: HybridTime(number - 1), through: version.time))
      let name = KeyName(KeyspaceID(2), Bytes("key \(number)"))
      return APEntries(
        sequence: number,
        entries: [.update(KeyedRecord(name, record), stableTime: .zero, hints: [])])
    }
    var requests = [
      APApplyRequest(partition: Self.partition, batches: batches, end: LogPosition(7))
    ]
    for applied in [0, StateLimits.applyLookups] {
      let outcome = try states.apply(requests, tier: .memory)
      #expect(outcome.results.last?.sequence == UInt64(applied))
      #expect(states.releasePositions().isEmpty)
      requests = try outcome.parked.map { $0.resumed(with: try machines.lookUp($0.keys[...])) }
    }
    let status = try states.apply(requests, tier: .memory).results.last
    #expect(status?.sequence == UInt64(batches.count))
    #expect(states.releasePositions().map(\.1) == [LogPosition(7)])
  }
}

extension APEntry {
  fileprivate var isCommit: Bool { if case .commit = self { true } else { false } }
}

extension QuorumTestCluster {
  fileprivate var isDropped: Bool { !holds[0].dropped.isEmpty }
}
