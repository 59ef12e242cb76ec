import Foundation
import JepsenSupport
import KVCommandLine
import KVSimulator
import TestSupport
import Testing

@testable import JepsenSimulation

@Suite(.ownProcess) struct SimulationCommandTests {
  private func problem(_ arguments: String) -> String? {
    do throws(UsageError) {
      _ = try SimulationArguments(arguments.split(separator: " ").map(String.init))
      return nil
    } catch {
      return error.description
    }
  }

  @Test func argumentsAreRead() throws {
    let parsed = try SimulationArguments([
      "--seeds", "3..17", "--seconds", "5", "--profile", "lease", "--jobs", "1", "--nodes", "5",
    ])
    #expect(parsed.seeds == 3...17 && parsed.seconds == 5 && parsed.profile == "lease")
    #expect(parsed.jobs == 1 && parsed.nodes == 5 && !parsed.isReplay)
    let replay = try SimulationArguments(["--replay", "9", "--trace"])
    #expect(replay.seeds == 9...9 && replay.isReplay && replay.isTraced && replay.jobs == 1)
    #expect(
      parsed.replayCommand(seed: 4)
        == "jepsen-lite sim --seconds 5 --profile lease --nodes 5 --replay 4")
    let few = try SimulationArguments(["--replay", "9", "--faults", "2,5:40", "--variant", "3"])
    #expect(few.faults?.text == "2,5:40" && few.variant == 3 && !few.shrinks)
    #expect(
      few.replayCommand(seed: 9, faults: few.faults, variant: 3)
        == "jepsen-lite sim --seconds 60 --profile cp --faults 2,5:40 --variant 3 --replay 9")
  }

  @Test(arguments: [
    "--seeds", "--seeds 5..1", "--seeds 1...3x", "--seeds a..b", "--seconds 0", "--profile no",
    "--nodes 4", "--trace", "--what", "--jobs 0", "--faults 3", "--replay 1 --faults 3,2",
    "--variant 2", "--replay 1 --variant x",
  ])
  func invalidArgumentsAreRefused(arguments: String) {
    #expect(problem(arguments) != nil)
  }

  @Test func exitCodes() async {
    #expect(await SimulationCommand.run(["--nonsense"]) == .usage)
    #expect(await SimulationCommand.run(["--help"]) == .passed)
    #expect(await SimulationCommand.run(["--profiles"]) == .passed)
    #expect(
      SimulationArguments.profileLines.allSatisfy { !$0.hasSuffix(" ") && $0.utf8.count < 100 })
    #expect(
      await SimulationCommand.run(["--seeds", "1..1", "--seconds", "3", "--profile", "calm"])
        == .passed)
    if Planting.all.isEmpty {
      #expect(await SimulationCommand.run(["--plant", "list"]) == .usage)
    }
  }

  private func report(
    definite: UInt64, unknown: UInt64, injected: UInt64 = 0, bit: UInt64 = 0
  ) throws -> SimulationReport {
    var report = try Simulation(SimulationOptions(seed: 1, profile: .cp, seconds: 1)).run()
    report.counts.definite = definite
    report.counts.unknown = unknown
    report.counts.refusals = 0
    report.faults[FaultKind.crash.index].injected = injected
    report.faults[FaultKind.crash.index].effective = bit
    return report
  }

  @Test(.fullOnly) func runsThatProveNothingAreInvalid() throws {
    var good = SimulationSummary()
    good.add(try report(definite: 500, unknown: 20, injected: 9, bit: 1))
    #expect(good.problems == [])
    var mute = SimulationSummary()
    mute.add(try report(definite: 20, unknown: 500))
    #expect(mute.problems.count == 1)
    var toothless = SimulationSummary()
    toothless.add(try report(definite: 500, unknown: 20, injected: 9, bit: 0))
    #expect(toothless.problems == ["fault crash was injected 9 times and never took effect"])
    var missing = SimulationSummary()
    missing.add(try report(definite: 500, unknown: 20, injected: 30, bit: 9))
    #expect(missing.problems == ["fault crash was injected 30 times but took effect only 9 times"])
    // Only reads had definite outcomes, because every add was refused.
    var useless = try report(definite: 500, unknown: 20, injected: 9, bit: 1)
    useless.counts.kinds[OperationKind.add.index].tried = 100
    useless.counts.kinds[OperationKind.add.index].succeeded = 0
    var refused = SimulationSummary()
    refused.add(useless)
    #expect(refused.problems == ["only 0 of 100 add operations succeeded"])
    var hoarding = SimulationSummary()
    hoarding.add(try report(definite: 10_000, unknown: 20, injected: 9, bit: 1))
    #expect(hoarding.problems == ["compaction is untested: none occurred in 10000 operations"])
    // Without faults no replica lags, so no snapshot is expected.
    for (injected, problems) in [
      (9, ["snapshots are untested: none was installed in 10000 operations"]), (0, []),
    ] as [(UInt64, [String])] {
      var compacted = try report(definite: 10_000, unknown: 20)
      compacted.faults = FaultKind.allCases.map { _ in FaultCount() }
      compacted.faults[FaultKind.crash.index].injected = injected
      compacted.faults[FaultKind.crash.index].effective = injected
      compacted.counts.compactions = 100
      compacted.counts.snapshotsInstalled = 0
      var upToDate = SimulationSummary()
      upToDate.add(compacted)
      #expect(upToDate.problems == problems)
    }
  }

  /// Each process seeds its hashes differently, so a run that depended on hash order would differ.
  @Test(.fullOnly) func twoProcessesRunASeedIdentically() throws {
    let program = try TestProgram(
      TestProgram.path(of: "jepsen-lite"), ["sim", "--replay", "21", "--seconds", "5", "--trace"])
    var outputs: [String] = []
    for _ in 0..<2 {
      // The last lines report real time.
      let lines = try program.run(errors: .inherited).text.split(separator: "\n")
      outputs.append(lines.prefix { !$0.hasPrefix("1 runs") }.joined(separator: "\n"))
    }
    #expect(outputs[0].count > 10_000)
    #expect(outputs[0] == outputs[1])
  }
}
