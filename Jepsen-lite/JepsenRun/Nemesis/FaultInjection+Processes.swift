internal import Glibc
internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport

extension FaultInjection {
  mutating func kill(_ victims: [Int]) async -> FaultEffect {
    let nodes = victims.map { cluster.node($0) }
    let pids = nodes.map(\.pid)
    let ends = await Self.terminate(nodes)
    let downAt = clock.now
    await hold()
    let stayedDown = nodes.allSatisfy { !$0.isRunning }
    let seconds = Double(clock.now - downAt) / 1e9
    let problems = await start(nodes)
    finish()
    var parts: [String] = []
    for (at, node) in nodes.enumerated() {
      let before = pids[at].map { "process \($0)" } ?? "no process"
      let ended = ends[at].map { "exited with \($0)" } ?? "did not exit"
      let now = node.pid.map { "restarted as process \($0)" } ?? "not restarted"
      parts.append("n\(node.number) (\(before)) \(ended), \(now)")
    }
    parts.append("down for \(Tenths.text(seconds)) s")
    return FaultEffect(
      what: "\(nodeList(victims)) killed", nodes: victims,
      proof: (parts + problems).joined(separator: "; "),
      tookEffect: stayedDown && ends.allSatisfy { $0 == .signal(SIGKILL) })
  }

  /// Sends `signal` to all of the nodes concurrently and returns their exit statuses.
  static func terminate(_ nodes: [ClusterNode], by signal: Int32 = SIGKILL) async -> [ExitStatus?] {
    await withTaskGroup(of: (Int, ExitStatus?).self) { group in
      for (at, node) in nodes.enumerated() {
        group.addTask { (at, await node.terminate(by: signal)) }
      }
      var ends = [ExitStatus?](repeating: nil, count: nodes.count)
      for await (at, status) in group { ends[at] = status }
      return ends
    }
  }

  /// Starts the nodes. Returns an error message for each node that could not be started.
  func start(_ nodes: [ClusterNode]) async -> [String] {
    var problems: [String] = []
    for node in nodes {
      do {
        try await cluster.launch(node)
      } catch {
        problems.append("can't start n\(node.number): \(error)")
      }
    }
    return problems
  }

  mutating func pause(_ victims: [Int]) async -> FaultEffect {
    let nodes = victims.map { cluster.node($0) }
    for node in nodes { node.pause() }
    for _ in 0..<100 where !nodes.allSatisfy({ $0.processState == "T" }) {
      try? await Task.sleep(for: .milliseconds(5))
    }
    begin()
    let end = startNanoseconds + nanoseconds(1000)
    var samples = 0
    var stopped = 0
    while clock.now < end, !Task.isCancelled {
      for node in nodes {
        samples += 1
        if node.processState == "T" { stopped += 1 }
      }
      _ = await clock.wait(until: min(end, clock.now + 20_000_000))
    }
    let seconds = heldSeconds
    for node in nodes { node.resume() }
    finish()
    for _ in 0..<200 where nodes.contains(where: { $0.processState == "T" }) {
      try? await Task.sleep(for: .milliseconds(5))
    }
    let still = nodes.filter { $0.processState == "T" }.map(\.number)
    var proof =
      "suspended (process state T) in \(stopped) of \(samples) samples "
      + "over \(Tenths.text(seconds)) s"
    proof += still.isEmpty ? ", then resumed" : "; still suspended: \(nodeList(still))"
    return FaultEffect(
      what: "\(nodeList(victims)) stopped by SIGSTOP", nodes: victims, proof: proof,
      tookEffect: samples > 0 && stopped == samples && still.isEmpty)
  }
}
