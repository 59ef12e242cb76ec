internal import JepsenCluster
internal import JepsenHistory
package import JepsenSupport
internal import KVBase
package import KVCommandLine
internal import KVText

/// `jepsen-lite crash`: runs crash scenarios against real nodes through the real client library and
/// reports the results.
package enum CrashCommand: HarnessCommand {
  package static let acceptsHelpAsValue = true
  package static let spec = CommandSpec(
    "jepsen-lite crash",
    "start three local nodes, apply load through the client library, inject failures, and check "
      + "the results that the clients observed",
    examples: [("jepsen-lite crash --scenario wipe", "run one scenario")],
    flags: [
      Flag("scenario", value: "S", default: "all", CrashScenario.choices),
      Flag(
        "rounds", value: "N",
        "number of rounds of the leader-kill scenario (default: 50); the term and kill-all "
          + "scenarios run N/5 rounds, or N if run alone"
      ),
      Flag("bin", value: "DIR", "directory of kvnode (default: that of jepsen-lite)"),
      Flag("dir", value: "DIR", "directory for the nodes' data and logs (default: temporary)"),
      Flag("clients", value: "N", default: "8", "number of background writers"),
      Flag("rate", value: "N", default: "100", "operations per second for each writer"),
      Flag("value-bytes", value: "N", default: "128", "size of the written values"),
      Flag("base-port", value: "N", default: "17401", "first of three consecutive ports"),
      Flag("down", value: "MS", default: "2000", "how long a killed node stays down"),
      Flag("limit", value: "MS", default: "1000", "longest acceptable outage"),
      Flag("seed", value: "N", default: "1", "random seed for keys, values and malformed input"),
      Flag(
        "log-keep", value: "B", "log size that nodes retain for lagging followers, such as 1MiB"),
      Flag(
        "linearizable-reads", value: "K", default: "read-index",
        "how nodes serve these reads: read-index or lease"),
      Flag(
        "plant", value: "rollback",
        "self-test for kill-all: restore old data directories after each kill; the run must then "
          + "report a violation"
      ),
      Flag(
        "output", short: "o", value: "FORM", default: "simple",
        "simple for a text summary, or json for one JSON object"),
    ],
    notes: ["exit codes: 0 passed, 1 violated, 2 usage, 4 invalid run"])

  package static func execute(_ words: [String]) async throws -> HarnessExit {
    let arguments = try CrashArguments(words)
    guard let directory = arguments.directory ?? Scratch.make(), Scratch.makeDirectory(directory)
    else {
      throw UsageError("can't create the directory for data and logs: specify one with --dir")
    }
    var reports: [CrashReport] = []
    for scenario in arguments.scenarios {
      var report = CrashReport(scenario)
      do {
        try await run(arguments, in: "\(directory)/\(scenario.rawValue)", &report)
      } catch let violation as CrashViolation {
        report.violated(violation.text)
      } catch {
        report.proves(nothing: "\(error)")
      }
      if !arguments.isJSON { Terminal.show(report.text) }
      reports.append(report)
    }
    let verdict = CrashReport.verdict(of: reports)
    let json = JSON.object([
      "verdict": .text(verdict.rawValue), "scenarios": .array(reports.map(\.json)),
    ])
    Terminal.show(arguments.isJSON ? json.line : verdict.rawValue.uppercased())
    if arguments.directory == nil, verdict == .passed {
      Scratch.remove(directory)
    } else {
      Terminal.printError("node data and logs are in \(directory.escaped)")
    }
    return HarnessExit(verdict)
  }

  private static func run(
    _ arguments: CrashArguments, in directory: String, _ report: inout CrashReport
  ) async throws {
    if Scratch.exists(directory) {
      guard Scratch.exists("\(directory)/node-1.log") else {
        throw ClusterFailure(
          "\(directory) exists and is not from an earlier run: choose another --dir")
      }
      Scratch.remove(directory)
    }
    let fileLimits = report.scenario == .badInput ? try BadInput.prepareFileLimits() : [:]
    var cluster = try CrashCluster(arguments, directory: directory, fileLimits: fileLimits)
    do {
      try await cluster.startAll()
      let stalls = cluster.local.stalls
      let stalledBefore = stalls.account.stalled
      defer { report.excuseDelays(after: stalls.account.stalled - stalledBefore) }
      switch report.scenario {
      case .leaderKill, .term: try await LeaderFault.run(arguments, cluster, &report)
      case .killAll: try await KillAll.run(arguments, cluster, &report)
      case .twoDown: try await TwoDown.run(arguments, cluster, &report)
      case .wipe: try await Wipe.run(arguments, cluster, &report)
      case .badInput: try await BadInput.run(arguments, cluster, &report)
      case .sessions: try await SessionAttack.run(arguments, cluster, &report)
      }
      try cluster.checkRunning()
    } catch {
      await cluster.stopAll()
      throw error
    }
    await cluster.stopAll()
  }
}
