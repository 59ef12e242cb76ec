import KVCommandLine
import TestSupport
import Testing

@testable import JepsenCheck
@testable import JepsenCrash
@testable import JepsenRun
@testable import JepsenSimulation
@testable import JepsenSupport

/// Tests the rules that all commands of `jepsen-lite` share.
@Suite(.ownProcess) struct CommandLineTests {
  @Test func everyCommandHasHelpThatFitsTheScreenAndRejectsAnUnknownFlag() async {
    let commands: [any HarnessCommand.Type] = [
      RunCommand.self, ComparisonCommand.self, StageCommand.self, ReplayCommand.self,
      JudgeCommand.self, CheckCommand.self, SimulationCommand.self, SelfTestCommand.self,
      MovesCommand.self, GossipCommand.self, BenchCommand.self, CrashCommand.self,
    ]
    for command in commands {
      for line in command.help.split(separator: "\n") { #expect(line.count <= 80, "\(line)") }
      #expect(await command.run(["--nonsense"]) == .usage)
    }
  }

  @Test func aLaterFlagOverridesAnEarlierOne() throws {
    #expect(try CrashArguments(["--rate", "5", "--rate", "7"]).rate == 7)
    #expect(try SimulationArguments(["--seeds", "1..5", "--replay", "9"]).seeds == 9...9)
    #expect(try SimulationArguments(["--replay", "9", "--seeds", "1..5"]).seeds == 1...5)
    let files = ["a": "rate = 1\nnodes = 5\nrate = 2", "b": "rate = 3"]
    let run = try RunArguments(["--out", "x", "--config", "a", "--config", "b"]) { files[$0] }
    #expect(run.rate == 3 && run.nodes == 5)
  }

  @Test func aValueOfCheckIsNotMistakenForAHelpRequest() async {
    #expect(await CheckCommand.run(["no-such-file", "--initial", "-h"]) == .usage)
  }

  /// `init()` and the flags declare the defaults separately.
  @Test func theSimulationHasOneSetOfDefaults() throws {
    #expect("\(try SimulationArguments([]))" == "\(SimulationArguments())")
  }
}
