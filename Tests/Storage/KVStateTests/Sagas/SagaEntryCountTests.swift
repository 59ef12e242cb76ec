import KVBase
import KVCommand
import KVSaga
import KVState
import Testing

/// The log entries that a saga no longer needs from `ClusterVersion.second` on.
@Suite struct SagaEntryCountTests {
  private typealias Stage = SagaStage<MemoryFixture>
  private static let debit = SagaOperation(.default, "a", .add(delta: -1), role: .compensatable)
  private static let credit = SagaOperation(.default, "b", .add(delta: 1), role: .pivot)

  private func stage(_ version: ClusterVersion = .second) throws -> Stage {
    var stage = try SagaStage(MemoryFixture())
    if version != .first { try stage.apply(.version(version)) }
    return stage
  }

  /// Runs a saga and returns the number of its entries. `write` is applied after the first step.
  private func entries(
    of steps: [SagaOperation], _ stage: inout Stage, write: CommandBody? = nil
  ) throws -> Int {
    let plan = SagaPlan(createdMilliseconds: 900, title: "t", steps: steps)
    try stage.apply(
      .mutate(keyspace: .sagas, key: "s", .put(value: SagaRequest.start(plan).encoded)))
    var count = 1
    var outcome: SagaRecord.Outcome?
    while try stage.step() {
      count += 1
      outcome = outcome ?? stage.updates?.records.last?.outcome
      if count == 2, let write { try stage.apply(write) }
    }
    #expect(outcome == .completed)
    #expect(stage.machines.sagaInProgress(of: sagaGroup) == nil)
    return count
  }

  private func write(_ operation: TransactionOperation) -> CommandBody {
    .transaction(Transaction(keyspace: .default, then: [operation]))
  }

  @Test func aSagaInItsCoordinatorPartitionNeedsOneEntryPerStep() throws {
    var stage = try stage()
    #expect(try entries(of: [Self.debit, Self.credit], &stage) == 3)
    #expect(try stage.value("a") == "-1" && stage.value("b") == "1")
  }

  @Test func theFirstVersionLogsEveryResponseAndRelease() throws {
    var stage = try stage(.first)
    #expect(try entries(of: [Self.debit, Self.credit], &stage) > 8)
  }

  @Test func aLockIsReleasedByAnEntryThatPublishesTheValue() throws {
    var stage = try stage()
    let locked = SagaOperation(
      .default, "a", .add(delta: -1), role: .compensatable, takesLock: true)
    #expect(try entries(of: [locked, Self.credit], &stage) == 4)
    #expect(try stage.value("a") == "-1")
  }

  /// The release must put the record back into the deadline index.
  @Test(arguments: 0..<3) func aRecordWithADeadlineIsReleasedByAnEntry(_ way: Int) throws {
    var stage = try stage()
    let lifetime = Lifetime.timeToLive(milliseconds: 1_000_000)
    let put = write(.mutate("a", .put(value: "5"), lifetime))
    if way == 0 { try stage.apply(put) }
    let later = [nil, put, write(.setLifetime("a", lifetime))][way]
    #expect(try entries(of: [Self.debit, Self.credit], &stage, write: later) == 4)
  }

  @Test(arguments: [false, true]) func thePivotIsReleasedOnlyAfterARestart(_ restarts: Bool) {
    var coordinator = SagaCoordinator(sagaGroup, liveLimit: 1, limits: ReplicaLimits())
    coordinator.time = SagaTime(wallMilliseconds: 1, elapsedMilliseconds: 1)
    let id = SagaID(createdMilliseconds: 1, name: "s")
    let index = LogIndex(1)
    _ = coordinator.start(
      id, digest: 1, [Self.credit], at: index, milliseconds: 1, version: .second)
    func apply(_ body: SagaResponse.Body) -> SagaRecord? {
      coordinator.apply(id, run: nil, at: index, milliseconds: 1) {
        $0.apply(SagaResponse($0.run, id, number: 0, body))
      }
    }
    if restarts {
      _ = apply(.step(attempt: 0, .died(isNext: true)))
      _ = apply(.end(isFinal: false))
    }
    let record = apply(.step(attempt: 0, .applied(.done)))
    #expect(record?.messages.map(\.body) == (restarts ? [.end(isFinal: true)] : []))
    #expect(record?.outcome == (restarts ? nil : .completed))
  }
}
