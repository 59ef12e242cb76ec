import KVBase
import Testing

@testable import KVSimulator

/// The simulator catches each planted fault within 400 seeds of its profile. The check that fails
/// must be one that is meant to detect the fault.
@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  @Test(arguments: Planting.all.map(\.name))
  func plantedFaultsAreCaught(name: String) throws {
    let planting = try #require(Planting.all.first { $0.name == name })
    let profile = try #require(SimulationProfile.named(planting.profile))
    // A fault that rarely shows starts with a seed that has exposed it before.
    let known: [String: UInt64] = [
      "readWithoutMajority": 49, "leaseReadAfterLease": 49, "readBeforeOwnTermCommit": 15,
      "compactedPastFlush": 46, "readWithoutWriteBack": 12, "fenceJudgedAtReplay": 58,
      "sagasJudgedEarly": 26, "rewriteCutShort": 137, "replicaTakenForAnother": 256,
    ]
    for seed in [known[name] ?? 1] + Array(1...400) {
      var options = SimulationOptions(seed: seed, profile: profile, seconds: 20)
      options.plant = name
      let report =
        planting.profile == SagaRulesRun.profile
        ? SagaRulesRun.report(seed: seed, seconds: 20, plant: name) : try Simulation(options).run()
      guard let first = report.violations.first else { continue }
      #expect(
        planting.checks.contains(first.check), "seed \(seed): \(first.check), \(first.what)")
      if first.check == .linearizability { #expect(first.witness != nil) }
      return
    }
    Issue.record("\(name) was not caught")
  }
}
