internal import Glibc
internal import JepsenHistory

/// `jepsen-lite judge DIR`: repeats all checks of a run on the files in its directory.
package enum JudgeCommand {
  private static let help = """
    usage: jepsen-lite judge DIR
    Judges the run in DIR once more, from its history: with the checks of its
    workload, as `run` did. What was found by asking its nodes is repeated as it
    was found then. DIR may also be one keyspace of a comparison.
    exit codes: as those of `run`
    """

  package static func run(_ arguments: [String]) -> SimulationCommand.ExitCode {
    if arguments == ["--help"] || arguments == ["-h"] {
      SimulationCommand.show(help)
      return .passed
    }
    guard arguments.count == 1, let folder = arguments.first, !folder.hasPrefix("-") else {
      let option = arguments.first { $0.hasPrefix("-") }
      SimulationCommand.say(
        (option.map { "jepsen-lite judge has no option \($0)" }
          ?? "jepsen-lite judge takes the folder of one run") + "\n" + help)
      return .usage
    }
    do throws(SystemProblem) {
      let verdicts = try judge(folder)
      let isForPerson = isatty(STDOUT_FILENO) == 1
      for verdict in verdicts {
        SimulationCommand.show(RunCommand.line(verdict, isForPerson: isForPerson))
      }
      let status = Verdict.Status(of: verdicts)
      SimulationCommand.show(status.rawValue.uppercased())
      return CheckCommand.exitCode(status)
    } catch {
      SimulationCommand.say(RunCommand.wrapped("jepsen-lite judge: \(error)"))
      return .usage
    }
  }

  static func judge(_ folder: String) throws(SystemProblem) -> [Verdict] {
    let stored = try StoredRun(folder: folder)
    guard let finalFrom = stored.finalNanoseconds else {
      throw SystemProblem("the run in \(folder) was cut off before its last reads: run it again")
    }
    let history: RecordedHistory
    do throws(CheckInput.Failure) {
      history = try CheckInput.read("\(folder)/history.jsonl", ReadingOptions())
    } catch {
      throw SystemProblem(error.text)
    }
    return Judge(history.operations, finalFrom: finalFrom).verdicts(of: stored.workload.checks)
      + stored.asked
  }
}
