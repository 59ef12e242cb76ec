import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVQuorumAndSagaTests

/// The replies, waits and failures of transactions between two leaders.
@Suite struct TwoPhaseTests {
  private let pair: TwoPhaseCluster
  private var cluster: TestCluster { pair.cluster }

  init() throws { pair = try TwoPhaseCluster() }

  private func expect(stored expected: String, _ place: SourceLocation = #_sourceLocation) throws {
    let found = try pair.stored()
    #expect(found == expected, sourceLocation: place)
  }

  private func text(_ reply: () -> Reply?) -> String { TwoPhaseCluster.describe(reply()) }

  /// The changes of the first run, which follow the two initial puts.
  private func changes() throws -> [Change] {
    try cluster.run(milliseconds: 100)
    return try #require(try cluster.poll([pair.a, pair.b])).flatMap { $0.changes.dropFirst() }
  }

  @Test func theReplyHasTheVersionsAndIndexesThatWatchesReport() throws {
    func entries() throws -> Int {
      try (1...2).reduce(0) { try $0 + cluster.nodes[0].commands(of: GroupID($1)).count }
    }
    let before = try entries()
    var transaction = pair.addition
    transaction.then.append(.get(pair.b))
    let reply = try pair.begin(transaction, sequence: 50, holding: .response)
    #expect(try changes().isEmpty)
    try pair.release()
    let result = try #require(reply()?.transactionResult)
    let changes = try changes()
    try #require(changes.map(\.key) == [pair.a, pair.b])
    var expected = changes.map { OperationResult.mutated(.added(value: 2, version: $0.version)) }
    expected.append(.record(Record(version: changes[1].version, value: "2")))
    #expect(result.version == .zero && result.results == expected)
    #expect(result.indexes.map(\.position) == changes.map(\.index))
    #expect(try entries() == before + 5)
    #expect(try pair.begin(transaction, sequence: 50)()?.transactionResult == result)
    #expect(try pair.begin(sequence: 50)()?.commandResult == .sequenceReused)
    try expect(stored: "2 2")
  }

  @Test func anIdempotencyKeyAppliesOnce() throws {
    var keyed = pair.addition
    keyed.idempotencyKey = IdempotencyKey(user: "", key: "i", fingerprint: 1, milliseconds: 9_000)
    let first = try pair.begin(keyed, holding: .finish)
    #expect(try text(pair.begin(keyed, holding: .finish)) == "retry")
    try pair.release()
    let result = try #require(first()?.transactionResult)
    let again = try pair.begin(keyed)()?.transactionResult
    #expect(again?.results == result.results && again?.indexes == result.indexes)
    try expect(stored: "2 2")
  }

  @Test(arguments: [TwoPhaseCluster.Kind.prepare, .response, .finish], [false, true])
  func aRetryAppliesOnce(afterLosing kind: TwoPhaseCluster.Kind, andLeader: Bool) throws {
    try pair.begin(sequence: 50, holding: kind)
    if andLeader { try pair.replaceCoordinator() }
    pair.held = []
    try pair.release()
    #expect(try pair.begin(sequence: 50)()?.transactionResult?.succeeded == true)
    try expect(stored: "2 2")
  }

  @Test func aCommitSurvivesAPowerLossOfAllNodes() throws {
    try pair.begin(holding: .finish)
    for at in 0..<3 { try cluster.setDown(at) }
    for at in 0..<3 { try cluster.restart(at, losingPower: true) }
    pair.holds = []
    try cluster.run(milliseconds: 3_000)
    try expect(stored: "2 2")
  }

  @Test(arguments: [false, true]) func waitersKeepTheirOrder(takingLocks: Bool) throws {
    try pair.begin(holding: .response)
    for digit: Bytes in ["3", "4", "5"] {
      let keys = takingLocks ? [pair.b, pair.a] : [pair.a]
      let appends = Transaction(then: keys.map { .mutate($0, .append(suffix: digit), .standard) })
      try pair.begin(appends, holding: .response)
    }
    try pair.release()
    try expect(stored: takingLocks ? "2345 2345" : "2345 2")
  }

