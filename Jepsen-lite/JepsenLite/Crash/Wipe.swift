internal import Glibc
internal import KVBase
internal import KVLoop

/// The `wipe` scenario: deletes a node's data directory and restarts the node under its old ID. The
/// node must refuse to run and must print recovery advice. The rest of the cluster must stay
/// available.
enum Wipe {
  static func run(
    _ arguments: CrashArguments, _ cluster: CrashCluster, _ report: inout CrashReport
  ) async throws {
    try await cluster.startAll()
    let crew = try BackgroundWriters(arguments, endpoints: cluster.endpoints)
    crew.start()
    try await Task.sleep(for: .seconds(1))
    let victim: UInt32 = 2
    let process = try cluster.process(victim)
    process.send(SIGTERM)
    guard await process.waitForExit(within: .seconds(20)) != nil else {
      throw CrashFailure("node \(victim) did not stop")
    }
    Scratch.remove(cluster.dataDirectory(of: victim))
    guard !Scratch.exists(cluster.dataDirectory(of: victim)) else {
      throw CrashFailure("can't remove the data directory of node \(victim)")
    }
    let logAt = Scratch.size(cluster.log(of: victim))
    let restartedAt = SystemClock.instant()
    try await cluster.start(victim)
    let wiped = try cluster.process(victim)
    let status = await wiped.waitForExit(within: HarnessLimits.processExit)
    let elapsed = (SystemClock.instant() - restartedAt).nanoseconds
    let output = Scratch.read(cluster.log(of: victim), from: logAt).split(separator: "\n")
    let advice = output.last { $0.contains("\(DirectoryAdvice.lostDisk)") }
    switch status {
    case nil: report.violated("the wiped node was still running after 10 s")
    case .code(0): report.violated("the wiped node exited with status 0 instead of an error")
    case .some(let status): report.addLine("the wiped node exited with \(status)")
    }
    report.times("wiped node, start to exit", "refused_after", [elapsed])
    if let advice {
      report.addLine("advice in its log: \(advice)")
      report.fact("advice", .text(String(advice)))
    } else {
      report.violated(
        "the wiped node logged no recovery advice; last log line: \(output.last ?? "none")")
    }
    if status != nil { cluster.forget(victim) }
    await crew.stop()
    let before = crew.acknowledged
    crew.start()
    try await Task.sleep(for: .seconds(2))
    await crew.stop()
    if crew.acknowledged - before < 100 {
      report.violated("cluster stalled: only \(crew.acknowledged - before) writes in 2 s")
    }
    for problem in try await crew.readBack(endpoints: cluster.endpoints) {
      report.violated(problem)
    }
    await crew.close()
    report.add(crew)
    if crew.refused + crew.unknown > 0 {
      report.violated("client calls failed while the wiped node was down: see the failures above")
    }
    for violation in crew.violations { report.violated(violation) }
  }
}
