import KVAPEngine
import KVBase
import KVNodeCore
import KVState
import Testing

@testable import KVSimulator

/// `jepsen-lite self-test --ways sim` verifies that the simulator catches every planted fault.
/// These tests examine the reports for some of them.
@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  /// If a check that is not meant for the fault fails first, the next seed is tried.
  @Test(arguments: Planting.all.filter { $0.checks.contains(.linearizability) }.map(\.name))
  func aViolationOfLinearizabilityHasAWitness(name: String) throws {
    let planting = try #require(Planting.all.first { $0.name == name })
    let profile = try #require(SimulationProfile.named(planting.profile))
    var unexpected: [String] = []
    for seed in Planting.firstSeed(of: name)..<Planting.firstSeed(of: name) + 400 {
      var options = SimulationOptions(seed: seed, profile: profile, seconds: 20)
      options.plant = name
      let report = try Simulation(options).run()
      guard let first = report.violations.first else { continue }
      guard planting.checks.contains(first.check) else {
        unexpected.append("seed \(seed): \(first.check)")
        continue
      }
      if first.check == .linearizability { #expect(first.witness != nil) }
      return
    }
    Issue.record("\(name) was not caught; other checks that failed: \(unexpected)")
  }

  /// A counter's bases are equal only because of the write fence and the epochs.
  @Test(arguments: [
    (APEngineFault.fenceIgnored, "ap-counter", Check.stableTime),
    (.epochIgnored, "ap-counter-lost", .admission), (.epochIgnored, "ap-siblings-lost", .admission),
  ])
  func aLateRecordIsCaught(fault: APEngineFault, name: String, check: Check) throws {
    let profile: SimulationProfile = try #require(SimulationProfile.named(name))
    let isCaught: Bool = try (1...UInt64(100)).contains { seed in
      var options = SimulationOptions(seed: seed, profile: profile, seconds: 20)
      options.plant = fault.name
      return try Simulation(options).run().violations.first?.check == check
    }
    #expect(isCaught)
  }

  /// The simulator's own checks notice the lost effects first, so the run must continue past them.
  @Test func theBackgroundComparisonFindsAReplicaThatLosesEffects() throws {
    var options = SimulationOptions(seed: 1, profile: .cp, seconds: 10)
    options.plant = StateFault.entrySkippedOnOneReplica.name
    options.stopsAtViolation = false
    let simulation = try Simulation(options)
    _ = simulation.run()
    let alarms = simulation.nodes.compactMap { $0.process.withCore { $0.divergenceAlarm } ?? nil }
    #expect(alarms.contains { $0.message.contains("the state on n2 differs") })
  }
}