  @Test func aPrepareWaitsAheadOfYoungerTransactions() throws {
    func appending(_ digit: Bytes) -> Transaction {
      Transaction(then: [.get(pair.a), .mutate(pair.b, .append(suffix: digit), .standard)])
    }
    try pair.begin(holding: .finish)
    try pair.begin(appending("3"), holding: .finish, .prepare)
    try cluster.run(milliseconds: 100)
    pair.held = []
    try pair.begin(appending("4"), holding: .finish)
    // The lost prepare is repeated, and arrives second.
    try cluster.run(milliseconds: 300)
    try pair.release()
    try expect(stored: "2 234")
  }

  @Test(arguments: [false, true]) func aCancelledWaiterNeverRuns(isCall: Bool) throws {
    try pair.begin(holding: .finish)
    let node = cluster.nodes[pair.participant]
    let call = cluster.redisCall(["incrby \(pair.b.text ?? "") 10"], in: 2)
    var writer = ByteWriter()
    (isCall ? call : cluster.get(pair.b)).encode(into: &writer)
    try cluster.send(pair.participant, [(ConnectionID(2), 10_000, writer.take())])
    try cluster.run(milliseconds: 100)
    let cancellation = Frame(type: .cancel, stream: 10_000, payload: "")
    try node.feed(.frame(ConnectionID(2), cancellation), cluster.now)
    try pair.release()
    let replies = cluster.replies([10_000], at: pair.participant)
    #expect(replies.map(\.refusal?.code) == [.cancelled] && node.heldReadBytes == 0)
    try expect(stored: "2 2")
  }

  @Test(arguments: [false, true]) func aRunEndsBeforeItsDeadline(isRead: Bool) throws {
    var request =
      isRead
      ? cluster.read(.get(pair.a), .get(pair.b)) : cluster.mutation(.transaction(pair.addition))
    request.deadline = .milliseconds(200)
    pair.alsoHolds = { _ in true }
    let reply = try pair.send(request, to: pair.coordinator)
    try cluster.run(milliseconds: 190)
    #expect(text(reply) == "retry")
    try expect(stored: "1 1")
  }

  @Test func aRunThatWaitedForABackupKeepsItsDeadline() throws {
    func backup(_ action: BackupRequest.Action) throws {
      try pair.send(Request(.backup(BackupRequest(attempt: 1, action))), to: pair.coordinator)
    }
    var request = cluster.mutation(.transaction(pair.addition))
    request.deadline = .milliseconds(200)
    pair.holds = [.prepare]
    try backup(.hold(GroupID(1)))
    let reply = try pair.send(request, to: pair.coordinator)
    // This write makes the transaction's index differ from the end of the log.
    let neighbor = Bytes("{\(pair.a.text ?? "")}2")
    let put = try pair.send(cluster.put(neighbor, "v"), to: pair.coordinator)
    try backup(.release(GroupID(1)))
    try cluster.run(milliseconds: 190)
    #expect(put()?.commandResult != nil)
    #expect(text(reply) == "retry")
  }

  @Test func theAgeFollowsTheEncodedStep() throws {
    let run = RunID(coordinator: PartitionID(0), number: LogIndex(2))
    var message = TwoPhaseMessage(run, in: .default, .prepare(pair.addition, isReadOnly: false))
    let plain = message.encoded.hexadecimal
    message.ageMilliseconds = 300
    #expect(message.encoded.hexadecimal == plain + "012c")
    #expect(try TwoPhaseMessage(decoding: message.encoded) == message)
    message.isParallel = true
    for (age, suffix) in [(UInt16(300), "012c01"), (0, "01")] {
      message.ageMilliseconds = age
      #expect(message.encoded.hexadecimal == plain + suffix)
      #expect(try TwoPhaseMessage(decoding: message.encoded) == message)
    }
  }

  @Test func aWaitingReadOmitsARecordThatExpiredWhilePrepared() throws {
    let put = TransactionOperation.mutate(pair.b, .put(value: "7"), .timeToLive(milliseconds: 50))
    try pair.begin(Transaction(then: [.get(pair.a), put]), holding: .finish)
    try cluster.run(milliseconds: 200)
    let reply = try pair.send(cluster.get(pair.b))
    try pair.release()
    #expect(text(reply) == "absent")
  }

