internal import Glibc
internal import JepsenHistory

/// `jepsen-lite run`: runs a workload against real node processes under faults and prints the
/// verdicts.
package enum RunCommand {
  package static func run(_ arguments: [String]) async -> SimulationCommand.ExitCode {
    if arguments.contains("--help") || arguments.contains("-h") {
      SimulationCommand.show(RunHelp.text(nemeses: NemesisCatalog.all))
      return .passed
    }
    do throws(RunArguments.Problem) {
      return await run(try RunArguments(arguments, readFile: read))
    } catch {
      SimulationCommand.printError(wrapped(error.text) + "\nsee jepsen-lite run --help for usage")
      return .usage
    }
  }

  private static func read(_ path: String) -> String? {
    Scratch.exists(path) ? Scratch.read(path) : nil
  }

  static func run(_ arguments: RunArguments) async -> SimulationCommand.ExitCode {
    let folder: RunFolder
    let system: any SystemUnderTest
    do throws(SystemProblem) {
      system = try makeSystem(arguments)
      if let problem = RunPlan.problem(arguments, system) { throw SystemProblem(problem) }
      folder = try RunFolder(
        arguments.out, command: arguments.command, replacing: arguments.replacesRun,
        schedule: arguments.schedule)
    } catch {
      SimulationCommand.printError(wrapped(error.description))
      return .usage
    }
    let record: RunRecord
    do {
      record = try await RunPlan(arguments, system, folder).execute()
    } catch {
      SimulationCommand.printError(wrapped("\(error)"))
      await system.close()
      return .invalid
    }
    await system.close()
    return conclude(record, arguments, folder)
  }

  private static func makeSystem(
    _ arguments: RunArguments
  ) throws(SystemProblem) -> any SystemUnderTest {
    switch arguments.system {
    case .etcd: return try EtcdSystem(nodes: arguments.nodes, bin: arguments.bin ?? "")
    case .kvnode:
      var settings = KVSystem.Settings()
      settings.bin = arguments.bin
      settings.reads = arguments.reads
      settings.logKeep = arguments.logKeep
      settings.plant = arguments.plant
      settings.keyspaces = [arguments.keyspace]
      // If membership changes are the only faults, let the client library choose the coordinators.
      // The harness then does not retry a refused call on another node, so the cost of replica
      // moves is measured as an application would see it.
      settings.rotatesCoordinators =
        MemberChanges(arguments).all.isEmpty || !arguments.faultNemeses.isEmpty
      return try KVSystem(nodes: arguments.nodes, settings: settings)
    }
  }

  // MARK: Reporting

  private static func conclude(
    _ record: RunRecord, _ arguments: RunArguments, _ folder: RunFolder
  ) -> SimulationCommand.ExitCode {
    let written = RunReports.write(record, folder)
    let isTerminal = isatty(STDOUT_FILENO) == 1
    for verdict in record.verdicts {
      SimulationCommand.show(line(verdict, isTerminal: isTerminal))
    }
    SimulationCommand.show(record.status.rawValue.uppercased())
    SimulationCommand.printError(
      written ? "report: \(folder.file("report.html"))" : "the report could not be written")
    if record.status == .passed, !arguments.keepsData {
      for node in 1...MemberChanges(arguments).nodes {
        Scratch.remove(folder.file("node-\(node)"))
        Scratch.remove(folder.file("faults-\(node)"))
      }
    }
    switch record.status {
    case .passed: return written ? .passed : .invalid
    case .violated: return .violated
    case .unknown: return .unknown
    case .invalid: return .invalid
    }
  }

  /// Wraps text at spaces to 80 columns. Longer words are not split.
  static func wrapped(_ text: String, indent: Int = 0) -> String {
    var lines: [String] = [""]
    for word in text.split(separator: " ", omittingEmptySubsequences: false) {
      let line = lines[lines.count - 1]
      if line.isEmpty {
        lines[lines.count - 1] = String(word)
      } else if line.count + 1 + word.count <= 80 {
        lines[lines.count - 1] = line + " " + word
      } else {
        lines.append(String(repeating: " ", count: indent) + word)
      }
    }
    return lines.joined(separator: "\n")
  }

  /// Formats a verdict, wrapped to 80 columns. A passed verdict stays on one line if the output is
  /// not a terminal.
  static func line(_ verdict: Verdict, isTerminal: Bool = true) -> String {
    let status = verdict.statusLabel
    let text =
      status + String(repeating: " ", count: max(1, 9 - status.count)) + verdict.name + ": "
      + verdict.text
    return verdict.status == .passed && !isTerminal ? text : wrapped(text, indent: 9)
  }
}
