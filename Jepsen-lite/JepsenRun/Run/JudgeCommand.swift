internal import JepsenCheck
internal import JepsenCluster
internal import JepsenHistory
package import JepsenSupport
package import KVCommandLine

/// `jepsen-lite judge DIR`: repeats a run's workload checks on its recorded history, and prints the
/// saved verdicts that required live nodes.
package enum JudgeCommand: HarnessCommand {
  package static let spec = CommandSpec(
    "jepsen-lite judge", "check the recorded history of a run again",
    examples: [("jepsen-lite judge runs/first", "repeat the checks of that run")],
    positionals: [
      Positional(
        "DIR", "output directory of a run, or a keyspace's subdirectory in the output of compare")
    ],
    flags: [],
    notes: [
      "Checks that need running nodes are not repeated; their saved verdicts are printed.",
      "exit codes: the same as for run",
    ])

  package static func execute(_ arguments: [String]) throws -> HarnessExit {
    let verdicts = try check(try spec.settings(arguments).positionals[0])
    for verdict in verdicts {
      Terminal.show(RunCommand.line(verdict, isTerminal: Console.isOutputTerminal))
    }
    let status = Verdict.Status(of: verdicts)
    Terminal.show(status.rawValue.uppercased())
    return HarnessExit(status)
  }

  static func check(_ folder: String) throws -> [Verdict] {
    let stored = try StoredRun(folder: folder)
    guard let finalFrom = stored.finalNanoseconds else {
      throw SystemProblem("the run in \(folder) ended before its final reads: run it again")
    }
    let history = try CheckInput.read("\(folder)/history.jsonl", ReadingOptions())
    return RunChecker(history.operations, finalFrom: finalFrom).verdicts(of: stored.workload.checks)
      + stored.liveVerdicts
  }
}
