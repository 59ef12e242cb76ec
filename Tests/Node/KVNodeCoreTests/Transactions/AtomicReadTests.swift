import KVBase
import KVCommand
import KVSaga
import KVState
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// One fixed schedule for each rule of Sources/Node/KVCPEngine/AtomicReads/README.md. The
/// coordinator reads `a` on its own node, so only the messages about `b` can be held back.
@Suite struct AtomicReadTests {
  private enum Round { case first, second }

  private let pair: TwoPhaseCluster
  private var cluster: TestCluster { pair.cluster }

  init() throws { pair = try TwoPhaseCluster() }
  private init(_ pair: TwoPhaseCluster) { self.pair = pair }

  private func text(_ reply: () -> Reply?) -> String { TwoPhaseCluster.describe(reply()) }

  private func hold(_ round: Round?) {
    pair.alsoHolds = { post in
      guard post.kind == .atomicRead else { return false }
      return switch try AtomicReadMessage(decoding: post.entry).step {
      case .read: round == .first
      case .check: round == .second
      default: false
      }
    }
  }

  private func read(_ request: Request? = nil, holding round: Round?) throws -> () -> Reply? {
    hold(round)
    return try pair.send(request ?? cluster.read(.get(pair.a), .get(pair.b)), to: pair.coordinator)
  }

  @discardableResult private func write(_ operation: TransactionOperation, _ key: Bytes) throws
    -> () -> Reply?
  {
    try pair.send(cluster.write(operation), to: cluster.leader(of: cluster.group(of: key)))
  }

  @discardableResult private func put(_ key: Bytes, _ value: Bytes) throws -> () -> Reply? {
    try write(.mutate(key, .put(value: value), .standard), key)
  }

  private func entries() throws -> Int {
    try (1...2).reduce(0) { try $0 + cluster.nodes[0].commands(of: GroupID($1)).count }
  }

  // MARK: Rules

  @Test func aReadIsRepeatedIfItsKeysMayHaveChangedUnseen() {
    #expect(check(viewAt: 5, deadline: 500, flushes: true) == "touched")
    #expect(check(viewAt: 5, deadline: 50) == "touched")
    #expect(check(viewAt: 4, deadline: 500) == "touched")
  }

  @Test func theCheckNeedsAMajority() throws {
    #expect(try checkWithoutMajority(at: .linearizable) == "waiting")
  }

  @Test func aWriteBetweenThePartsIsNoticed() throws {
    let reply = try read(holding: .first)
    for key in [pair.a, pair.b] { try put(key, "2") }
    try pair.release()
    #expect(text(reply) == "2 2")
  }

  /// The part of `a` waits for the transaction's lock, and `b` is read before its prepare.
  @Test func aPrepareAfterTheViewIsNoticed() throws {
    try pair.begin(holding: .prepare)
    let reply = try read(holding: nil)
    pair.holds = [.finish]
    try pair.deliver(exchange(&pair.held, with: []))
    try pair.release()
    #expect(text(reply) == "2 2")
  }

  @Test func aNewLifetimeBetweenThePartsIsNoticed() throws {
    let reply = try read(holding: .first)
    for key in [pair.a, pair.b] {
      try write(.setLifetime(key, .timeToLive(milliseconds: 60_000)), key)
    }
    try pair.release()
    var expires: [Bool] = []
    for case .record(let found?) in reply()?.transactionResult?.results ?? [] {
      expires.append(found.deadline != 0)
    }
    #expect(expires == [true, true])
  }

  /// Asks a leader that has tracked the keys since entry 5, at the elapsed time 100.
  private func check(viewAt index: UInt64, deadline: ExpiryDeadline, flushes: Bool = false)
    -> String
  {
    let keys = Footprint(Transaction(then: [.get("k")]))
    let attempt = RunID(coordinator: PartitionID(0), number: LogIndex(1))
    var tracker = ReadTracker()
    _ = tracker.track(keys, for: attempt, after: LogIndex(5), end: .distantFuture)
    let last = LogIndex(6)
    var entry = ApplyResult(
      group: GroupID(2), generation: Generation(1), index: last, term: Term(1), results: [.done],
      digest: 0, meta: nil)
    entry.changes = [
      Change(
        flushes ? .flush : .put, index: last, version: last, keyspace: .default, key: "*", value: ""
      )
    ]
    tracker.applied(entry)
    let view = AtomicReadMessage.View(index: LogIndex(index), deadline: deadline)
    let part = PartReads.Open(
      message: .init(attempt, .check(view, keys)), partition: PartitionID(1))
    let state = TransactionResult(
      version: .zero, succeeded: true, elapsedMilliseconds: 100, results: [])
    let found = AppliedRead(.transaction(.transaction(state)), at: last)
    let response = tracker.response(
      to: part, found, applied: last, wallMilliseconds: 0, horizon: .zero)
    return response.step == .checked(PartitionID(1), isIntact: true, locking: [])
      ? "intact" : "touched"
  }

