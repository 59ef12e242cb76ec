internal import Glibc
internal import KVBase
internal import KVClient
internal import KVLoop

/// The `leader-kill` and `term` scenarios: sends SIGKILL or SIGTERM to each node in rotation under
/// load, and measures how long the partitions that the node led are unavailable.
enum LeaderFault {
  enum Kind { case kill, term }

  private struct Times {
    var overall: [UInt64] = []
    var worst: [UInt64] = []
    var before: [UInt64] = []
    var toExit: [UInt64] = []
    var caughtUp: [UInt64] = []
    var bySnapshot = 0
    var probed = 0
    var failed = 0
    var failures: [String] = []
  }

  private static let warmUp: UInt64 = 600
  /// A round is invalid if fewer operations than this succeeded before the fault. Only the
  /// operations of the client that measures the outage (`Probe`) count.
  private static let minimumSuccesses = 200

  static func run(
    _ kind: Kind, _ arguments: CrashArguments, _ cluster: CrashCluster, _ report: inout CrashReport
  ) async throws {
    let rounds = arguments.rounds(of: report.scenario)
    try await cluster.startAll()
    let crew = try BackgroundWriters(arguments, endpoints: cluster.endpoints)
    let probe = try Probe(endpoints: cluster.endpoints)
    let reader = try Client(endpoints: cluster.endpoints)
    var random = SeededRandom(seed: arguments.seed)
    var times = Times()
    crew.start()
    for round in 1...rounds {
      // Add jitter so that the fault is not synchronized with the heartbeat interval.
      let extra = random.below(100)
      try await self.round(
        round, of: rounds, kind, arguments, cluster, probe, reader, warmUp + extra, &times, &report)
    }
    await crew.stop()
    for problem in try await crew.readBack(endpoints: cluster.endpoints) {
      report.violated(problem)
    }
    await crew.close()
    await reader.close()
    probe.close()
    conclude(kind, arguments, rounds, crew, times, &report)
  }

  private static func round(
    _ round: Int, of rounds: Int, _ kind: Kind, _ arguments: CrashArguments,
    _ cluster: CrashCluster, _ probe: Probe, _ reader: Client, _ warmUp: UInt64,
    _ times: inout Times, _ report: inout CrashReport
  ) async throws {
    try await cluster.waitUntilBalanced()
    let victim = CrashCluster.nodes[round % CrashCluster.nodes.count]
    let led = await cluster.leaders().dropFirst().enumerated().filter { $0.element == victim }
      .map(\.offset)
    guard !led.isEmpty else {
      throw CrashFailure("node \(victim) leads no partition, so there is no failover to measure")
    }
    let plan = Probe.Plan(round: round, partitions: led, of: cluster.placement.count)
    let process = try cluster.process(victim)
    let eventsAt = Scratch.size(cluster.events(of: victim))
    probe.start(plan)
    let probedFrom = SystemClock.instant()
    try await Task.sleep(for: .milliseconds(warmUp))
    let faultAt = SystemClock.instant()
    process.send(kind == .kill ? SIGKILL : SIGTERM)
    let status = await process.waitForExit(within: .seconds(20))
    times.toExit.append((SystemClock.instant() - faultAt).nanoseconds)
    check(status, kind, victim, &report)
    let downUntil = faultAt + .milliseconds(UInt64(arguments.downMilliseconds))
    let remaining = downUntil - SystemClock.instant()
    try await Task.sleep(for: .nanoseconds(Int64(remaining.nanoseconds)))
    let until = SystemClock.instant()
    let operations = await probe.stop()
    let outage = Outage(
      operations, targets: led.count, victim: victim,
      from: probedFrom + .milliseconds(100), faultAt: faultAt, until: until)
    record(outage, operations, &times)
    check(outage, round, &report)

    let restartedAt = SystemClock.instant()
    try await cluster.start(victim)
    try await cluster.waitUntilCaughtUp(victim)
    let caughtUp = (SystemClock.instant() - restartedAt).nanoseconds
    times.caughtUp.append(caughtUp)
    let snapshots = cluster.snapshotsInstalled(by: victim, since: eventsAt)
    if snapshots > 0 { times.bySnapshot += 1 }
    let (violations, undecided) = await ProbeHistory.problems(operations, plan, reader: reader)
    for problem in violations { report.violated("round \(round): \(problem)") }
    for problem in undecided { report.proves(nothing: "round \(round): \(problem)") }
    SimulationCommand.printError(
      "\(report.scenario.rawValue) \(round)/\(rounds): n\(victim) led \(led.count) partitions; "
        + "all were unavailable for \(DurationSummary.text(outage.overall)) ms, the slowest for "
        + "\(DurationSummary.text(outage.worstPartition)) ms (baseline without a fault: "
        + "\(DurationSummary.text(outage.before)) ms); n\(victim) restarted and caught up from "
        + "\(snapshots > 0 ? "\(snapshots) snapshots" : "the log") in "
        + "\(DurationSummary.text(caughtUp)) ms")
  }

