internal import Glibc
internal import KVBase
internal import KVLoop

/// The `kill-all` scenario: kills all nodes at once under load and restarts them. No acknowledged
/// write may be lost.
enum KillAll {
  static func run(
    _ arguments: CrashArguments, _ cluster: CrashCluster, _ report: inout CrashReport
  ) async throws {
    let rounds = arguments.rounds(of: .killAll)
    try await cluster.startAll()
    let crew = try BackgroundWriters(arguments, endpoints: cluster.endpoints)
    var random = SeededRandom(seed: arguments.seed)
    var toServe: [UInt64] = []
    for round in 1...rounds {
      let before = crew.acknowledged
      crew.start()
      try await Task.sleep(for: .milliseconds(1500 + random.below(100)))
      let processes = try CrashCluster.nodes.map { try cluster.process($0) }
      for process in processes { process.send(SIGKILL) }
      for process in processes
      where await process.waitForExit(within: HarnessLimits.processExit) == nil {
        throw CrashFailure("a node did not exit after SIGKILL")
      }
      if arguments.plantsRollback { try await cluster.rollBackDataDirectories() }
      let restartedAt = SystemClock.instant()
      for node in CrashCluster.nodes { try await cluster.start(node) }
      try await cluster.waitForLeaders()
      toServe.append((SystemClock.instant() - restartedAt).nanoseconds)
      try await Task.sleep(for: .milliseconds(500))
      await crew.stop()
      for problem in try await crew.readBack(endpoints: cluster.endpoints) {
        report.violated("round \(round): \(problem)")
      }
      let written = crew.acknowledged - before
      if written < 100 {
        report.proves(
          nothing: "round \(round): too few writes to check: only \(written) were acknowledged")
      }
      SimulationCommand.printError(
        "kill-all \(round)/\(rounds): recovered \(DurationSummary.text(toServe.last ?? 0)) ms "
          + "after the restart; \(written) writes acknowledged in this round; "
          + "\(crew.unknown) unknown outcomes since round 1")
    }
    await crew.close()
    report.addLine(
      "\(rounds) rounds under load: killed all three nodes at once (kill -9), read back every key")
    report.times("time to elect all leaders", "to_serve", toServe)
    report.add(crew)
    for violation in crew.violations { report.violated(violation) }
  }
}