  private func checkWithoutMajority(at level: Consistency) throws -> String {
    var request = cluster.read(.get(pair.a), .get(pair.b))
    request.consistency = level
    let reply = try read(request, holding: .second)
    pair.isolated = pair.participant
    try pair.deliver(exchange(&pair.held, with: []))
    return text(reply)
  }

  /// Starts a transfer that locks both keys, and holds back the releases of the second partition.
  private func transfer(from source: Bytes, to target: Bytes, holding body: SagaMessage.Body) throws
  {
    pair.alsoHolds = { post in
      guard post.kind == .saga, case .message(let message, _) = try SagaEntry(decoding: post.entry)
      else { return false }
      return message.body == body && message.operation.key == target
    }
    let steps = [(source, Int64(-1)), (target, 1)].map {
      SagaOperation(.default, $0, .add(delta: $1), role: .compensatable, takesLock: true)
    }
    try start(steps)
  }

  private func start(_ steps: [SagaOperation]) throws {
    let start = SagaRequest.start(SagaPlan(createdMilliseconds: 1, title: "", steps: steps))
    let request = cluster.mutation(
      .mutate(keyspace: .sagas, key: pair.a, .put(value: start.encoded)))
    try pair.send(request, to: pair.coordinator)
    try cluster.run(milliseconds: 50)
  }

  @Test func aSagaIsNotReadBetweenItsReleases() throws {
    try transfer(from: pair.a, to: pair.b, holding: .end(isFinal: true))
    try #require(try pair.stored() == "0 1")
    let found = try text(pair.send(cluster.read(.get(pair.a), .get(pair.b)), to: pair.coordinator))
    try pair.release()
    #expect(try pair.stored() == "0 2")
    #expect(found == "0 2")
  }

  /// Returns a read that has met one conflict, and now waits for the check of `b`.
  private func readAfterConflict(_ request: Request? = nil) throws -> () -> Reply? {
    let reply = try read(request, holding: .second)
    try put(pair.b, "2")
    try pair.deliver(exchange(&pair.held, with: []))
    try cluster.run(milliseconds: 20)
    try #require(pair.held.count == 1)
    return reply
  }

  @Test func aSecondAttemptHoldsWriters() throws {
    _ = try readAfterConflict()
    let writer = try put(pair.b, "3")
    let state = text(writer)
    try pair.release()
    #expect(writer()?.transactionResult != nil)
    #expect(state == "waiting")
  }

  // MARK: Other properties

  @Test func aReadWritesNoEntryAndHoldsNoWriter() throws {
    let before = try entries()
    #expect(try text(read(holding: nil)) == "1 1" && entries() == before)
    _ = try read(holding: .second)
    #expect(try put(pair.b, "2")()?.transactionResult != nil)
  }

  @Test func aKeyThatAppearsAndVanishesIsAConflict() throws {
    let absent = cluster.keys(of: 0, 1, "o")[0]
    let reply = try read(cluster.read(.get(absent), .get(pair.b)), holding: .first)
    try put(absent, "x")
    try write(.mutate(absent, .delete(), .standard), absent)
    try pair.deliver(exchange(&pair.held, with: []))
    // The second attempt's read is held back too.
    #expect(text(reply) == "waiting" && pair.held.count == 1)
  }

  @Test(arguments: [(Consistency.linearizable, "1 1"), (.quorum, "waiting")])
  func onlyQuorumIgnoresALease(level: Consistency, expected: String) throws {
    let leased = Self(try TwoPhaseCluster { $0.linearizableReads = .lease })
    #expect(try leased.checkWithoutMajority(at: level) == expected)
  }

