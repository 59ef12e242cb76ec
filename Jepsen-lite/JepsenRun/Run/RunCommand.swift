internal import JepsenCluster
internal import JepsenHistory
internal import JepsenReport
package import JepsenSupport
internal import KVCommand
package import KVCommandLine
internal import KVLoop

/// `jepsen-lite run`: runs a workload against real node processes under faults and prints the
/// verdicts.
package enum RunCommand: HarnessCommand {
  static let tlsFlag = Flag(
    "tls", "make the nodes require TLS and authentication, with temporary certificates")
  static let replicationFlag = Flag(
    "replication", value: "R",
    "replicas of each key; kvnode itself defaults to 3 (default: one per node, up to 7, or up to 3 "
      + "with a sloppy keyspace)")

  static let firstPortFlag = Flag(
    "first-port", value: "PORT",
    "use consecutive ports from this one for the nodes, their other ports and the proxies "
      + "(default: any free ports)")

  /// Returns the value of `replicationFlag`.
  static func replication(in settings: Settings, nodes: Int) throws(UsageError) -> Int? {
    let factor = try settings.integer("replication", in: MapLimits.replicationFactors)
    if let factor, factor > nodes {
      throw UsageError("--replication \(factor) needs \(factor) nodes: add --nodes \(factor)")
    }
    return factor
  }

  package static let spec = CommandSpec(
    "jepsen-lite run",
    "start local nodes, apply load through proxies, inject faults, and check the results that the "
      + "clients observed",
    examples: [
      ("jepsen-lite run isolated-node", "run a ready-made test"),
      ("jepsen-lite run --partition n3 --workload bank", "isolate n3 for a minute"),
      (
        "jepsen-lite run --nemesis kill-leader --out runs/first",
        "test registers while leaders are killed"
      ),
    ],
    positionals: [Scenario.positional],
    flags: [
      Flag(
        "out", value: "DIR",
        "output directory (default: runs/NAME-TIME with a scenario or --partition, otherwise "
          + "required)"),
      Flag("workload", value: "W", default: "register", "client workload; see below"),
      Flag("nemesis", value: "N,…", default: "none", "faults to inject; see below"),
      Flag(
        "partition", value: "G",
        "inject one network partition instead, which lasts --seconds, with 10 s of load before and "
          + "after it: one side ('n3') or both sides ('n1,n2/n3')"),
      Flag(
        "local-clients",
        "place each client at a node, so that it is cut off with that node (default: on with a "
          + "scenario or --partition)"),
      Flag("groups", value: "G", "sides for the partition nemesis, such as n1,n2/n3"),
      Flag("schedule", value: "FILE", "read faults from a file instead: 'at 10 s: cut n3 for 5 s'"),
      Flag(
        "seconds", value: "S", default: "60",
        "duration of the load, such as 90 or 5m; membership changes may extend it"),
      Flag(
        "rate", value: "N", default: "200",
        "operations per second across all clients; 0 means no limit"),
      Flag("clients", value: "N", default: "10", "number of clients"),
      Flag("nodes", value: "N", default: "3", "number of nodes"),
      replicationFlag,
      Flag("zones", value: "ZONE,…", "the zone of each node, including the nodes that join"),
      Flag("seed", value: "N", default: "1", "random seed for the load and the faults"),
      Flag("keys", value: "N", "number of keys in use; the default depends on the workload"),
      Flag(
        "timeout", value: "S", default: RunArguments.defaultTimeout, "timeout of each operation"),
      Flag(
        "min-rate", value: "N",
        "the run is invalid if fewer operations complete per second (default: rate / 5, or 10 "
          + "with --rate 0)"
      ),
      Flag("system", value: "S", default: "kvnode", "system under test: kvnode or etcd"),
      Flag("bin", value: "DIR", "directory of the node executable (default: that of jepsen-lite)"),
      Flag(
        "reads", value: "K", default: "read-index",
        "kvnode's linearizable reads: read-index or lease"),
      Flag("mode", value: "M", default: "cp", "mode of the keyspace under test: cp or ap"),
      Flag("level", value: "L", default: "quorum", "consistency level for ap: one, quorum or all"),
      Flag(
        "conflict", value: "C", default: "lww",
        "conflict policy for ap: lww, siblings, counter or set; the last "
          + "two select the workload of the same name"),
      Flag("sloppy", "with --level one, let any node accept writes"),
      Flag(
        "via", value: "P",
        "send the workload through a front end of kvnode instead of the client library: http, "
          + "redis or etcd. With redis, --timeout defaults to \(RunArguments.redisTimeoutSeconds)"),
      Flag(
        "redeliver",
        "with the workload queue, start the nodes with --redis-redeliver and allow no lost job"),
      tlsFlag,
      firstPortFlag,
      Flag(
        "workers", value: "N,…", "workers of each kvnode; each start takes the next number"),
      Flag("log-keep", value: "B", "amount of Raft log that each kvnode retains, such as 1MiB"),
      Flag(
        "plant", value: "NAME",
        "enable a deliberate bug to test the checks; needs a kvnode built with planted faults"),
      Flag("force", isSetting: false, "overwrite an earlier run in the output directory"),
      Flag("keep-data", "keep the nodes' data even if the run passes"),
      Flag(
        "config", value: "FILE", repeats: true, isSetting: false,
        "read 'flag = value' lines; command-line flags override them"),
    ],
    notes: [
      "Writes report.html, report.txt, summary.json, junit.xml, row.md, history.jsonl, "
        + "faults.jsonl, schedule.txt (the injected faults, for replay) and the nodes' logs to "
        + "the output directory.",
      "exit codes: 0 passed, 1 violated, 2 usage, 3 unknown, 4 invalid run",
    ])

  package static var help: String {
    var lines = [spec.help(environmentPrefix: nil), "workloads:"]
    for entry in WorkloadCatalog.all { lines += TextLayout.item("  \(entry.name)", entry.text) }
    lines += ["", "nemeses:"]
    for nemesis in NemesisCatalog.all {
      let nodes = nemesis.nodes > 3 ? " (\(nemesis.nodes) nodes)" : ""
      lines += TextLayout.item("  \(nemesis.name)", nemesis.text + nodes)
    }
    return lines.joined(separator: "\n") + "\n"
  }

  package static func execute(_ arguments: [String]) async throws -> HarnessExit {
    await run(try RunArguments(arguments, now: folderTime, readFile: read))
  }

  /// The current time, for the name of an output directory.
  static var folderTime: String { UTCTime.formatted("%Y%m%d-%H%M%S") }

  static func read(_ path: String) throws(UsageError) -> String? {
    Scratch.exists(path) ? try Console.readText(path) : nil
  }

  static func run(_ arguments: RunArguments) async -> HarnessExit {
    let folder: RunFolder
    let system: any SystemUnderTest
    do throws(SystemProblem) {
      system = try makeSystem(arguments)
      if let problem = RunPlan.problem(arguments, system) { throw SystemProblem(problem) }
      folder = try RunFolder(
        arguments.out, command: arguments.command, replacing: arguments.replacesRun,
        schedule: arguments.schedule)
    } catch {
      Terminal.printError(Terminal.wrapped(error.description))
      return .usage
    }
    for remark in arguments.remarks { Terminal.printError(remark) }
    if arguments.shortCommand != nil {
      // The stored command names this file. The injected faults replace it at the end.
      _ = folder.write(StoredRun.schedule, arguments.faults.map { "\($0)\n" }.joined())
    }
    PortSequence.start(at: arguments.firstPort)
    let record: RunRecord
    do {
      record = try await RunPlan(arguments, system, folder).execute()
    } catch {
      Terminal.printError(Terminal.wrapped("\(error)"))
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
      settings.workers = arguments.workers ?? []
      settings.usesTLS = arguments.usesTLS
      settings.frontEnd = arguments.frontEnd
      settings.redelivers = arguments.redelivers
      settings.plant = arguments.plant
      settings.keyspaces = [arguments.keyspace]
      settings.replication = arguments.replication
      settings.zones = arguments.zones
      settings.finalReplication = MemberChanges(arguments).factors.last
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
  ) -> HarnessExit {
    let written = RunReports.write(record, arguments, folder)
    Terminal.printError("")
    Terminal.show(Report.opening(record, network: RunReports.network(record, arguments)))
    for verdict in record.verdicts {
      Terminal.show(line(verdict, isTerminal: Console.isOutputTerminal))
    }
    Terminal.show(record.status.rawValue.uppercased())
    Terminal.printError(
      written ? "report: \(folder.file("report.html"))" : "the report could not be written")
    if record.status == .passed, !arguments.keepsData {
      for node in 1...MemberChanges(arguments).nodes {
        Scratch.remove(folder.file("node-\(node)"))
        Scratch.remove(folder.file("faults-\(node)"))
      }
    }
    return record.status == .passed && !written ? .invalid : HarnessExit(record.status)
  }

  /// Formats a verdict, wrapped to 80 columns. A passed verdict stays on one line if the output is
  /// not a terminal.
  static func line(_ verdict: Verdict, isTerminal: Bool = true) -> String {
    let status = verdict.statusLabel
    let text =
      status + String(repeating: " ", count: max(1, 9 - status.count)) + verdict.title + ": "
      + verdict.text
    return verdict.status == .passed && !isTerminal ? text : Terminal.wrapped(text, indent: 9)
  }
}
