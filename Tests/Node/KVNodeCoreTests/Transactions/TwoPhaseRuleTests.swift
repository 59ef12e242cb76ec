import KVBase
import KVCommand
import KVRaft
import KVSaga
import KVState
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVLink
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// One fixed schedule for each rule of Sources/Node/KVCPEngine/TwoPhase/README.md.
@Suite struct TwoPhaseRuleTests {
  private let pair: TwoPhaseCluster
  private var cluster: TestCluster { pair.cluster }

  init() throws { pair = try TwoPhaseCluster() }

  /// The participant reports in its PINGs that its data waits for 1 s.
  @Test func aVoteGetsTheTimeThatASlowLinkNeeds() throws {
    let test = try TwoPhaseCluster()
    let ping = Frame(type: .ping, stream: 0, payload: QueueDelays(data: .seconds(1)).pingPayload)
    func wait(seconds: Int) throws {
      for _ in 0..<seconds {
        try test.cluster.feed(ping, from: test.participant, to: test.coordinator)
        try test.cluster.run(milliseconds: 1000)
      }
    }
    try wait(seconds: 1)
    let reply = try test.begin(holding: .prepare)
    try wait(seconds: 2)
    #expect(test.held.count == 1)
    try wait(seconds: 1)
    #expect(reply() == nil)
    try test.release()
    #expect(try test.stored() == "2 2")
  }

  /// Runs `event` while only `a` has the transaction's write.
  @discardableResult private func beforeFinish(_ event: () throws -> Void) throws -> String {
    try pair.begin(sequence: 50, holding: .finish)
    try #require(try pair.stored() == "2* 1*")
    try event()
    try pair.release()
    return try pair.stored()
  }

  @Test func aReadWaitsForALock() throws {
    let reads = [
      cluster.get(pair.b), pair.scan, cluster.read(.get(pair.b)),
      Request(.read(.multiGet(keyspace: .default, keys: [pair.b])), consistency: .quorum),
    ]
    var replies: [() -> Reply?] = []
    try beforeFinish { replies = try reads.map { try pair.send($0) } }
    #expect(replies.map { TwoPhaseCluster.describe($0()) }.joined() == "2222")
  }

  /// The earlier scans occupy all threads.
  @Test func aQueuedScanChecksTheLocksOfItsView() throws {
    let node = cluster.nodes[pair.participant]
    node.holdsScans = true
    let replies = try (0..<20).map { _ in try pair.send(pair.scan) }
    try beforeFinish { try node.releaseScans(cluster.now) }
    #expect(TwoPhaseCluster.describe(replies[19]()) == "retry")
  }

  @Test(arguments: [false, true]) func aComparedKeyStaysUntilTheDecision(expires: Bool) throws {
    if expires { try pair.send(cluster.write(.setLifetime(pair.b, .timeToLive(milliseconds: 50)))) }
    let guarded = Transaction(
      comparisons: [Comparison(pair.b, .equal, .value("1"))], then: [pair.addition.then[0]])
    try pair.begin(guarded, holding: .response)
    if !expires { try pair.send(cluster.put(pair.b, "7")) }
    try cluster.run(milliseconds: 250)
    #expect(try pair.stored() == "1* 1*")
    try pair.release()
    #expect(try pair.stored() == (expires ? "2 absent" : "2 7"))
  }

  @Test func aPlainWriteWaitsForALock() throws {
    let stored = try beforeFinish {
      try pair.send(cluster.mutation(.mutate(keyspace: .default, key: pair.b, .add(delta: 10))))
    }
    #expect(stored == "2 12")
  }

  @Test func aSagaStepWaitsForALock() throws {
    let step = SagaOperation(.default, pair.b, .add(delta: 10), role: .compensatable)
    let start = SagaRequest.start(SagaPlan(createdMilliseconds: 1, title: "", steps: [step]))
    let stored = try beforeFinish {
      try pair.send(
        cluster.mutation(.mutate(keyspace: .sagas, key: pair.b, .put(value: start.encoded))))
      try cluster.run(milliseconds: 100)
    }
    #expect(stored == "2 12")
  }

