internal import Glibc
internal import JepsenCluster
internal import JepsenSupport
internal import KVBase
internal import KVLoop

/// The `wipe` scenario: deletes a node's data directory and restarts the node under its old ID. The
/// node must refuse to run and must print recovery advice. The rest of the cluster must stay
/// available.
enum Wipe {
  static func run(
    _ arguments: CrashArguments, _ cluster: CrashCluster, _ report: inout CrashReport
  ) async throws {
    let crew = try await BackgroundWriters(arguments, cluster)
    defer { crew.addViolations(to: &report) }
    crew.start()
    try await Task.sleep(for: .seconds(1))
    let victim = 2
    let node = cluster.local.node(victim)
    guard let stopped = await node.terminate(by: SIGTERM, within: .seconds(20)),
      stopped != .signal(SIGKILL)
    else { throw ClusterFailure("node \(victim) did not stop") }
    Scratch.remove(cluster.layout.directory(of: victim))
    guard !Scratch.exists(cluster.layout.directory(of: victim)) else {
      throw ClusterFailure("can't remove the data directory of node \(victim)")
    }
    let logAt = Scratch.size(node.log)
    let restartedAt = SystemClock.instant()
    try await cluster.local.launch(node)
    let status = await node.expectExit()?.waitForExit(within: HarnessLimits.processExit)
    let elapsed = (SystemClock.instant() - restartedAt).nanoseconds
    let output = Scratch.read(node.log, from: logAt).split(separator: "\n")
    let advice = output.last { $0.contains("\(DirectoryAdvice.lostDisk)") }
    switch status {
    case nil: report.tooSlow("the wiped node was still running after 10 s")
    case .code(0): report.violated("the wiped node exited with status 0 instead of an error")
    case .some(let status): report.addLine("the wiped node exited with \(status)")
    }
    report.times("wiped node, start to exit", "refused_after", [elapsed])
    if let advice {
      report.addLine("advice in its log: \(advice)")
      report.fact("advice", .text(String(advice)))
    } else if status != nil {
      report.violated(
        "the wiped node logged no recovery advice; last log line: \(output.last ?? "none")")
    }
    await crew.stop()
    let before = crew.total(\.acknowledged)
    crew.start()
    try await Task.sleep(for: .seconds(2))
    await crew.stop()
    if crew.total(\.acknowledged) - before < 100 {
      report.tooSlow("cluster stalled: only \(crew.total(\.acknowledged) - before) writes in 2 s")
    }
    for problem in try await crew.readBack() { report.violated(problem) }
    await crew.finish(&report)
    if crew.total(\.refused) + crew.total(\.unknown) > 0 {
      report.tooSlow("client calls failed while the wiped node was down: see the failures above")
    }
  }
}
