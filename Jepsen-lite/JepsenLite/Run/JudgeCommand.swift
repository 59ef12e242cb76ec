internal import Glibc
internal import JepsenHistory

/// `jepsen-lite judge DIR`: repeats a run's workload checks on its recorded history, and prints the
/// saved verdicts that required live nodes.
package enum JudgeCommand {
  private static let help = """
    usage: jepsen-lite judge DIR
    Checks the recorded history of the run in DIR again, with the same workload
    checks as `run`. Checks that need running nodes are not repeated; their saved
    verdicts are printed. DIR may also be a keyspace's subdirectory in the output
    of `jepsen-lite compare`.
    exit codes: the same as for `run`
    """

  package static func run(_ arguments: [String]) -> SimulationCommand.ExitCode {
    if arguments == ["--help"] || arguments == ["-h"] {
      SimulationCommand.show(help)
      return .passed
    }
    guard arguments.count == 1, let folder = arguments.first, !folder.hasPrefix("-") else {
      let option = arguments.first { $0.hasPrefix("-") }
      SimulationCommand.printError(
        (option.map { "jepsen-lite judge has no option \($0)" }
          ?? "jepsen-lite judge takes one run directory") + "\n" + help)
      return .usage
    }
    do throws(SystemProblem) {
      let verdicts = try check(folder)
      let isTerminal = isatty(STDOUT_FILENO) == 1
      for verdict in verdicts {
        SimulationCommand.show(RunCommand.line(verdict, isTerminal: isTerminal))
      }
      let status = Verdict.Status(of: verdicts)
      SimulationCommand.show(status.rawValue.uppercased())
      return CheckCommand.exitCode(status)
    } catch {
      SimulationCommand.printError(RunCommand.wrapped("jepsen-lite judge: \(error)"))
      return .usage
    }
  }

  static func check(_ folder: String) throws(SystemProblem) -> [Verdict] {
    let stored = try StoredRun(folder: folder)
    guard let finalFrom = stored.finalNanoseconds else {
      throw SystemProblem("the run in \(folder) ended before its final reads: run it again")
    }
    let history: RecordedHistory
    do throws(CheckInput.Failure) {
      history = try CheckInput.read("\(folder)/history.jsonl", ReadingOptions())
    } catch {
      throw SystemProblem(error.text)
    }
    return RunChecker(history.operations, finalFrom: finalFrom).verdicts(of: stored.workload.checks)
      + stored.liveVerdicts
  }
}
