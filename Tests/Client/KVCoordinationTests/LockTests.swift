import KVBase
import KVClientCore
import KVCommand
import KVCoordination
import KVWire
import Testing

@Suite struct LockTests {
  private let renewed = Self.result([.lease(LeaseState(milliseconds: 3000, deadline: 0))])
  private let unknown = Outcome.unknown(Failure(.deadlineExceeded, .none, notStarted: false, ""))

  private static func result(_ results: [OperationResult], version: UInt64 = 9) -> Outcome {
    let result = TransactionResult(
      version: LogIndex(version), succeeded: true, elapsedMilliseconds: 0, results: results)
    return .applied(.transaction(result), Model.receipt(LogIndex(1)))
  }

  private func page(_ number: UInt64?) -> OperationResult {
    let keys = number.map { [LeaseID(anchor: "locks/{a}/", number: $0).memberKey] } ?? []
    return .page(keys.map { ScannedRecord(key: $0, record: record) }, more: false)
  }

  private var record: KVCommand.Record { .init(version: LogIndex(9), value: "") }

  private func contender(wait: TimeAmount? = nil) throws -> Driven<LockContender> {
    let plan = LockPlan(try LockName("a"), timeToLive: .seconds(3), wait: wait, options: .init())
    return Driven(LockContender(plan, now: .zero))
  }

  /// The first word of each pending operation.
  private func requested(_ driven: Driven<some CoordinationMachine>) -> [Substring] {
    driven.pending.map { call in
      guard case .transaction(let transaction) = call.operation else { return "other" }
      return "\(transaction.then[0])".prefix { $0 != "(" }
    }
  }

  private func heldUntil(_ driven: Driven<LockContender>) -> UInt64? {
    guard case .held(9, let until) = driven.machine.status else { return nil }
    return (until - .zero).milliseconds
  }

  /// Returns a waiter whose predecessor has just been deleted.
  private func woken() throws -> Driven<LockContender> {
    var driven = try contender()
    var model = Model()
    driven.answer(with: Self.result([.lease(nil), page(5)]))
    driven.answer(with: Self.result([.record(record), page(5)]))
    model.write([("predecessor", "")])
    for _ in 0..<2 { driven.answerAll { model.respond(to: $0) } }
    #expect(requested(driven) == ["get"])
    return driven
  }

  @Test func aLeaseCountsFromTheStartOfItsCall() throws {
    var driven = try contender()
    driven.advance(by: .milliseconds(400))
    driven.answer(with: Self.result([.lease(nil), page(9)]))
    #expect(heldUntil(driven) == 2700)
    driven.advance(by: .milliseconds(600))
    driven.advance(by: .milliseconds(700))
    driven.answer(with: renewed)
    #expect(heldUntil(driven) == 3700)
    driven.advance(by: .milliseconds(1999))
    #expect(driven.machine.nextDeadline == .zero + .milliseconds(3700))
    driven.advance(by: .milliseconds(1))
    #expect(heldUntil(driven) == nil && requested(driven) == ["renewLease", "revokeLease"])
    driven.answerAll { _ in renewed }
    if case .ended(.leaseLost?) = driven.machine.status {} else { Issue.record("not lost") }
  }

  @Test func anIdleObserverReadsAgain() throws {
    var driven = Driven(LeaderObserver(try LockName("a"), options: .init()))
    driven.answer(with: Self.result([page(5)]))
    for _ in 0..<4 where requested(driven) == ["other"] {
      driven.answerAll { Model().respond(to: $0) }
    }
    #expect(requested(driven) == ["range"])
  }

  @Test func aLateGrantNeedsARenewal() throws {
    var driven = try contender()
    driven.advance(by: .seconds(4))
    driven.answer(with: Self.result([.lease(nil), page(9)]))
    #expect(heldUntil(driven) == nil)
    driven.answer(with: renewed)
    #expect(heldUntil(driven) == 6700)
  }

