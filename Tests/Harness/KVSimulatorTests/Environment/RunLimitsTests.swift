import KVBase
import KVCommand
import KVSaga
import TestSupport
import Testing

@testable import KVSimulator

@Suite struct RunLimitsTests {
  @Test func limitsAreDrawnIndependently() {
    var combinations: Set<[Bool]> = []
    var siblings: Set<Int> = []
    let defaults = ReplicaLimits()
    for seed: UInt64 in 1...200 {
      let limits = RunLimits(SimulationOptions(seed: seed, profile: .apSagas)).replica
      siblings.insert(limits.siblings)
      combinations.insert([
        limits.siblings < defaults.siblings, limits.keptSagas < defaults.keptSagas,
        limits.hintBatchKeys < defaults.hintBatchKeys,
      ])
    }
    #expect(combinations.count == 8)
    #expect(siblings == [2, 3, 4, 5, 6, defaults.siblings])
  }

  @Test(.fullOnly) func theChecksReadAReplicaInSeveralPages() throws {
    let candidates = (1...200 as ClosedRange<UInt64>).map {
      SimulationOptions(seed: $0, profile: .ap, seconds: 3)
    }
    let options = try #require(candidates.first { RunLimits($0).replica.apPageBytes < 32 })
    #expect(try Simulation(options).run().violations == [])
  }

  @Test func drawsAreIndependentAndNeverRaiseALimit() {
    for seed: UInt64 in 1...20 {
      var alone = LimitDraws(seed: seed)
      var after = LimitDraws(seed: seed)
      var first = 1000
      var second = 1000
      var low = 0
      alone.lower("a", &first, to: 1...500, oneIn: 1)
      after.lower("b", &low, to: 1...500, oneIn: 1)
      after.lower("a", &second, to: 1...500, oneIn: 1)
      #expect(first == second && low == 0)
      #expect(after.text == "a \(first)")
    }
  }

  /// Returns the record of a saga that adds 5 to an account. Its log entries start at `index`.
  private func completedSaga(at index: UInt64) throws -> SagaRecord {
    let key = Bytes(Workload.accountPrefix + "1")
    let id = SagaID(createdMilliseconds: 1, name: "one")
    var coordinator = SagaCoordinator(GroupID(1), liveLimit: 1, limits: ReplicaLimits())
    let step = SagaOperation(.default, key, .add(delta: 5), role: .pivot)
    _ = coordinator.start(
      id, digest: 1, [step], at: LogIndex(index), milliseconds: 1, version: .second)
    var record = try #require(coordinator.record(of: id))
    for offset in 1...4 as ClosedRange<UInt64> where record.outcome == nil {
      let applied = SagaStepResponse.applied(.added(value: 5, version: LogIndex(1)))
      let body: SagaResponse.Body = offset == 1 ? .step(attempt: 0, applied) : .end(isFinal: true)
      let response = SagaResponse(record.run, id, number: 0, body)
      let changed = coordinator.apply(id, run: nil, at: LogIndex(index + offset), milliseconds: 1) {
        $0.apply(response)
      }
      record = changed ?? record
    }
    try #require(record.outcome == .completed)
    return record
  }

  @Test(arguments: [true, false])
  func purgedSagasAreStillChecked(isAllowed: Bool) throws {
    var finished = FinishedSagas()
    let found = try [1, 1, 9].map { finished.add(try completedSaga(at: $0)) }
    #expect(found.map { $0?.contains("finished twice") } == [nil, nil, true])
    var checks = SagaChecks()
    checks.addPurged(of: finished, isAllowed: isAllowed)
    #expect(checks.problems.last?.hasSuffix("the completed sagas add up to 5") == true)
    #expect(checks.problems.contains { $0.contains("within its retention") } == !isAllowed)
  }
}