  @Test(arguments: [false, true]) func aFullPageIgnoresLaterKeys(descending: Bool) throws {
    let first = cluster.keys(of: 0, 1, descending ? "z" : "0")[0]
    try put(first, "f")
    let page = TransactionOperation.range(
      KeyRange(prefix: ""), limit: 1, descending: descending, keysOnly: false)
    let reply = try read(cluster.read(page), holding: .second)
    try put(pair.b, "2")
    try pair.deliver(exchange(&pair.held, with: []))
    guard case .page(let records, more: true)? = reply()?.transactionResult?.results?.first else {
      Issue.record("the read is still \(text(reply))")
      return
    }
    #expect(records.map(\.key) == [first])
  }

  @Test func theHoldOfAReaderThatDiesEnds() throws {
    _ = try readAfterConflict()
    let call = cluster.redisCall(["incrby \(pair.b.text ?? "") 10"], in: 2)
    let replies = try [pair.send(call), put(pair.b, "3")]
    #expect(replies.map(text) == ["waiting", "waiting"])
    cluster.isDown[pair.coordinator] = true
    try cluster.run(milliseconds: 1_100)
    #expect(replies.allSatisfy { $0() != nil && $0()?.refusal == nil })
  }

  /// The run has locked `a` before the hold, and the reader does not use `a`.
  @Test func aHoldDelaysNewTransactionsButNoPrepare() throws {
    let other = cluster.keys(of: 0, 2, "o")
    let begun = try pair.begin(holding: .prepare)
    let prepare = exchange(&pair.held, with: [])
    pair.holds = []
    _ = try readAfterConflict(cluster.read(.get(other[0]), .get(pair.b)))
    let later = try pair.begin(Transaction(then: [.get(other[1]), pair.addition.then[1]]))
    try pair.deliver(prepare)
    #expect(begun()?.transactionResult != nil && later() == nil)
    try pair.release()
    #expect(try pair.stored() == "2 4")
  }