  @Test func aRedisCommandWaitsForALock() throws {
    let call = cluster.redisCall(["incrby \(pair.b.text ?? "") 10"], in: 2)
    let stored = try beforeFinish {
      _ = try cluster.roundTrip(pair.participant, call, timeout: 100)
    }
    #expect(stored == "2 12")
  }

  @Test func theFirstDecisionSurvivesTheCoordinator() throws {
    #expect(try beforeFinish(pair.replaceCoordinator) == "2 2")
  }

  @Test func aParticipantDoesNotTimeOut() throws {
    let stored = try beforeFinish { try cluster.run(milliseconds: 2_500) }
    #expect(stored == "2 2")
  }

  @Test func aFullDiskDoesNotStopTheFinish() throws {
    let stored = try beforeFinish { try cluster.fill([0, 1, 2], to: .full) }
    #expect(stored == "2 2")
  }

  /// The late vote is lost too, so only the participant's inquiry can release the lock.
  @Test func aLatePrepareIsReleased() throws {
    let reply = try pair.begin(holding: .prepare, .response)
    try cluster.run(milliseconds: 2_400)
    #expect(TwoPhaseCluster.describe(reply()) == "retry")
    try pair.deliver(pair.held)
    try #require(try pair.stored() == "1 1*")
    try cluster.run(milliseconds: 600)
    #expect(try pair.stored() == "1 1")
  }

  @Test func aRepeatedPrepareIsNotCommitted() throws {
    try pair.begin()
    pair.holds = [.response]
    try pair.deliver(pair.delivered.filter { $0.group == GroupID(2) })
    try pair.release()
    #expect(try pair.stored() == "2 2")
  }

  @Test func aDeposedLeaderAnswersNoInquiry() throws {
    let deposed = pair.coordinator
    try pair.replaceCoordinator()
    let stored = try beforeFinish {
      pair.holds.append(.inquiry)
      try cluster.run(milliseconds: 520)
      var inquiry = try #require(
        try pair.held.first { try TwoPhaseCluster.kind(of: $0) == .inquiry })
      inquiry.to = ReplicaID(node: cluster.nodes[deposed].configuration.node)
      pair.holds = []
      cluster.isDown[deposed] = false
      try pair.deliver([inquiry])
    }
    #expect(stored == "2 2")
  }

  @Test func aRetryStartsNoSecondRun() throws {
    try beforeFinish {
      try pair.replaceCoordinator()
      try pair.begin(sequence: 50, holding: .finish)
    }
    #expect(try pair.begin(sequence: 50)()?.transactionResult?.succeeded == true)
    #expect(try pair.stored() == "2 2")
  }

  /// Two runs read the key of a lease, and their locks would overlap.
  @Test func aRevocationGetsItsTurnBetweenRuns() throws {
    let grant = try pair.send(
      cluster.write(.grantLease(anchor: pair.b, milliseconds: 60_000, member: nil)))
    let number = try #require(grant()?.transactionResult).version.rawValue
    let lease = LeaseID(anchor: pair.b, number: number)
    try pair.send(cluster.write(.setLifetime(pair.b, .lease(lease))))
    try pair.begin(Transaction(then: [pair.addition.then[0], .get(pair.b)]), holding: .response)
    #expect(
      try TwoPhaseCluster.describe(pair.send(cluster.write(.revokeLease(lease)))()) == "retry")
    let other = TransactionOperation.mutate(
      cluster.keys(of: 0, 1, "o")[0], .put(value: ""), .standard)
    let second = try pair.begin(Transaction(then: [other, .get(pair.b)]), holding: .response)
    try pair.deliver([pair.held.removeFirst()])
    try pair.send(cluster.write(.revokeLease(lease)))
    try pair.release()
    #expect(second()?.transactionResult != nil)
    #expect(try pair.stored() == "2 absent")
  }

  /// Checks the values at the time when the coordinator confirms its hold.
  @Test func aCutSplitsNoTransaction() throws {
    try pair.begin(holding: .finish)
    let hold = Request(.backup(BackupRequest(attempt: 1, .hold(GroupID(1)))))
    let reply = try pair.send(hold, to: pair.coordinator)
    if reply() == nil { try pair.release() }
    #expect(reply()?.commandResult == .done)
    #expect(try pair.stored().filter { $0 != "*" } == "2 2")
  }
}
