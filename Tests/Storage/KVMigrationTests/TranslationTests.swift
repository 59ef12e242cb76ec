import Foundation
import KVBase
import KVCommand
import KVFiles
import KVLog
import KVState
import Testing

@testable import KVMigration

/// Histories that the recorded directories do not contain.
@Suite struct TranslationTests {
  private static func entry(_ index: UInt64, term: UInt64 = 1, _ payload: Bytes = "") -> LogEntry {
    LogEntry(
      index: LogIndex(index), term: Term(term), kind: payload.isEmpty ? .noop : .command,
      logTimeMilliseconds: 1000, payload: payload)
  }

  private static func encoded(_ body: CommandBody, _ session: SessionStamp = .none) -> Bytes {
    var writer = ByteWriter()
    Command(session: session, body: body).encode(into: &writer)
    return writer.take()
  }

  /// Applies entries to a new replica that has room for two client sessions.
  private static func apply(_ entries: [LogEntry], to group: GroupID) throws -> ApplyResult {
    let machines = StateMachines(
      store: MemoryState(), limits: ReplicaLimits { $0.sessionsPerGroup = 2 })
    _ = try machines.create(
      group, generation: Generation(1), configuration: GroupConfiguration(voters: []),
      meta: group == .meta ? .empty : nil)
    return try machines.apply([
      ApplyRequest(group: group, generation: Generation(1), entries: entries)
    ])[0]
  }

  /// One increment per element, by the client that was created at that time.
  private static func increments(_ uses: [(created: UInt64, sequence: UInt64)]) -> [LogEntry] {
    uses.enumerated().map { at, use in
      let stamp = SessionStamp(
        client: ClientID(createdMilliseconds: use.created, random: 1), sequence: use.sequence,
        lowestUnacknowledged: 1)
      return entry(
        UInt64(at + 1), encoded(.mutate(keyspace: .default, key: "k", .add(delta: 1)), stamp))
    }
  }

  @Test func importedEntriesEvictTheOldestClientInsteadOfTheLeastRecentlyUsed() throws {
    let entries = Self.increments([(900, 1), (901, 1), (900, 2), (902, 1), (900, 3)])
    let current = try Self.apply(entries, to: GroupID(1))
    let imported = try Self.apply(entries.map { ImportedEntry.wrapping($0) }, to: GroupID(1))
    #expect(current.results[4] == .added(value: 5, version: LogIndex(5)))
    #expect(imported.results[4].conclusion == .sessionRefused)
    #expect(imported.digest == current.digest)
  }

  @Test func importedEntriesAdmitClientsWhoseClocksAreAhead() throws {
    let entries = Self.increments([(5000, 1), (5001, 1)])
    #expect(try Self.apply(entries, to: GroupID(1)).results[1].conclusion == .sessionRefused)
    let imported = try Self.apply(entries.map { ImportedEntry.wrapping($0) }, to: GroupID(1))
    #expect(imported.results[1] == .added(value: 2, version: LogIndex(2)))
  }

  @Test func aRetryAfterTheMigrationGetsTheFirstResult() throws {
    let entries = Self.increments([(900, 1), (900, 1)])
    let applied = try Self.apply([ImportedEntry.wrapping(entries[0]), entries[1]], to: GroupID(1))
    #expect(applied.results[1] == .added(value: 1, version: LogIndex(1)))
  }

  @Test func aClientCannotSubmitAnImportedEntry() {
    let payload = ImportedEntry.wrapping(Self.increments([(900, 1)])[0]).payload
    #expect(throws: WireError.self) { try Command(decoding: payload) }
  }

  /// The digest of nodes 1 and 2 with 8 partitions and `--replication 5 --zones 1=east`.
  private static var digest: UInt64 {
    XXH3.hash(
      Bytes(
        [1, 0, 0, 0, 8, 0, 0, 0, 5, 1, 0, 0, 0, 1, 0, 4] + Array("east".utf8) + [0, 0, 0, 2, 0, 0]))
  }

  private static func cluster(zones: [String]) -> LegacyCluster? {
    let members = zones.enumerated().map {
      MemberRecord(node: NodeID(UInt32($0 + 1)), directoryID: 0, address: "a:1", zone: $1)
    }
    return LegacyCluster(members, creationDigest: digest)
  }

  @Test func settingsThatTheCurrentFlagsRejectAreFound() throws {
    let cluster = try #require(Self.cluster(zones: ["east", "any"]))
    let first = try cluster.imported(Self.entry(1), of: .meta)
    let map = try #require(try Self.apply([first], to: .meta).meta).value
    #expect(map.members.map(\.zone) == ["east", ""] && map.members.map(\.address) == ["", ""])
    #expect(map.partitions == 8 && map.replication == 5)
    #expect(Self.cluster(zones: ["west", "any"]) == nil)
  }

