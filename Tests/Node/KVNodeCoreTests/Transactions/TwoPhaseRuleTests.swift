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

/// One fixed schedule for each rule of docs/internals/two-phase-commit.md.
@Suite struct TwoPhaseRuleTests {
  typealias Schedule = (run: () throws -> String, correct: String, faulty: String)

  private let pair: TwoPhaseCluster
  private var cluster: TestCluster { pair.cluster }

  init() throws { pair = try TwoPhaseCluster() }

  @Test(arguments: TwoPhaseFault.allCases)
  func theRuleHolds(against fault: TwoPhaseFault) throws {
    let schedule = schedule(for: fault)
    let outcome = try schedule.run()
    #expect(outcome == schedule.correct)
  }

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

  func schedule(for fault: TwoPhaseFault) -> Schedule {
    switch fault {
    case .readIgnoresLocks: (readsBeforeFinish, "2222", "1111")
    case .locksCheckedBeforeView: (queuedScan, "retry", "1")
    case .comparedKeysUnlocked: ({ try comparison(expires: false) }, "1* 1*", "1* 7*")
    case .lockedKeyExpires: ({ try comparison(expires: true) }, "1* 1*", "1* absent*")
    case .lockedKeyWritten: (plainWrite, "2 12", "2 2")
    case .sagaIgnoresLocks: (sagaStep, "2 12", "2 2")
    case .redisIgnoresLocks: (redisCommand, "2 12", "2 2")
    case .laterDecisionWins: ({ try beforeFinish(pair.replaceCoordinator) }, "2 2", "2 1")
    case .participantTimesOut:
      ({ try beforeFinish { try cluster.run(milliseconds: 2_500) } }, "2 2", "2 1")
    case .finishNeedsSpace:
      ({ try beforeFinish { try cluster.fill([0, 1, 2], to: .full) } }, "2 2", "2* 1*")
    case .latePartKept: (prepareAfterAbort, "1 1", "1 1*")
    case .duplicatePartCommitted: (repeatedMessages, "2 2", "2 3")
    case .inquiryAnsweredLocally: (inquiryAtDeposedLeader, "2 2", "2 1")
    case .retryStartsSecondRun: (retryAtNewLeader, "2 2", "3 3")
    case .cutSplitsTransaction: (stateAtCut, "2 2", "2 1")
    case .parallelPrepareWaits: ({ try ParallelPrepareTests().waitingRun() }, "free", "locked")
    case .abortedRunVotes: ({ try ParallelPrepareTests().lateVote() }, "3 3 11", "3 3 10")
    case .leaseGetsNoTurn: (revocationBetweenRuns, "2 absent", "2 1")
    }
  }

  /// Runs `event` while only `a` has the transaction's write.
  @discardableResult private func beforeFinish(_ event: () throws -> Void) throws -> String {
    try pair.begin(sequence: 50, holding: .finish)
    try #require(try pair.stored() == "2* 1*")
    try event()
    try pair.release()
    return try pair.stored()
  }

  private func readsBeforeFinish() throws -> String {
    let reads = [
      cluster.get(pair.b), pair.scan, cluster.read(.get(pair.b)),
      Request(.read(.multiGet(keyspace: .default, keys: [pair.b])), consistency: .quorum),
    ]
    var replies: [() -> Reply?] = []
    try beforeFinish { replies = try reads.map { try pair.send($0) } }
    return replies.map { TwoPhaseCluster.describe($0()) }.joined()
  }

  /// The earlier scans occupy all threads.
  private func queuedScan() throws -> String {
    let node = cluster.nodes[pair.participant]
    node.holdsScans = true
    let replies = try (0..<20).map { _ in try pair.send(pair.scan) }
    try beforeFinish { try node.releaseScans(cluster.now) }
    return TwoPhaseCluster.describe(replies[19]())
  }

  /// Returns the state between the vote on `b` and the decision.
  private func comparison(expires: Bool) throws -> String {
    if expires { try pair.send(cluster.write(.setLifetime(pair.b, .timeToLive(milliseconds: 50)))) }
    let guarded = Transaction(
      comparisons: [Comparison(pair.b, .equal, .value("1"))], then: [pair.addition.then[0]])
    try pair.begin(guarded, holding: .response)
    if !expires { try pair.send(cluster.put(pair.b, "7")) }
    try cluster.run(milliseconds: 250)
    let undecided = try pair.stored()
    try pair.release()
    #expect(try pair.stored() == (expires ? "2 absent" : "2 7"))
    return undecided
  }

  private func plainWrite() throws -> String {
    try beforeFinish {
      try pair.send(cluster.mutation(.mutate(keyspace: .default, key: pair.b, .add(delta: 10))))
    }
  }

  private func sagaStep() throws -> String {
    let step = SagaOperation(.default, pair.b, .add(delta: 10), role: .compensatable)
    let start = SagaRequest.start(SagaPlan(createdMilliseconds: 1, title: "", steps: [step]))
    return try beforeFinish {
      try pair.send(
        cluster.mutation(.mutate(keyspace: .sagas, key: pair.b, .put(value: start.encoded))))
      try cluster.run(milliseconds: 100)
    }
  }

  private func redisCommand() throws -> String {
    let call = cluster.redisCall(["incrby \(pair.b.text ?? "") 10"], in: 2)
    return try beforeFinish { _ = try cluster.roundTrip(pair.participant, call, timeout: 100) }
  }

  /// The late vote is lost too, so only the participant's inquiry can release the lock.
  private func prepareAfterAbort() throws -> String {
    let reply = try pair.begin(holding: .prepare, .response)
    try cluster.run(milliseconds: 2_400)
    #expect(TwoPhaseCluster.describe(reply()) == "retry")
    try pair.deliver(pair.held)
    try #require(try pair.stored() == "1 1*")
    try cluster.run(milliseconds: 600)
    return try pair.stored()
  }

  private func repeatedMessages() throws -> String {
    try pair.begin()
    pair.holds = [.response]
    try pair.deliver(pair.delivered.filter { $0.group == GroupID(2) })
    try pair.release()
    return try pair.stored()
  }

  private func inquiryAtDeposedLeader() throws -> String {
    let deposed = pair.coordinator
    try pair.replaceCoordinator()
    return try beforeFinish {
      pair.holds.append(.inquiry)
      try cluster.run(milliseconds: 520)
      var inquiry = try #require(
        try pair.held.first { try TwoPhaseCluster.kind(of: $0) == .inquiry })
      inquiry.to = ReplicaID(node: cluster.nodes[deposed].configuration.node)
      pair.holds = []
      cluster.isDown[deposed] = false
      try pair.deliver([inquiry])
    }
  }

  private func retryAtNewLeader() throws -> String {
    try beforeFinish {
      try pair.replaceCoordinator()
      try pair.begin(sequence: 50, holding: .finish)
    }
    #expect(try pair.begin(sequence: 50)()?.transactionResult?.succeeded == true)
    return try pair.stored()
  }

  /// Two runs read the key of a lease, and their locks would overlap.
  private func revocationBetweenRuns() throws -> String {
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
    return try pair.stored()
  }

  /// Returns the values at the time when the coordinator confirms its hold.
  private func stateAtCut() throws -> String {
    try pair.begin(holding: .finish)
    let hold = Request(.backup(BackupRequest(attempt: 1, .hold(GroupID(1)))))
    let reply = try pair.send(hold, to: pair.coordinator)
    if reply() == nil { try pair.release() }
    #expect(reply()?.commandResult == .done)
    return try pair.stored().filter { $0 != "*" }
  }
}