  @Test(arguments: [false, true]) func aLeaseThatARestoreMayHaveRevivedIsGivenUp(hasLapsed: Bool)
    throws
  {
    var driven = try contender()
    driven.advance(by: .seconds(hasLapsed ? 4 : 2))
    driven.answer(with: Self.result([.lease(nil), page(9)]))
    let lease = LeaseState(milliseconds: 3000, deadline: 0)
    driven.answer(with: Self.result([.lease(lease)], version: 1 << 50))
    #expect(requested(driven) == (hasLapsed ? ["grantLease"] : []))
    #expect((heldUntil(driven) == nil) == hasLapsed)
  }

  @Test(arguments: [9, 1 << 50] as [UInt64]) func aResumedWaiterNoticesARestore(version: UInt64)
    throws
  {
    let plan = LockPlan(try LockName("a"), timeToLive: .seconds(3), options: .init())
    var driven = Driven(LockContender(plan, resuming: 9, renewedAt: .zero))
    driven.answer(with: Self.result([.record(record), page(5)]))
    driven.advance(by: .seconds(4))
    let lease = LeaseState(milliseconds: 3000, deadline: 0)
    driven.answerAll { _ in Self.result([.lease(lease)], version: version) }
    #expect((driven.machine.place?.number == 9) == (version == 9))
  }

  @Test func aContenderWhoseRenewalsStayTooSlowGivesUpTheLock() throws {
    var driven = try contender()
    for answer in [Self.result([.lease(nil), page(9)])] + Array(repeating: renewed, count: 5) {
      driven.advance(by: .milliseconds(1500))
      driven.answer(with: answer)
    }
    guard case .releasing(.call(.rejected(let failure))?) = driven.machine.status else {
      Issue.record("\(driven.machine.status)")
      return
    }
    #expect(failure.message.contains("renewals take too long"))
  }

  @Test func aWaiterTakesOverAfterItsPredecessor() throws {
    var driven = try woken()
    driven.answer(with: Self.result([.record(record), page(nil)]))
    #expect(heldUntil(driven) != nil)
  }

  @Test func aWaiterWithoutItsKeyQueuesAgain() throws {
    var driven = try woken()
    driven.answer(with: Self.result([.record(nil), page(nil)]))
    #expect(heldUntil(driven) == nil && requested(driven) == ["grantLease"])
  }

  @Test func aWaiterRenewsAndLeavesAfterItsWait() throws {
    var driven = try contender(wait: .seconds(2))
    driven.answer(with: Self.result([.lease(nil), page(5)]))
    driven.advance(by: .seconds(1))
    driven.advance(by: .seconds(1))
    #expect(requested(driven) == ["get", "renewLease", "revokeLease"])
    driven.answerAll { _ in unknown }
    if case .ended(.lockBusy?) = driven.machine.status {} else { Issue.record("not busy") }
  }

  @Test func aGrantInFlightIsRevokedAfterARelease() throws {
    var driven = try contender()
    driven.machine.release()
    driven.answer(with: Self.result([.lease(nil), page(9)]))
    #expect(heldUntil(driven) == nil && requested(driven) == ["revokeLease"])
  }

  @Test func aGrantWithAnUnknownOutcomeIsNotRenewed() throws {
    var driven = try contender()
    driven.answer(with: unknown)
    driven.advance(by: .seconds(1))
    #expect(driven.pending.isEmpty && driven.machine.nextDeadline == nil)
  }

  @Test func aKeeperRetriesUntilItsLeaseMayHaveEnded() {
    var driven = Driven(LeaseKeeper(LeaseID(anchor: "a", number: 9), options: .init()))
    driven.answer(with: renewed)
    for _ in 0..<2 {
      driven.advance(by: .seconds(1))
      driven.answer(with: unknown)
      #expect(driven.machine.error == nil)
    }
    driven.advance(by: .milliseconds(700))
    #expect(driven.machine.error != nil)
  }

  @Test(arguments: ["k", "{user}/k", "a{b"]) func aGuardIsInThePartitionOfItsKey(key: String) throws
  {
    let read = Transaction(then: [.get(Bytes(key))])
    let fenced = try LockName("a").fence(read, key: Bytes(key), token: 3)
    #expect(Model().map.keyspaces[0].partition(of: fenced, partitions: 4096) != nil)
    #expect(throws: CoordinationError.self) { try LockName("a").fence(read, key: "a}", token: 3) }
  }
}
