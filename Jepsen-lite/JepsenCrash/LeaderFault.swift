internal import Glibc
internal import JepsenCluster
internal import JepsenSupport
internal import KVBase
internal import KVLoop

/// The `leader-kill` and `term` scenarios: sends SIGKILL or SIGTERM to each node in rotation under
/// load, and measures how long the partitions that the node led are unavailable.
struct LeaderFault {
  private struct Times {
    var overall: [UInt64] = []
    var worst: [UInt64] = []
    var before: [UInt64] = []
    var toExit: [UInt64] = []
    var caughtUp: [UInt64] = []
    var bySnapshot = 0
    var probed = 0
    var failures: [String] = []
  }

  private static let warmUp: UInt64 = 600
  /// A round is invalid if fewer operations than this succeeded before the fault. Only the
  /// operations of the client that measures the outage (`Probe`) count.
  private static let minimumSuccesses = 200

  private let arguments: CrashArguments
  private let cluster: CrashCluster
  private let prober: any SystemClient
  private let reader: any SystemClient
  private let signal: Int32
  private let rounds: Int
  private var times = Times()

  private init(_ scenario: CrashScenario, _ arguments: CrashArguments, _ cluster: CrashCluster)
    async throws
  {
    self.arguments = arguments
    self.cluster = cluster
    prober = try await cluster.connect()
    reader = try await cluster.connect()
    signal = scenario == .term ? SIGTERM : SIGKILL
    rounds = arguments.rounds(of: scenario)
  }

  static func run(
    _ arguments: CrashArguments, _ cluster: CrashCluster, _ report: inout CrashReport
  ) async throws {
    var fault = try await LeaderFault(report.scenario, arguments, cluster)
    let crew = try await BackgroundWriters(arguments, cluster)
    defer { crew.addViolations(to: &report) }
    var random = SeededRandom(seed: arguments.seed)
    crew.start()
    for round in 1...fault.rounds {
      // Add jitter so that the fault is not synchronized with the heartbeat interval.
      try await fault.run(round: round, after: warmUp + random.below(100), &report)
    }
    for problem in try await crew.readBack() { report.violated(problem) }
    await fault.reader.close()
    await fault.prober.close()
    await fault.conclude(crew, &report)
  }

  private mutating func run(round: Int, after warmUp: UInt64, _ report: inout CrashReport)
    async throws
  {
    try await cluster.waitUntilBalanced()
    let victim = CrashCluster.nodes[round % CrashCluster.nodes.count]
    let led = cluster.partitions(preferring: victim)
    guard !led.isEmpty else {
      throw ClusterFailure("node \(victim) leads no partition, so there is no failover to measure")
    }
    let probe = Probe(round: round, tags: led.map { Probe.tag(for: $0, of: cluster.partitions) })
    let events = cluster.layout.events(of: victim)
    let eventsAt = Scratch.size(events)
    let stop = StopFlag()
    defer { stop.set() }
    let probing = Task { [prober] in await probe.run(prober, until: stop) }
    let probedFrom = SystemClock.instant()
    try await Task.sleep(for: .milliseconds(warmUp))
    let faultAt = SystemClock.instant()
    let status = await cluster.local.node(victim).terminate(by: signal, within: .seconds(20))
    times.toExit.append((SystemClock.instant() - faultAt).nanoseconds)
    check(status, victim, &report)
    let remaining = faultAt + .milliseconds(arguments.downMilliseconds) - SystemClock.instant()
    try await Task.sleep(for: .nanoseconds(Int64(remaining.nanoseconds)))
    let until = SystemClock.instant()
    stop.set()
    let operations = await probing.value
    let outage = Outage(
      operations, targets: led.count, victim: victim,
      from: probedFrom + .milliseconds(100), faultAt: faultAt, until: until)
    record(outage, operations)
    Self.check(outage, round, &report)

    let caughtUp = try await cluster.restartAndCatchUp(victim)
    times.caughtUp.append(caughtUp)
    let snapshots = Scratch.read(events, from: eventsAt).split(separator: "\n")
      .count { $0.contains("\"event\":\"snapshot\"") }
    if snapshots > 0 { times.bySnapshot += 1 }
    let (violations, undecided) = await ProbeHistory.problems(operations, reader: reader)
    for problem in violations { report.violated("round \(round): \(problem)") }
    for problem in undecided { report.proves(nothing: "round \(round): \(problem)") }
    Terminal.printError(
      "\(report.scenario.rawValue) \(round)/\(rounds): n\(victim) led \(led.count) partitions; "
        + "all were unavailable for \(DurationSummary.text(outage.overall)) ms, the slowest for "
        + "\(DurationSummary.text(outage.worstPartition)) ms (baseline without a fault: "
        + "\(DurationSummary.text(outage.before)) ms); n\(victim) restarted and caught up from "
        + "\(snapshots > 0 ? "\(snapshots) snapshots" : "the log") in "
        + "\(DurationSummary.text(caughtUp)) ms")
  }

