import KVSimulator
import TestSupport
import Testing

@testable import JepsenRun
@testable import JepsenSimulation

@Suite struct FaultShrinkerTests {
  private func selection(_ numbers: some Sequence<Int>) -> FaultSelection {
    FaultSelection(kept: numbers.map { FaultSelection.Kept(number: $0) })
  }

  private func shrink(
    _ count: Int, limit: Int = .max, fails: @escaping ([Int: UInt64], UInt64) -> Bool
  ) async -> FaultShrinker {
    var shrinker = FaultShrinker(
      selection(1...count),
      fails: { faults, variants in
        var lengths: [Int: UInt64] = [:]
        for one in faults.kept { lengths[one.number] = one.milliseconds ?? 1000 }
        return variants.first { fails(lengths, $0) }
      }, hasBudget: { $0 < limit })
    await shrinker.shrink { _ in 1000 }
    return shrinker
  }

  @Test(arguments: [[7], [1, 40], [3, 4, 5], [2, 11, 23, 37], Array(1...10), []])
  func theSmallestFailingSetIsFound(needed: [Int]) async {
    let found = await shrink(40) { lengths, _ in needed.allSatisfy { lengths[$0] != nil } }
    #expect(found.best.faults.kept.map(\.number) == needed)
    #expect(found.isComplete)
    #expect(found.runs < 1_500)
  }

  /// The failure needs either one of two faults, and another fault that lasts at least 300 ms.
  @Test func alternativesAndDurationsAreShrunk() async {
    let found = await shrink(20) { lengths, _ in
      (lengths[4] ?? 0) >= 300 && (lengths[9] != nil || lengths[10] != nil)
    }
    #expect(found.best.faults.kept.count == 2)
    #expect(found.best.faults.kept[0] == FaultSelection.Kept(number: 4, milliseconds: 500))
    #expect((found.best.faults.kept[1].milliseconds ?? 1000) <= 40)
  }

  /// If a small set of faults fails only by chance, another variant of the run finds the failure.
  @Test func rareCoincidencesAreFoundInVariants() async {
    let found = await shrink(16) { lengths, variant in
      guard lengths[3] != nil, lengths[12] != nil else { return false }
      return lengths.count >= 6 || variant == 9
    }
    #expect(found.best.faults.kept.map(\.number) == [3, 12])
    #expect(found.best.variant == 9)
  }

  @Test func theSearchIsBounded() async {
    let found = await shrink(40, limit: 5) { lengths, _ in lengths[7] != nil && lengths[33] != nil }
    #expect(found.runs <= 5 + Int(FaultShrinker.variants))
    #expect(!found.isComplete)
    #expect(found.best.faults.kept.count >= 2)
    #expect(found.best.faults.kept.contains { $0.number == 33 })
  }

  @Test func selectionsAreReadAndWritten() throws {
    for text in ["none", "1", "3,7:120,12"] {
      #expect(FaultSelection(parsing: text)?.text == text)
    }
    for text in ["", "0", "3,3", "4,2", "1:", "1:0", "a", "1,,2", "1:2:3", "-1"] {
      #expect(FaultSelection(parsing: text) == nil, "\(text)")
    }
    let plan = KVSimulator.FaultPlan(
      faults: (0..<4).map {
        PlannedFault(
          startNanoseconds: UInt64($0), lengthNanoseconds: 5_000_000, fault: .pause(node: $0))
      })
    let chosen = try #require(FaultSelection(parsing: "2,4:3")?.applied(to: plan))
    #expect(chosen.faults.map(\.fault) == [.pause(node: 1), .pause(node: 3)])
    #expect(chosen.faults.map(\.lengthNanoseconds) == [5_000_000, 3_000_000])
    #expect(FaultSelection(parsing: "5")?.applied(to: plan) == nil)
  }

  /// Selecting every fault of the plan by number repeats the seed's own run. A variant is a
  /// different run of the same plan.
  @Test(.fullOnly) func selectionsAndVariantsAreReproducible() async throws {
    var arguments = SimulationArguments()
    arguments.seconds = 4
    arguments.profile = "network"
    arguments.isReplay = true
    let runner = SimulationRunner(arguments: arguments)
    let own = try await runner.run(5, faults: nil, variant: 0)
    let all = selection(1...own.plan.faults.count)
    let again = try await runner.run(5, faults: all, variant: 0)
    #expect(again.traceHash == own.traceHash)
    let other = try await runner.run(5, faults: all, variant: 3)
    let otherAgain = try await runner.run(5, faults: all, variant: 3)
    #expect(other.plan == own.plan)
    #expect(other.traceHash != own.traceHash)
    #expect(other.traceHash == otherAgain.traceHash)
    await #expect(throws: SimulationRunner.Failure.self) {
      _ = try await runner.run(5, faults: FaultSelection(parsing: "999"), variant: 0)
    }
  }

}