  /// The lock keeps the record beyond its deadline.
  @Test func aFormerLeaderReturnsNoOverdueRecord() throws {
    try pair.send(cluster.write(.setLifetime(pair.b, .timeToLive(milliseconds: 50))))
    try pair.begin(Transaction(then: [pair.addition.then[0], .get(pair.b)]), holding: .response)
    try cluster.run(milliseconds: 200)
    let node = cluster.nodes[pair.participant]
    node.holdsScans = true
    var scan = pair.scan
    scan.deadline = .seconds(10)
    let reply = try pair.send(scan)
    for at in 0..<3 where at != pair.participant { cluster.isDown[at] = true }
    try cluster.run(milliseconds: 3_000)
    try node.releaseScans(cluster.now)
    #expect(text(reply) == "retry")
  }

  @Test func readersShareALockButDoNotOvertakeAWriter() throws {
    // The write that never runs makes these readers take locks.
    func reader(_ number: Int) throws -> () -> Reply? {
      let unused = TransactionOperation.mutate(
        cluster.keys(of: 0, 3, "o")[number], .delete(), .standard)
      return try pair.begin(
        Transaction(then: [.get(pair.a), .get(pair.b)], otherwise: [unused]), holding: .response)
    }
    var replies = try (0..<2).map(reader)
    #expect(try pair.held.count == 2 && text(pair.send(cluster.get(pair.b))) == "1")
    try pair.begin(holding: .response)
    replies.append(try reader(2))
    try pair.release()
    #expect(replies.map(text) == ["1 1", "1 1", "2 2"])
  }

  @Test func onlyLinearizableRequestsForALockedKeyWait() throws {
    try pair.begin(holding: .finish)
    let other = cluster.keys(of: 1, 1)[0]
    let requests = [
      pair.scan, cluster.put(pair.b, "7"), cluster.get(pair.b, .stale),
      cluster.get(pair.b, .session), cluster.put(other, "8"), cluster.get(other),
    ]
    let replies = try requests.map { try pair.send($0) }
    #expect(replies.map(text) == ["waiting", "waiting", "1", "1", "", "8"])
    var brief = cluster.put(pair.b, "9")
    brief.deadline = .milliseconds(200)
    let early = try cluster.roundTrip(pair.participant, brief, timeout: 190)
    #expect(TwoPhaseCluster.describe(early) == "retry")
    try cluster.run(milliseconds: 2_100)
    #expect(replies.prefix(2).map(text) == ["retry", "retry"])
    #expect(cluster.nodes[pair.participant].heldReadBytes == 0)
    try pair.release()
    try expect(stored: "2 2")
  }

  @Test(arguments: [(CPLimits.lockWaiters, 1), (CPLimits.lockWaiterBytes >> 20, 1 << 20)])
  func theWaitersAreBounded(count: Int, size: Int) throws {
    try pair.begin(holding: .finish)
    let value = Bytes([UInt8](repeating: 1, count: size))
    var writer = ByteWriter()
    cluster.put(pair.b, value).encode(into: &writer)
    let put = writer.take()
    let streams = (0..<count).map { UInt32(10_000 + $0) }
    try cluster.send(pair.participant, streams.map { (ConnectionID(UInt64(2 + $0 % 8)), $0, put) })
    #expect(cluster.replies(streams, at: pair.participant).isEmpty)
    let refusal = try pair.send(cluster.put(pair.b, "7"))()?.refusal
    #expect(refusal?.message == Refusals.busy(in: GroupID(2)).message)
  }

  @Test func theSizeOfACoordinatorsRunsIsBounded() throws {
    let value = Bytes([UInt8](repeating: 1, count: 1 << 20))
    let large = Transaction(then: [.get(pair.a), .mutate(pair.b, .put(value: value), .standard)])
    let refusals = try (0..<CPLimits.runBytes >> 20).compactMap { _ in
      // The pause lets the followers apply their backlog.
      try cluster.run(milliseconds: 100)
      return try pair.begin(large, holding: .prepare)()?.refusal?.message
    }
    #expect(refusals.map { $0.contains("across partitions") } == [true], "\(refusals)")
  }

