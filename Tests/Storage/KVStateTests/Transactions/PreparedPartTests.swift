import KVBase
import KVCommand
import KVState
import Testing

/// The apply rules of transactions across partitions, in partition 0.
@Suite struct PreparedPartTests {
  private let replica: TransactionReplica
  private let own = PartitionID(0)
  private let large = Bytes([UInt8](repeating: 7, count: Limits.valueBytes))
  private let stamp = SessionStamp(
    client: ClientID(createdMilliseconds: 900, random: 1), sequence: 1, lowestUnacknowledged: 1)

  init() throws { replica = try TransactionReplica(version: .fourth) }

  private func step(_ step: TwoPhaseMessage.Step, of number: Int = 1, from partition: UInt16 = 9)
    -> CommandBody
  {
    let run = RunID(coordinator: PartitionID(partition), number: LogIndex(UInt64(number)))
    return .twoPhase(TwoPhaseMessage(run, in: .default, step))
  }

  private func prepare(_ operations: TransactionOperation..., of number: Int = 1) -> CommandBody {
    step(.prepare(Transaction(then: operations), isReadOnly: false), of: number)
  }

  private func begin(_ operation: TransactionOperation, with other: Int = 1) -> CommandBody {
    let transaction = Transaction(then: [operation, .put("remote")])
    return .begin(
      TransactionPlan(transaction, partitions: 8) {
        $0.from == "remote" ? PartitionID(UInt16(other)) : own
      })
  }

  /// The commit of the part that the last entry has prepared.
  private func commit(succeeded: Bool = true) -> RunCommit {
    RunCommit(succeeded: succeeded, writers: [PartitionMark(own, at: replica.version)])
  }

  private func table() throws -> TwoPhaseTable {
    try #require(replica.machines.transactions(of: replica.log.group))
  }

  @Test(arguments: [false, true], [false, true])
  func aPartSurvivesRestartsAndSnapshots(isLarge: Bool, succeeded: Bool) throws {
    let value = isLarge ? large : "v"
    let last = Bytes([UInt8](repeating: 255, count: Limits.keyBytes))
    let part = Transaction(then: [.put("k", value)], otherwise: [.put(last, "")])
    try replica.apply(step(.prepare(part, isReadOnly: false)))
    let finish = step(.finish(commit(succeeded: succeeded)))
    #expect(try replica.rows().count == (isLarge ? 2 : 1))
    let backup = try #require(try replica.machines.beginBackup(of: replica.log.group))
    #expect(try backup.page(from: nil).0.rows.isEmpty)
    let follower = try TransactionReplica(version: .fourth)
    try follower.installSnapshot(of: replica)
    follower.log = replica.log
    follower.store.missesMemory = true
    try replica.restart()
    let key = succeeded ? "k" : last
    for copy in [replica, follower] {
      #expect(try copy.read(.get(keyspace: .default, key: key)).meetsLock)
      #expect(try copy.run([.put(key)]) == .busy)
      try copy.apply(finish)
      #expect(try copy.rows().map(\.key) == [key])
      #expect(try copy.get(key) == Record(version: copy.version, value: succeeded ? value : ""))
    }
    #expect(try replica.digest() == follower.digest())
  }

