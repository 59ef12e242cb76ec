import JepsenSupport
import KVBase
import KVSimulator
import TestSupport
import Testing

@testable import JepsenSimulation

/// `jepsen-lite sim` with a planted fault.
@Suite(.ownProcess, .enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  /// A failing schedule shrinks, and the printed command reproduces the same failure.
  @Test(arguments: [("deleteLostOnRestart", "disk"), ("voteWithoutComparingLogs", "network")])
  func plantedFaultsShrink(plant: String, profile: String) async throws {
    var arguments = SimulationArguments()
    arguments.seconds = 6
    arguments.profile = profile
    arguments.plant = plant
    arguments.isReplay = true
    let runner = SimulationRunner(arguments: arguments)
    var failing: SimulationReport?
    var seed: UInt64 = 0
    while failing == nil, seed < 40 {
      seed += 1
      let report = try await runner.run(seed, faults: nil, variant: 0)
      if report.violations.first?.check == .stateMachineSafety
        || report.violations.first?.check == .leaderCompleteness
      {
        failing = report
      }
    }
    let report = try #require(failing)
    var shrink = SimulationShrink(runner: runner, report: report)
    shrink.maximumTime = .seconds(3600)
    shrink.maximumRuns = 200
    let found = try #require(try await shrink.run())
    #expect(found.schedule.faults.kept.count <= 4)
    #expect(found.report.violations.first?.check == report.violations.first?.check)
    let lines = SimulationShrink.lines(found, of: report, arguments)
    let command = try #require(lines.last?.split(separator: "jepsen-lite sim ").last)
    let parsed = try SimulationArguments(command.split(separator: " ").map(String.init))
    let again = try await SimulationRunner(arguments: parsed)
      .run(parsed.seeds.lowerBound, faults: parsed.faults, variant: parsed.variant)
    #expect(again.traceHash == found.report.traceHash)
  }

  @Test func thePlantFlagSetsTheExitCode() async {
    #expect(await SimulationCommand.run(["--plant", "list"]) == .passed)
    #expect(await SimulationCommand.run(["--plant", "nonsense"]) == .usage)
    #expect(
      await SimulationCommand.run([
        "--plant", Planting.all[1].name, "--profile", Planting.all[1].profile, "--seeds", "1..4",
        "--seconds", "5", "--first", "--no-shrink",
      ]) == .violated)
  }

  @Test func anExpectedCheckCatchesAFault() throws {
    var report = try Simulation(
      SimulationOptions(seed: 1, profile: SimulationProfile(name: "calm"), seconds: 1)
    ).run()
    report.violations = [Violation(timeNanoseconds: 1, check: .sentBeforeDurable, what: "early")]
    #expect(
      SimulationCommand.plantedFaultVerdict(of: "skippedSync", report)
        == SimulationCommand.caught + "sent before durable")
  }
}