  private func backup(_ action: BackupRequest.Action) throws -> () -> Reply? {
    try pair.send(Request(.backup(BackupRequest(attempt: 1, action))), to: pair.coordinator)
  }

  @Test(arguments: [false, true]) func aBackupDelaysCommitsBriefly(isAbandoned: Bool) throws {
    _ = try backup(.release(GroupID(1)))
    try pair.begin()
    try cluster.run(milliseconds: 1_000)
    try expect(stored: "1* 1*")
    if !isAbandoned { _ = try backup(.hold(GroupID(1))) }
    _ = try backup(.release(GroupID(1)))
    try cluster.run(milliseconds: isAbandoned ? CPLimits.commitPause.milliseconds - 900 : 20)
    try expect(stored: "2 2")
  }

  @Test func aSlowBackupDelaysCommitsUntilItsClientDisconnects() throws {
    var request = Request(.backup(BackupRequest(attempt: 1, .release(GroupID(1)))))
    request.deadline = .seconds(10)
    let client = try TestConnection(cluster, at: pair.coordinator)
    _ = try client.send(request)
    try pair.begin()
    try cluster.run(milliseconds: CPLimits.commitPause.milliseconds + 500)
    try expect(stored: "1* 1*")
    try cluster.nodes[pair.coordinator].feed(.closed(client.id, isRefused: false), cluster.now)
    try cluster.run(milliseconds: 50)
    try expect(stored: "2 2")
  }

  @Test func aReleaseAfterTheEndOfItsHoldDelaysNoCommit() throws {
    _ = try backup(.hold(GroupID(1)))
    try cluster.run(milliseconds: 1_100)
    _ = try backup(.release(GroupID(1)))
    try pair.begin()
    try cluster.run(milliseconds: 50)
    try expect(stored: "2 2")
  }

  @Test func theWaitingStepsOfBackupsAreBounded() throws {
    try pair.begin(holding: .finish)
    let replies = try (0...CPLimits.waitingBackupSteps).map { _ in try backup(.hold(GroupID(1))) }
    #expect(replies.suffix(2).map(text) == ["waiting", "retry"])
    try cluster.run(milliseconds: 2_100)
    #expect(Set(replies.map(text)) == ["retry"])
  }

  @Test func aFullDiskRefusesOnlyPartsThatAddData() throws {
    try cluster.fill([0, 1, 2], to: .full)
    for (written, read) in [(pair.a, pair.b), (pair.b, pair.a)] {
      let put = Transaction(then: [.get(read), .mutate(written, .put(value: "7"), .standard)])
      let reply = try cluster.askLeader(cluster.mutation(.transaction(put)))
      #expect(reply?.diskFullReason != nil, "\(reply as Any)")
    }
    _ = try cluster.askLeader(cluster.write(.deleteRange(KeyRange(prefix: "k"))))
    try cluster.run(milliseconds: 100)
    try expect(stored: "absent absent")
  }

  @Test(arguments: [TwoPhaseCluster.Kind.prepare, .response, .finish])
  func aRunEndsIfItsKeyspaceIsDropped(before kind: TwoPhaseCluster.Kind) throws {
    let creation = cluster.mutation(.meta(.createKeyspace(name: "brief", mode: .cp)))
    _ = try cluster.askLeader(creation, of: .meta)
    try cluster.run(milliseconds: 200)
    let transaction = Transaction(keyspace: KeyspaceID(2), then: pair.addition.then)
    let reply = try pair.begin(transaction, holding: kind)
    _ = try cluster.askLeader(cluster.mutation(.meta(.dropKeyspace(name: "brief"))), of: .meta)
    try cluster.run(milliseconds: 1_500)
    try pair.release()
    let result = try #require(reply()?.commandResult)
    #expect((result == .keyspaceDropped) == (kind == .prepare))
    try expect(stored: "1 1")
  }
}
