internal import JepsenSupport
internal import KVBase

/// The `kill-all` scenario: kills all nodes at once under load and restarts them. No acknowledged
/// write may be lost.
enum KillAll {
  static func run(
    _ arguments: CrashArguments, _ cluster: CrashCluster, _ report: inout CrashReport
  ) async throws {
    let rounds = arguments.rounds(of: .killAll)
    let crew = try await BackgroundWriters(arguments, cluster)
    defer { crew.addViolations(to: &report) }
    var random = SeededRandom(seed: arguments.seed)
    var toServe: [UInt64] = []
    for round in 1...rounds {
      let before = crew.total(\.acknowledged)
      crew.start()
      try await Task.sleep(for: .milliseconds(1500 + random.below(100)))
      try await cluster.kill(CrashCluster.nodes)
      if arguments.plantsRollback { try await cluster.rollBackDataDirectories() }
      toServe.append(try await cluster.restartAndElect(CrashCluster.nodes))
      try await Task.sleep(for: .milliseconds(500))
      for problem in try await crew.readBack() {
        report.violated("round \(round): \(problem)")
      }
      let written = crew.total(\.acknowledged) - before
      if written < 100 {
        report.proves(
          nothing: "round \(round): too few writes to check: only \(written) were acknowledged")
      }
      Terminal.printError(
        "kill-all \(round)/\(rounds): recovered \(DurationSummary.text(toServe.last ?? 0)) ms "
          + "after the restart; \(written) writes acknowledged in this round; "
          + "\(crew.total(\.unknown)) unknown outcomes since round 1")
    }
    report.addLine(
      "\(rounds) rounds under load: killed all three nodes at once (kill -9), read back every key")
    report.times("time to elect all leaders", "to_serve", toServe)
    await crew.finish(&report)
  }
}