  @Test func aLockRefusesConflictingEntriesAndNoSessionRecordsThat() throws {
    try replica.apply(prepare(.get("r"), .deleteRange(KeyRange(prefix: "w"))))
    let put = CommandBody.mutate(keyspace: .default, key: "r", .put(value: "1"))
    let before = try replica.rows().map(\.key)
    let conflicts = [
      put, .transaction(Transaction(then: [.put("x")], otherwise: [.get("w1")])),
      begin(.put("w2")), prepare(.all(), of: 2), prepare(.put("x")),
    ]
    for body in conflicts { #expect(try replica.apply(body, stamp) == .busy) }
    #expect(try replica.rows().map(\.key) == before)
    #expect(try replica.results([.get("r"), .put("x")]).count == 2)
    try replica.apply(step(.finish(nil)))
    #expect(try replica.apply(put, stamp) == .written(version: replica.version))
  }

  @Test func aLockedKeyAndItsLeaseOutliveTheirDeadlines() throws {
    let lease = try replica.grant(5)
    let brief = Lifetime.timeToLive(milliseconds: 5)
    try replica.run([
      .put("a", "1", brief), .put("b", "1", brief), .put("c", "1", .lease(lease)),
      .put("d", "1", .lease(lease)),
    ])
    try replica.apply(prepare(.get("a"), .get("c")))
    #expect(try replica.run([.revokeLease(lease)]) == .busy)
    try replica.apply(.expireDue, after: 10)
    #expect(replica.changes.map(\.key) == ["b"])
    let expiries = [
      CommandBody.expire(.default, keys: ["a"]), .expire(.default, keys: ["d"]),
      .mutate(keyspace: .default, key: "d", .add(delta: 1)), prepare(.get("a"), of: 2),
    ]
    for body in expiries { #expect(try replica.apply(body) == .busy) }
    try replica.apply(step(.finish(nil)))
    try replica.apply(.expireDue)
    #expect(try replica.rows().isEmpty)
  }

  @Test(arguments: [false, true]) func theFirstDecisionIsFinal(commits: Bool) throws {
    try replica.apply(begin(.put("k")), stamp)
    for decision in commits ? [commit(), nil] : [nil, commit()] {
      try replica.apply(step(.decide(.busy, decision), of: 2, from: 0))
      // This includes the session that the run's first entry has created without a result.
      let before = try replica.machines.stateSnapshot(of: replica.log.group)
      try replica.restart()
      #expect(try replica.machines.stateSnapshot(of: replica.log.group) == before)
    }
    #expect(try (replica.get("k") != nil) == commits)
    #expect(try table().runs.count == (commits ? 1 : 0))
    try replica.apply(step(.end(.done), of: 2, from: 0))
    #expect(try replica.apply(begin(.put("k")), stamp) == (commits ? .done : .busy))
  }

  @Test(arguments: [false, true]) func aFenceOrADropLetsOnlyPreparedPartsFinish(drops: Bool) throws
  {
    try replica.apply(prepare(.put("k")))
    let finish = step(.finish(commit()))
    let fence = KeyspaceFence(.default, successor: KeyspaceID(5), refusesReads: true)
    try replica.apply(
      drops ? .dropKeyspaceRecords(.default) : .restore(RestoreEntry(Epoch(3), .fence(fence))))
    let refusal: CommandResult = drops ? .keyspaceDropped : .restoreRefused(.fenced)
    #expect(try replica.apply(begin(.put("x"))) == refusal)
    try replica.apply(prepare(.put("y"), of: 2))
    try replica.apply(finish)
    #expect(try replica.rows().map(\.key) == (drops ? [] : ["k"]))
  }

  /// A restore scans a keyspace to see that it is empty, and the part may already be committed.
  @Test func aRestoreNoticesAPreparedPart() throws {
    try replica.apply(prepare(.put("k")))
    let scan = ScanCommand(
      keyspace: .default, from: "", to: nil, descending: false, keysOnly: true, limit: 1)
    #expect(try replica.read(.scan(scan)).meetsLock)
    #expect(try replica.apply(.restore(.init(Epoch(3), .lock))) == .restoreRefused(.notEmpty))
  }

  @Test(arguments: [false, true]) func partsAreBounded(bySize: Bool) throws {
    let limit = bySize ? TwoPhaseLimits.partBytes / large.count : TwoPhaseLimits.parts
    for number in 0...limit {
      try replica.apply(prepare(bySize ? .put(Bytes("k\(number)"), large) : .get("k"), of: number))
    }
    #expect(try table().parts.count == limit)
    try replica.apply(step(.finish(nil)))
    #expect(try replica.apply(prepare(.put("x"))) == .done)
  }

  /// Each run is decided, so that the limit of the parts does not apply.
  @Test(arguments: [(1, TwoPhaseLimits.runsPerParticipant), (7, TwoPhaseLimits.runs)])
  func runsAreBounded(participants: Int, limit: Int) throws {
    for number in 0...limit {
      try replica.apply(begin(.get("k"), with: 1 + number % participants))
      try replica.apply(step(.decide(.done, commit()), of: Int(replica.version.rawValue), from: 0))
    }
    #expect(try table().runs.count == limit)
  }

  @Test func aPartTakesTheLowestFreeRow() throws {
    for number in 1...3 { try replica.apply(prepare(.get("k"), of: number)) }
    try replica.apply(step(.finish(nil), of: 2))
    for number in 4...5 { try replica.apply(prepare(.get("k"), of: number)) }
    #expect(try table().parts.map(\.run.number.rawValue) == [1, 4, 3, 5])
    #expect(try replica.rows().map { $0.key[2] } == [0, 1, 2, 3])
  }

  @Test func readsLeaveRoomForWrites() throws {
    let read = TransactionPlan(Transaction(then: [.get("k"), .get("remote")]), partitions: 8) {
      $0.from == "remote" ? PartitionID(1) : own
    }
    for _ in 0..<TwoPhaseLimits.runsPerParticipant { try replica.apply(.begin(read)) }
    let reads = try table().runs.count
    try replica.apply(begin(.put("other")))
    #expect(try table().runs.count == reads + 1)
  }

  @Test func theRowsHaveTheirGoldenBytes() throws {
    try replica.apply(begin(.put("k")), stamp)
    let run = "0000 0000000000000002"
    let session = "0000000000000384 0000000000000001 0000000000000001 0000000000000001"
    var fingerprint = ByteWriter()
    fingerprint.append(Command.fingerprint(ofEncoded: replica.log.entries[1].payload))
    let expected = [
      "01 0000 00",
      "\(run) 00000001 00000002 0000 0001 \(session) \(fingerprint.take().hexadecimal) 00 00 22",
      "02 0000 00",
      "\(run) 0000000000000002 00000001 00000000 00000001 00016b 01 00026b00"
        + "00000001 00016b 03 00000012 01 0000000000000002 0000000000000000 31 00000000",
    ]
    let found = try replica.rows().flatMap { [$0.key, try RecordFormat.decode($0.value).value] }
    #expect(found.map(\.hexadecimal) == expected.map { $0.filter { $0 != " " } })
  }
}
