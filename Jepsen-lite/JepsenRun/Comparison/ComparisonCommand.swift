internal import JepsenCluster
internal import JepsenHistory
internal import JepsenReport
package import JepsenSupport
package import KVCommandLine

/// `jepsen-lite compare`: compares how a cp keyspace and ap keyspaces behave under the same faults.
package enum ComparisonCommand: HarnessCommand {
  package static let spec = CommandSpec(
    "jepsen-lite compare",
    "apply the same load and the same faults to a cp keyspace and several ap keyspaces in one "
      + "cluster, and report the availability and consistency of each",
    examples: [
      ("jepsen-lite compare --partition n3", "isolate n3 for a minute"),
      ("jepsen-lite compare bridge", "apply the faults of a ready-made test"),
    ],
    positionals: [Scenario.positional],
    flags: [
      Flag(
        "partition", value: "G",
        "network partition to inject: one side ('n3') or both sides ('n1,n2/n3'); the default "
          + "isolates the last node"
      ),
      Flag(
        "seconds", value: "S", default: "60",
        "duration of the network partition or the nemeses, such as 90 or 5m"),
      Flag(
        "schedule", value: "FILE",
        "read faults from a file instead: 'at 10 s: cut n3 for 5 s' (see "
          + "Jepsen-lite/docs/schedules.md); the load lasts until 10 s after the last fault, or "
          + "for --seconds if that is longer"
      ),
      Flag("nemesis", value: "N,…", "use these nemeses instead: see jepsen-lite run --help"),
      Flag(
        "levels", value: "L,…", default: "quorum,one,siblings,mergeable",
        "ap keyspaces to compare with cp: quorum, one, sloppy, siblings, mergeable, all; "
          + "--levels cp runs cp alone; a scenario that sets sloppy adds it to the default"),
      Flag(
        "rate", value: "N", default: "150",
        "operations per second in each keyspace; 0 means no limit"),
      Flag("clients", value: "N", "clients per keyspace (default: two per node)"),
      Flag("nodes", value: "N", default: "3", "number of nodes, at most 7"),
      RunCommand.replicationFlag,
      Flag(
        "timeout", value: "S", default: RunArguments.defaultTimeout, "timeout of each operation"),
      RunCommand.tlsFlag,
      RunCommand.firstPortFlag,
      Flag("seed", value: "N", default: "1", "random seed"),
      Flag(
        "out", value: "DIR",
        "output directory (default: comparison-TIME, or runs/compare-NAME-TIME with a scenario)"),
      Flag("force", "overwrite an earlier comparison in the output directory"),
      Flag("bin", value: "DIR", "directory of kvnode (default: that of jepsen-lite)"),
    ],
    notes: [
      "Each client belongs to one node and is on that node's side of a network partition.",
      "Writes report.html, report.txt, summary.json and schedule.txt to the output directory, "
        + "plus one directory per keyspace that jepsen-lite judge can check again.",
      "exit codes: 0 all guarantees held, 1 violated, 2 usage, 3 unknown, 4 invalid",
    ])

  package static func execute(_ arguments: [String]) async throws -> HarnessExit {
    let parsed = try ComparisonArguments(
      arguments, now: RunCommand.folderTime, readFile: RunCommand.read)
    var settings = KVSystem.Settings()
    settings.bin = parsed.load.bin
    settings.usesTLS = parsed.load.usesTLS
    settings.replication = parsed.load.replication
    settings.keyspaces = parsed.columns.map(\.keyspace)
    let system = try KVSystem(nodes: parsed.load.nodes, settings: settings)
    if let problem = RunPlan.problem(parsed.load, system) { throw UsageError(problem) }
    let folder = try RunFolder(
      parsed.load.out, command: parsed.command, replacing: parsed.load.replacesRun,
      schedule: parsed.load.schedule)
    for remark in parsed.load.remarks { Terminal.printError(remark) }
    PortSequence.start(at: parsed.load.firstPort)
    let record: ComparisonRecord
    do {
      record = try await ComparisonPlan(arguments: parsed, system: system, folder: folder)
        .execute()
    } catch {
      Terminal.printError(Terminal.wrapped("\(error)"))
      await system.close()
      return .invalid
    }
    await system.close()
    return conclude(record, parsed, folder)
  }

  private static func conclude(
    _ record: ComparisonRecord, _ arguments: ComparisonArguments, _ folder: RunFolder
  ) -> HarnessExit {
    let text = Report.text(record)
    var isComplete = true
    for (name, content) in [
      ("report.html", Report.html(record)), ("report.txt", text),
      ("summary.json", Report.summaryJSON(record)),
      (StoredRun.schedule, RunReports.schedule(record.run.faults)),
    ] where !folder.write(name, content) {
      isComplete = false
    }
    Terminal.printError("")
    Terminal.show(text)
    Terminal.printError(
      isComplete ? "report: \(folder.file("report.html"))" : "the report could not be written")
    if record.run.status == .passed {
      for node in 1...arguments.load.nodes {
        Scratch.remove(folder.file("node-\(node)"))
        Scratch.remove(folder.file("faults-\(node)"))
      }
    }
    return isComplete ? HarnessExit(record.run.status) : .invalid
  }
}
