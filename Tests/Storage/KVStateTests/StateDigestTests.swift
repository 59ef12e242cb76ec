import KVBase
import KVCommand
import Testing

@testable import KVState

@Suite struct StateDigestTests {
  private let group = GroupID(4)
  private var log: StateTestLog

  /// A log with records, client sessions and dropped keyspaces.
  init() {
    log = StateTestLog(group)
    var random = SeededRandom(seed: 1)
    var clients = RandomClients(9, &random)
    for _ in 0..<300 { log.append(.command, encoded(clients.next(&random))) }
    for key: Bytes in ["x", "y"] {
      log.append(.mutate(keyspace: KeyspaceID(99), key: key, .put(value: "v")))
    }
  }

  private func applied(inBatchesOf size: Int = 1000) throws -> StateMachines<MemoryState> {
    let machines = StateMachines(store: MemoryState())
    try machines.createGroup(group, meta: formed(mode: .cp))
    var request = log.request(after: .zero)
    let entries = request.entries
    for start in stride(from: 0, to: entries.count, by: size) {
      request.entries = Array(entries[start...].prefix(size))
      _ = try machines.apply([request])
    }
    return machines
  }

  private func digest<Store>(_ machines: StateMachines<Store>, step: Int = .max) throws -> UInt64 {
    try finish(try #require(try machines.beginDigest(of: group)), step: step)
  }

  private func finish<View>(_ digester: StateDigester<View>, step: Int = .max) throws -> UInt64 {
    while true {
      if let digest = try digester.advance(maxBytes: step).digest { return digest }
    }
  }

  @Test(arguments: [1, 7, 200])
  func theDigestDoesNotDependOnBatchesOrSteps(size: Int) throws {
    #expect(try digest(applied(inBatchesOf: size), step: size) == digest(applied()))
  }

  @Test(arguments: StoreKind.allCases)
  func anInstalledSnapshotHasTheDigestOfItsSource(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      let source = try applied()
      let target = StateMachines(store: fixture.store)
      _ = try target.install(try source.snapshot(group), group, Generation(7))
      #expect(try digest(target, step: 50) == digest(source))
    }
    try body(kind.make())
  }

  @Test func aMissingChangedOrExtraRecordChangesTheDigest() throws {
    let key = StateKey(group, Generation(1))
    let x = key.record(KeyspaceID(99), "x")
    let z = key.record(KeyspaceID(99), "z")
    var digests = [try digest(applied())]
    for (row, value) in [(x, nil), (x, "other"), (z, "extra")] as [(Bytes, Bytes?)] {
      let machines = try applied()
      var batch = MemoryBatch()
      if let value {
        batch.put(key: row, header: Bytes(), value: value)
      } else {
        batch.delete(key: row)
      }
      try machines.store.write(&batch)
      digests.append(try digest(machines))
    }
    #expect(Set(digests).count == 4)
  }

  @Test func aDifferentSessionChangesTheDigest() throws {
    let digests = try [1, 2].map { (random: UInt64) in
      let machines = try applied()
      var longer = log
      let client = ClientID(createdMilliseconds: 1 << 40, random: random)
      longer.append(
        .mutate(keyspace: KeyspaceID(99), key: "x", .put(value: "w")),
        SessionStamp(client: client, sequence: 1, lowestUnacknowledged: 0))
      _ = try machines.apply([longer.request(after: log.lastIndex)])
      return try digest(machines)
    }
    #expect(digests[0] != digests[1])
  }

  @Test func theVersionAndTheLogTimeChangeTheDigest() throws {
    let cases: [(ClusterVersion, UInt64)] = [(.first, 1000), (.second, 1000), (.first, 2000)]
    var digests: Set<UInt64> = []
    for (version, time) in cases {
      let machines = StateMachines(store: MemoryState())
      try machines.createGroup(group)
      var log = StateTestLog(group, time: time)
      log.append(version == .first ? CommandBody.digestState : CommandBody.version(version))
      _ = try machines.apply([log.request(after: .zero)])
      digests.insert(try digest(machines))
    }
    #expect(digests.count == 3)
  }

  @Test func snapshotsAndTheDigestCarryTheElapsedTime() throws {
    let digests = try [5, 6].map { (delta: UInt32) in
      let source = StateMachines(store: MemoryState())
      let target = StateMachines(store: MemoryState())
      try source.createGroup(group)
      var log = StateTestLog(group)
      log.append(.version(.second))
      log.append(.noop)
      log.entries[1].elapsedDelta = delta
      _ = try source.apply([log.request(after: .zero)])
      try target.install(try source.snapshot(group), group, firstGeneration)
      #expect(try digest(target) == digest(source))
      log.append(.noop)
      #expect(
        try target.apply([log.request(after: LogIndex(2))])[0].elapsedMilliseconds == UInt64(delta))
      return try digest(source)
    }
    #expect(digests[0] != digests[1])
  }

  @Test func applyStopsAtTheLastDigestEntryAndTheViewKeepsThatState() throws {
    let machines = try applied()
    let before = try digest(machines)
    var longer = log
    longer.append(.digestState)
    let last = longer.append(.digestState)
    longer.append(.mutate(keyspace: KeyspaceID(99), key: "x", .put(value: "w")))
    let outcome = try machines.applyInMemory([longer.request(after: log.lastIndex)])
    #expect(outcome.results.map(\.index) == [last.index] && outcome.results[0].endsAtDigestEntry)
    let digester = try #require(try machines.beginDigest(of: group))
    let rest = try machines.applyInMemory(outcome.parked.map(\.request))
    #expect(rest.results.map(\.endsAtDigestEntry) == [false] && rest.parked.isEmpty)
    #expect(try finish(digester) == before)
    #expect(try digest(machines) != before)
  }

  /// Nodes of different builds compare this number.
  @Test func theDigestOfAKnownStateIsStable() throws {
    let machines = StateMachines(store: MemoryState())
    try machines.createGroup(group)
    var log = StateTestLog(group)
    log.append(
      .mutate(keyspace: .default, key: "k", .put(value: "v")),
      SessionStamp(
        client: ClientID(createdMilliseconds: 5, random: 3), sequence: 1, lowestUnacknowledged: 0))
    _ = try machines.apply([log.request(after: .zero)])
    #expect(try digest(machines) == 0x2900_4B65_78E3_D26A)
  }
}