  @Test func aReadOfOnePartitionSeesAllOfASaga() throws {
    let other = cluster.keys(of: 1, 1, "o")[0]
    try transfer(from: other, to: pair.b, holding: .end(isFinal: true))
    try cluster.restart(pair.participant)
    try cluster.run(milliseconds: 3_000)
    let plain = try [other, pair.b].map { try cluster.askLeader(cluster.get($0), of: GroupID(2)) }
    try #require(plain.map(TwoPhaseCluster.describe) == ["-1", "1"])
    #expect(
      try TwoPhaseCluster.describe(
        cluster.askLeader(cluster.read(.get(other), .get(pair.b)), of: GroupID(2))) == "-1 2")
  }

  @Test func aReadNeitherWaitsForARunningSagaNorReleasesItsKeys() throws {
    pair.alsoHolds = { $0.kind == .saga && $0.group == GroupID(1) }
    let steps = [pair.a, pair.b].map {
      SagaOperation(.default, $0, .add(delta: 1), role: .compensatable, takesLock: true)
    }
    try start(steps)
    let pending = Request(.read(.pending(.get(keyspace: .default, key: pair.b))))
    try #require(try text(pair.send(pending)) == "2")
    let before = try entries()
    let reply = try pair.send(cluster.read(.get(pair.a), .get(pair.b)), to: pair.coordinator)
    #expect(try text(reply) == "1 1" && entries() == before)
  }

  /// The write intent suspends the record's deadline, so the view has none.
  @Test func theEndOfAWriteIntentOnAnExpiringRecordIsAConflict() throws {
    try write(.setLifetime(pair.b, .timeToLive(milliseconds: 60_000)), pair.b)
    pair.alsoHolds = { $0.kind == .saga && $0.group == GroupID(1) }
    try start([SagaOperation(.default, pair.b, .add(delta: 1), role: .compensatable)])
    let response = exchange(&pair.held, with: [])
    let reply = try read(holding: .second)
    let check = exchange(&pair.held, with: [])
    try pair.deliver(response)
    try cluster.run(milliseconds: 50)
    try pair.deliver(check)
    #expect(text(reply) == "waiting")
    try pair.release()
    #expect(text(reply) == "1 2")
  }

  @Test(arguments: [false, true]) func eachBranchHasItsOwnLimit(succeeds: Bool) throws {
    try cluster.store(pair.b, Bytes([UInt8](repeating: 1, count: 1 << 20)))
    let twice = [TransactionOperation.get(pair.b), .get(pair.b)]
    let transaction = Transaction(
      comparisons: [Comparison(pair.a, succeeds ? .equal : .notEqual, .value("1"))], then: twice,
      otherwise: twice + [.get(pair.a)])
    let reply = try read(Request(.read(.transaction(transaction))), holding: nil)
    try cluster.run(milliseconds: 200)
    #expect(reply()?.transactionResult?.results?.count == (succeeds ? 2 : 3))
  }

  /// The expiry of the compared key, which no hold delays, follows the attempt on the first branch.
  @Test func aLargeReadReturnsToTheFirstBranch() throws {
    let compared = cluster.keys(of: 0, 1, "o")[0]
    try cluster.store(pair.b, Bytes([UInt8](repeating: 1, count: 1 << 20)))
    try write(.mutate(compared, .put(value: "x"), .timeToLive(milliseconds: 300)), compared)
    let twice = [TransactionOperation.get(pair.b), .get(pair.b)]
    let transaction = Transaction(
      comparisons: [Comparison(compared, .equal, .version(.zero))], then: twice + [.get(pair.a)],
      otherwise: twice)
    let reply = try read(Request(.read(.transaction(transaction))), holding: .first)
    try pair.deliver(exchange(&pair.held, with: []))
    try cluster.run(milliseconds: 400)
    try pair.release()
    #expect(reply()?.transactionResult?.results?.count == 3)
  }

  @Test func aReadFailsIfItConflictsAfterItsHolds() throws {
    let reply = try readAfterConflict()
    try cluster.run(milliseconds: 1_100)
    try put(pair.b, "3")
    try pair.release()
    #expect(text(reply) == "retry")
  }

  /// The reader uses partitions 1 and 2. An earlier run causes the second conflict.
  @Test func aSecondConflictHoldsTheTransactionsOfLowerPartitions() throws {
    let wide = Self(try TwoPhaseCluster(partitions: 4))
    let pair = wide.pair
    let cluster = wide.cluster
    let third = try cluster.key(in: GroupID(3))
    try #require(![pair.coordinator, pair.participant].contains(cluster.leader(of: GroupID(3))))
    let transfer = Transaction(
      then: [pair.a, third].map { .mutate($0, .add(delta: 1), .standard) })
    try pair.begin(transfer, holding: .prepare)
    let prepare = exchange(&pair.held, with: [])
    pair.holds = []
    wide.hold(.second)
    let reply = try pair.send(cluster.read(.get(pair.b), .get(third)))
    try wide.put(third, "5")
    for earlier in [[], prepare] {
      let check = exchange(&pair.held, with: [])
      try pair.deliver(earlier)
      try cluster.run(milliseconds: 20)
      try pair.deliver(check)
      try cluster.run(milliseconds: 20)
    }
    let call = cluster.redisCall(["incrby \(pair.a.text ?? "") 10"], in: 1)
    let counted = try pair.send(call, to: pair.coordinator)
    try cluster.run(milliseconds: 20)
    #expect(counted() != nil)
    let later = try pair.begin(transfer)
    try cluster.run(milliseconds: 20)
    #expect(later() == nil)
    try pair.release()
    #expect(text(reply) == "1 6" && later()?.transactionResult != nil)
  }

  @Test func theTrackedReadsAreBounded() {
    var tracker = ReadTracker()
    let keys = Footprint(Transaction(then: [.get("k")]))
    let accepted = (0...CPLimits.trackedReads).count {
      let attempt = RunID(coordinator: PartitionID(0), number: LogIndex(UInt64($0)))
      return tracker.track(keys, for: attempt, after: .zero, end: .distantFuture)
    }
    #expect(accepted == CPLimits.trackedReads)
  }

  @Test func aSlowFirstAttemptStillGetsItsHolds() throws {
    let reply = try read(holding: .second)
    try cluster.run(milliseconds: 1_500)
    try put(pair.b, "2")
    try pair.release()
    #expect(text(reply) == "1 2")
  }

  @Test func theNumberOfReadsIsBounded() throws {
    let replies = try (0...CPLimits.atomicReads).map { _ in try read(holding: .first) }
    #expect(replies.suffix(2).map(text) == ["waiting", "retry"])
  }
}