  private static func record(
    _ outage: Outage, _ operations: [Probe.Operation], _ times: inout Times
  ) {
    times.overall.append(outage.overall)
    times.worst.append(outage.worstPartition)
    times.before.append(outage.before)
    times.probed += operations.count
    for operation in operations {
      switch operation.result {
      case .written, .found: break
      case .pending: times.failed += 1
      case .refused(let why), .unknown(let why):
        times.failed += 1
        if times.failures.count < 4 {
          times.failures.append("\(operation.isPut ? "put" : "get"): \(why)")
        }
      }
    }
  }

  // MARK: Verdicts

  private static func check(
    _ status: ExitStatus?, _ kind: Kind, _ victim: UInt32, _ report: inout CrashReport
  ) {
    switch kind {
    case .kill:
      if status != .signal(SIGKILL) {
        report.proves(nothing: "node \(victim) was sent SIGKILL but did not exit from that signal")
      }
    case .term:
      if status != .code(0) {
        report.violated(
          "node \(victim) was sent SIGTERM and "
            + (status.map { "exited with \($0), expected 0" } ?? "was still running after 20 s"))
      }
    }
  }

  private static func check(_ outage: Outage, _ round: Int, _ report: inout CrashReport) {
    if outage.successesBefore < minimumSuccesses {
      report.proves(
        nothing: "round \(round): only \(outage.successesBefore) probe requests succeeded "
          + "before the fault; at least \(minimumSuccesses) are required")
    }
    if outage.servedByVictim * 10 < outage.successesBefore * 9 {
      report.proves(
        nothing: "round \(round): can't measure the failover: before the fault, the target node "
          + "served only \(outage.servedByVictim) of \(outage.successesBefore) probe requests "
          + "(minimum 90 %)")
    }
    if outage.servedByOthers == 0 {
      report.violated("round \(round): no surviving node served a probe request after the fault")
    }
  }

  private static func conclude(
    _ kind: Kind, _ arguments: CrashArguments, _ rounds: Int, _ crew: BackgroundWriters,
    _ times: Times,
    _ report: inout CrashReport
  ) {
    let what = kind == .kill ? "kill -9" : "SIGTERM"
    report.addLine(
      "stopped a leader node with \(what) \(rounds) times; each time it stayed down for "
        + "\(arguments.downMilliseconds) ms")
    report.times("outage, all probed partitions", "without_service", times.overall)
    report.times("outage, slowest partition", "slowest_partition", times.worst)
    report.times("outage, baseline without fault", "without_fault", times.before)
    if kind == .term { report.times("from signal to exit", "exit", times.toExit) }
    report.times("catch-up time after restart", "caught_up", times.caughtUp)
    report.addLine(
      "the restarted node caught up from the log \(times.caughtUp.count - times.bySnapshot) "
        + "times and from a snapshot \(times.bySnapshot) times")
    report.fact("by_snapshot", .integer(times.bySnapshot))
    report.addLine("probe: \(times.probed) operations, \(times.failed) failed")
    report.fact("probe_operations", .integer(times.probed))
    report.fact("probe_failed", .integer(times.failed))
    report.add(crew)
    for text in times.failures { report.addLine("  failed probe: \(text)") }
    for violation in crew.violations { report.violated(violation) }
    let failures = times.failed + crew.refused + crew.unknown
    if kind == .term, failures > 0 {
      report.violated("\(failures) calls failed: a graceful shutdown must not affect clients")
    }
    let limit = UInt64(arguments.limitMilliseconds) * 1_000_000
    let late = times.worst.count { $0 > limit }
    if late > 0 {
      report.violated(
        "in \(late) of \(rounds) rounds a partition was unavailable for more than "
          + "\(arguments.limitMilliseconds) ms")
    }
    if crew.operations < rounds * 100 {
      report.proves(nothing: "the writers ran only \(crew.operations) operations, too few to check")
    }
  }
}

extension CrashReport {
  /// Adds the background writers' statistics to the report.
  mutating func add(_ crew: BackgroundWriters) {
    addLine(
      "writers: \(crew.acknowledged) writes acknowledged, \(crew.reads) reads, \(crew.refused) "
        + "refused, \(crew.unknown) unknown")
    for text in crew.failures.prefix(4) { addLine("  failed call: \(text)") }
    fact("acknowledged", .integer(crew.acknowledged))
    fact("reads", .integer(crew.reads))
    fact("refused", .integer(crew.refused))
    fact("unknown", .integer(crew.unknown))
    fact("failures", .texts(crew.failures))
  }
}
