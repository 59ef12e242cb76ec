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
    for seed in Planting.firstSeed(of: name)..<Planting.firstSeed(of: name) + 400 {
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
