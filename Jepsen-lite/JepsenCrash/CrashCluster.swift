internal import Glibc
internal import JepsenCluster
internal import JepsenSupport
internal import KVBase
internal import KVClient
internal import KVLoop
internal import KVWire

/// A violation that stops a scenario. Any other error makes the run invalid.
struct CrashViolation: Error {
  let text: String
  init(_ text: String) { self.text = text }
}

/// The three nodes of a crash scenario, and the waits whose durations the scenarios measure.
///
/// The links have no proxies, because these would add to the measured times and would accept the
/// raw connections in place of a node.
struct CrashCluster {
  static let nodes = [1, 2, 3]

  let local: LocalCluster
  private let system: KVSystem
  /// The node that the placement prefers as leader, for each group. The meta group is the first.
  private var preferred: [Int] = []

  init(_ arguments: CrashArguments, directory: String, fileLimits: [Int: Int]) throws {
    var settings = arguments.nodeSettings
    settings.fileLimits = fileLimits
    system = try KVSystem(nodes: Self.nodes.count, settings: settings)
    let ports = Self.nodes.map { arguments.basePort + UInt16($0 - 1) }
    for port in ports where RawSocket.connects(to: port) {
      throw ClusterFailure("port \(port) is in use: choose other ports with --base-port")
    }
    local = try LocalCluster.prepare(folder: directory, directPorts: ports)
  }

  var layout: Layout { local.layout }
  var partitions: Int { preferred.count - 1 }
  var endpoints: [String] { layout.clientPorts.map { "127.0.0.1:\($0)" } }

  /// Returns the partitions that `node` leads while the cluster is balanced.
  func partitions(preferring node: Int) -> [Int] {
    (0..<partitions).filter { preferred[$0 + 1] == node }
  }

  func connect() async throws -> any SystemClient { try await system.connect(client: 0, layout) }

  // MARK: Processes

  /// Starts all nodes and waits until every group is led by its preferred node.
  mutating func startAll() async throws {
    try await local.launchAll(system)
    var found: [Int] = []
    try await wait("the nodes did not form a cluster") {
      found = await system.replicaSets().map { Int($0.first?.rawValue ?? 0) }
      return !found.isEmpty
    }
    preferred = found
    try await waitUntilBalanced()
  }

  func stopAll() async {
    await local.shutDown()
    await system.close()
  }

  /// Sends SIGKILL to the nodes at once and waits until they have exited. Returns the time of the
  /// signal.
  @discardableResult
  func kill(_ nodes: [Int]) async throws -> Instant {
    try checkRunning()
    let processes = nodes.compactMap { local.node($0).expectExit() }
    for process in processes { process.send(SIGKILL) }
    let killedAt = SystemClock.instant()
    for process in processes
    where await process.waitForExit(within: HarnessLimits.processExit) == nil {
      throw ClusterFailure("a node did not exit after SIGKILL")
    }
    return killedAt
  }

  /// Throws if a node has exited unexpectedly, which in these scenarios is always a violation.
  func checkRunning() throws {
    if let exit = local.unexpectedExits().first { throw CrashViolation(exit.text) }
  }

  /// Planted fault: replaces every data directory with the copy made by the previous call, if any,
  /// and keeps a copy for the next call. All nodes must be stopped.
  func rollBackDataDirectories() async throws {
    for node in Self.nodes {
      let now = layout.directory(of: node)
      let before = layout.directory(of: node) + ".before"
      if Scratch.exists(before) {
        Scratch.remove(now)
        guard unsafe rename(before, now) == 0 else {
          throw ClusterFailure("can't restore the data directory \(now) from \(before)")
        }
      }
      let copy = try await local.spawner.start(
        ["/bin/cp", "-a", now, before], output: layout.log(of: node))
      guard await copy.waitForExit(within: .seconds(30)) == .code(0) else {
        throw ClusterFailure("can't back up the data directory \(now)")
      }
    }
  }

  // MARK: Recovery

  func waitUntilBalanced() async throws {
    try await wait("leadership did not return to the preferred nodes", every: HarnessLimits.poll) {
      await leaders().map { $0?.node } == preferred
    }
  }

  /// Restarts the nodes. Returns the nanoseconds until every group has a node that reports itself
  /// as the group's leader.
  @discardableResult
  func restartAndElect(_ nodes: [Int]) async throws -> UInt64 {
    let began = SystemClock.instant()
    try await restart(nodes)
    try await wait("some groups did not elect a leader after the restart") {
      await leaders().allSatisfy { $0 != nil }
    }
    return (SystemClock.instant() - began).nanoseconds
  }

  /// Restarts `node`. Returns the nanoseconds until it has applied everything that the leaders had
  /// applied when it started serving. The leaders' applied indexes are read only once, because a
  /// follower under load never reaches their current values: it learns of each commit only from the
  /// leader's next message.
  ///
  /// - Parameter reconnects: False if a node rejects new connections.
  func restartAndCatchUp(
    _ node: Int, reconnects: Bool = true, within timeout: Duration = HarnessLimits.recovery
  ) async throws -> UInt64 {
    let began = SystemClock.instant()
    try await restart([node], reconnects: reconnects)
    var targets: [LogIndex] = []
    try await wait("node \(node) did not catch up with the leaders", within: timeout) {
      if targets.count < preferred.count {
        targets = await leaders().compactMap { $0?.node == node ? nil : $0?.applied }
      }
      guard targets.count == preferred.count,
        let report = await system.reports().all.first(where: { $0.node.rawValue == node })
      else { return false }
      return report.groups.allSatisfy { $0.applied >= targets[Int($0.group.rawValue)] }
    }
    return (SystemClock.instant() - began).nanoseconds
  }

  /// Starts the nodes and waits until they accept connections. The status requests then need new
  /// connections, because the existing client may still be backing off after refused ones.
  private func restart(_ nodes: [Int], reconnects: Bool = true) async throws {
    for node in nodes { try await local.launch(local.node(node)) }
    for node in nodes {
      try await wait("node \(node) did not accept connections", every: .milliseconds(2)) {
        RawSocket.connects(to: layout.clientPorts[node - 1])
      }
    }
    if reconnects { await system.close() }
  }

  /// Returns, for each group, the node that reports itself as leader and its applied index.
  private func leaders() async -> [(node: Int, applied: LogIndex)?] {
    var found = [(node: Int, applied: LogIndex)?](repeating: nil, count: preferred.count)
    for report in await system.reports().all {
      for group in report.groups where group.role == .leader && group.group.rawValue < found.count {
        found[Int(group.group.rawValue)] = (Int(report.node.rawValue), group.applied)
      }
    }
    return found
  }

  /// Waits until every node has applied the entries that are committed now.
  func waitUntilApplied() async throws {
    try await wait("the replicas did not apply their entries") {
      await system.healthProblem() == nil
    }
  }

  private func wait(
    _ failure: String, within timeout: Duration = HarnessLimits.recovery,
    every pause: Duration = .milliseconds(5), until isDone: () async -> Bool
  ) async throws {
    let wait = ClusterWait(timeout, local.stalls)
    while !(await isDone()) {
      try checkRunning()
      guard !wait.isOver else {
        guard wait.isConclusive else { throw ClusterFailure("\(failure) on this busy machine") }
        throw CrashViolation("\(failure) within \(timeout): see the logs in \(layout.folder)")
      }
      try? await Task.sleep(for: pause)
    }
  }
}
