internal import Glibc
internal import JepsenHistory
internal import JepsenReport
internal import KVCommandLine

/// `jepsen-lite compare`: compares how a cp keyspace and ap keyspaces behave under the same faults.
package enum ComparisonCommand {
  package static func run(_ arguments: [String]) async -> SimulationCommand.ExitCode {
    if arguments.contains("--help") || arguments.contains("-h") {
      SimulationCommand.show(ComparisonArguments.help)
      return .passed
    }
    let parsed: ComparisonArguments
    do throws(RunArguments.Problem) {
      parsed = try ComparisonArguments(
        arguments, now: Console.time("%Y%m%d-%H%M%S"),
        readFile: { Scratch.exists($0) ? Scratch.read($0) : nil })
    } catch {
      SimulationCommand.printError(
        RunCommand.wrapped(error.text) + "\nsee jepsen-lite compare --help for usage")
      return .usage
    }
    let folder: RunFolder
    let system: KVSystem
    do throws(SystemProblem) {
      var settings = KVSystem.Settings()
      settings.bin = parsed.load.bin
      settings.keyspaces = parsed.columns.map(\.keyspace)
      system = try KVSystem(nodes: parsed.load.nodes, settings: settings)
      if let problem = RunPlan.problem(parsed.load, system) { throw SystemProblem(problem) }
      folder = try RunFolder(
        parsed.load.out, command: parsed.command, replacing: parsed.load.replacesRun,
        schedule: parsed.load.schedule)
    } catch {
      SimulationCommand.printError(RunCommand.wrapped(error.description))
      return .usage
    }
    let record: ComparisonRecord
    do {
      record = try await ComparisonPlan(arguments: parsed, system: system, folder: folder)
        .execute()
    } catch {
      SimulationCommand.printError(RunCommand.wrapped("\(error)"))
      await system.close()
      return .invalid
    }
    await system.close()
    return conclude(record, parsed, folder)
  }

  private static func conclude(
    _ record: ComparisonRecord, _ arguments: ComparisonArguments, _ folder: RunFolder
  ) -> SimulationCommand.ExitCode {
    let text = Report.text(record)
    var isComplete = true
    for (name, content) in [
      ("report.html", Report.html(record)), ("report.txt", text),
      ("summary.json", Report.summaryJSON(record)),
      (StoredRun.schedule, RunReports.schedule(record.run.faults)),
    ] where !folder.write(name, content) {
      isComplete = false
    }
    SimulationCommand.show(text)
    SimulationCommand.printError(
      isComplete ? "report: \(folder.file("report.html"))" : "the report could not be written")
    if record.run.status == .passed {
      for node in 1...arguments.load.nodes {
        Scratch.remove(folder.file("node-\(node)"))
        Scratch.remove(folder.file("faults-\(node)"))
      }
    }
    return isComplete ? CheckCommand.exitCode(record.run.status) : .invalid
  }
}