  private mutating func record(_ outage: Outage, _ operations: [Probe.Operation]) {
    times.overall.append(outage.overall)
    times.worst.append(outage.worstPartition)
    times.before.append(outage.before)
    times.probed += operations.count
    for operation in operations {
      guard let failure = operation.result.failure else { continue }
      times.failures.append("\(operation.written == nil ? "get" : "put"): \(failure)")
    }
  }

  // MARK: Verdicts

  private func check(_ status: ExitStatus?, _ victim: Int, _ report: inout CrashReport) {
    if signal == SIGKILL, status != .signal(SIGKILL) {
      report.proves(nothing: "node \(victim) was sent SIGKILL but did not exit from that signal")
    } else if signal == SIGTERM, status != .code(0) {
      let text =
        "node \(victim) was sent SIGTERM and did not exit with code 0 within 20 s"
        + (status.map { ": it ended with \($0)" } ?? "")
      let isLate = status == nil || status == .signal(SIGKILL)
      if isLate { report.tooSlow(text) } else { report.violated(text) }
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
      report.tooSlow("round \(round): no surviving node served a probe request after the fault")
    }
  }

  private func conclude(_ crew: BackgroundWriters, _ report: inout CrashReport) async {
    let what = signal == SIGKILL ? "kill -9" : "SIGTERM"
    report.addLine(
      "stopped a leader node with \(what) \(rounds) times; each time it stayed down for "
        + "\(arguments.downMilliseconds) ms")
    report.times("outage, all probed partitions", "without_service", times.overall)
    report.times("outage, slowest partition", "slowest_partition", times.worst)
    report.times("outage, baseline without fault", "without_fault", times.before)
    if signal == SIGTERM { report.times("from signal to exit", "exit", times.toExit) }
    report.times("catch-up time after restart", "caught_up", times.caughtUp)
    report.addLine(
      "the restarted node caught up from the log \(times.caughtUp.count - times.bySnapshot) "
        + "times and from a snapshot \(times.bySnapshot) times")
    report.fact("by_snapshot", times.bySnapshot)
    report.addLine("probe: \(times.probed) operations, \(times.failures.count) failed")
    report.fact("probe_operations", times.probed)
    report.fact("probe_failed", times.failures.count)
    await crew.finish(&report)
    for text in times.failures.prefix(4) { report.addLine("  failed probe: \(text)") }
    let failures = times.failures.count + crew.total(\.refused) + crew.total(\.unknown)
    if signal == SIGTERM, failures > 0 {
      report.tooSlow("\(failures) calls failed: a graceful shutdown must not affect clients")
    }
    let limit = arguments.limitMilliseconds * 1_000_000
    let late = times.worst.count { $0 > limit }
    if late > 0 {
      report.tooSlow(
        "in \(late) of \(rounds) rounds a partition was unavailable for more than "
          + "\(arguments.limitMilliseconds) ms")
    }
    if crew.total(\.operations) < rounds * 100 {
      report.proves(
        nothing: "the writers ran only \(crew.total(\.operations)) operations, too few to check")
    }
  }
}