  @Test func aKeyspaceThatWasCreatedBeforeTheClusterIDIsKept() throws {
    let cluster = try #require(Self.cluster(zones: ["east", "any"]))
    func naming(_ id: UInt8) -> Bytes { Bytes([1, 35] + repeatElement(0, count: 39) + [id]) }
    let old = [
      Self.entry(1), Self.entry(2, Self.encoded(.meta(.createKeyspace(name: "early", mode: .cp)))),
      Self.entry(3, naming(7)), Self.entry(4, naming(8)),
    ]
    let applied = try Self.apply(try old.map { try cluster.imported($0, of: .meta) }, to: .meta)
    #expect(applied.meta?.value.keyspaces.map(\.name) == ["default", "early"])
    #expect(applied.meta?.value.clusterID == 7 && applied.meta?.value.epoch == Epoch(3))
  }

  // MARK: Logs

  /// A reset of the meta group to generation 1 and voters 1 to 3.
  private static func reset(index: UInt64, term: UInt64) -> [UInt8] {
    var writer = ByteWriter()
    writer.append(raw: [3, 0, 0, 0, 0, 0, 0, 0, 1] as [UInt8])
    writer.append(index)
    writer.append(term)
    writer.append(raw: [1, 0, 0, 0, 3] as [UInt8])
    for member in OldCluster.members { writer.append(ReplicaID(node: member.node).rawValue) }
    writer.append(UInt64(0))
    return writer.bytes
  }

  private static func record(_ record: LogRecord) -> [UInt8] {
    var writer = ByteWriter()
    LogRecordCodec.encode(record, salt: 0, into: &writer)
    return writer.bytes
  }

  private static func noops(_ indexes: ClosedRange<UInt64>, term: UInt64) -> [UInt8] {
    record(.entries(.meta, indexes.map { entry($0, term: term) }))
  }

  /// Replaces the log of node 3, whose state is empty, with one batch per record.
  private static func cluster(with records: [[UInt8]], tornBytes: Int = 0) throws -> OldCluster {
    let cluster = try OldCluster("killed")
    let header = Bytes(Array(try Data(contentsOf: cluster.firstSegment(3)).prefix(64)))
    var writer = ByteWriter()
    writer.append(raw: header)
    for record in [[]] + records {
      let start = writer.count
      BatchHeader.begin(into: &writer)
      writer.append(raw: record)
      BatchHeader.finish(
        from: start, kind: record.isEmpty ? .checkpoint : .records, records: record.isEmpty ? 0 : 1,
        synced: start, sequence: 1, salt: header.load(UInt64.self, at: 32), in: &writer)
    }
    try Data(writer.bytes.dropLast(tornBytes)).write(to: cluster.firstSegment(3))
    return cluster
  }

  @Test func replacedAndTornEntriesAreLeftOut() throws {
    let voted = HardState(term: Term(4), vote: ReplicaID(node: NodeID(2)))
    let cluster = try Self.cluster(
      with: [
        Self.reset(index: 0, term: 0), Self.noops(1...4, term: 1), Self.noops(5...6, term: 1),
        Self.record(.hardState(.meta, voted)), Self.noops(3...3, term: 2),
        Self.noops(4...9, term: 2),
      ], tornBytes: 16)
    try cluster.migrate(3)
    let log = try cluster.log(3)
    #expect(log.recovered.map(\.log.hardState) == [voted])
    let entries = try log.read(.meta, from: LogIndex(1), through: LogIndex(9), maxBytes: 1 << 20)
    #expect(entries.map(\.term.rawValue) == [1, 1, 2])
  }

  @Test func aSnapshotDiscardsEarlierEntriesAndKeepsTheVote() throws {
    let voted = HardState(term: Term(4), vote: ReplicaID(node: NodeID(2)))
    let cluster = try Self.cluster(with: [
      Self.reset(index: 0, term: 0), Self.record(.hardState(.meta, voted)),
      Self.noops(1...9, term: 1), Self.reset(index: 5, term: 3), Self.noops(6...7, term: 4),
    ])
    let identity = LogIdentity(
      node: NodeID(3), creationDigest: try cluster.identity(3).creationDigest)
    var entries: [LogEntry] = []
    do {
      let log = try LegacyLog(try PosixDirectory(cluster.path(3) + "/log"), identity: identity)
      try log.forEachRun { entries += $1 }
      #expect(log.replicas.map(\.log.hardState) == [voted])
    }
    #expect(entries == [Self.entry(6, term: 4), Self.entry(7, term: 4)])
    // The state store lacks the snapshot.
    let error = #expect(throws: StorageError.self) { try cluster.migrate(3) }
    #expect(error?.description.contains("\(DirectoryAdvice.mixed)") == true)
  }

  @Test func aNodeThatNeverVotedMustAskForAdmission() throws {
    let cluster = try Self.cluster(with: [Self.reset(index: 0, term: 0)])
    try cluster.migrate(3)
    #expect(try cluster.log(3).recovered.isEmpty)
  }
}
