internal import Glibc
internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVLoop
internal import KVWire

/// An error that stopped a scenario before it completed.
struct CrashFailure: Error, CustomStringConvertible {
  var description: String
  /// True if the system under test is at fault. Otherwise the run is invalid.
  var isViolation = false

  init(_ description: String) { self.description = description }
  init(violation description: String) {
    self.description = description
    isViolation = true
  }
}

/// A cluster of three local node processes, used by the crash scenarios.
final class CrashCluster {
  static let nodes: [UInt32] = [1, 2, 3]

  let directory: String
  private let arguments: CrashArguments
  private let program: String
  private let spawner: Spawner
  private(set) var processes: [UInt32: ChildProcess] = [:]
  /// Client for status requests to the nodes.
  let admin: Client
  private(set) var placement: [[NodeID]] = []

  init(_ arguments: CrashArguments, directory: String, spawner: Spawner) throws {
    self.arguments = arguments
    self.directory = directory
    self.spawner = spawner
    program = (arguments.bin ?? Scratch.executableDirectory) + "/kvnode"
    guard unsafe access(program, X_OK) == 0 else {
      throw CrashFailure("executable \(program) not found: specify its directory with --bin")
    }
    guard Scratch.makeDirectory(directory) else {
      throw CrashFailure("can't create directory \(directory)")
    }
    let ports = Self.nodes.map { "127.0.0.1:\(Self.port(arguments, $0))" }
    admin = try Client(endpoints: ports)
    for node in Self.nodes where RawSocket.connects(to: port(of: node)) {
      throw CrashFailure("port \(port(of: node)) is in use: choose other ports with --base-port")
    }
  }

  private static func port(_ arguments: CrashArguments, _ node: UInt32) -> UInt16 {
    UInt16(arguments.basePort + Int(node) - 1)
  }

  func port(of node: UInt32) -> UInt16 { Self.port(arguments, node) }
  func address(of node: UInt32) -> String { "127.0.0.1:\(port(of: node))" }
  var endpoints: [String] { Self.nodes.map { address(of: $0) } }
  func dataDirectory(of node: UInt32) -> String { "\(directory)/node-\(node)" }
  func log(of node: UInt32) -> String { "\(directory)/node-\(node).log" }
  func events(of node: UInt32) -> String { "\(directory)/node-\(node).events" }

  // MARK: Processes

  /// - Parameter fileLimit: Soft and hard limit on the node's open files.
  func start(_ node: UInt32, fileLimit: Int? = nil) async throws {
    let peers = Self.nodes.map { "\($0)=\(address(of: $0))" }.joined(separator: ",")
    var command = [
      program, "--id", "\(node)", "--peers", peers, "--listen", address(of: node), "--data-dir",
      dataDirectory(of: node), "--events", events(of: node), "--linearizable-reads",
      arguments.reads,
    ]
    if let keep = arguments.logKeep { command += ["--log-keep", keep] }
    if let fileLimit {
      command = ["/bin/sh", "-c", "ulimit -n \(fileLimit) && exec \"$@\"", "sh"] + command
    }
    processes[node] = try await spawner.start(command, output: log(of: node))
  }

  func process(_ node: UInt32) throws -> ChildProcess {
    guard let process = processes[node] else { throw CrashFailure("node \(node) was not started") }
    return process
  }

  /// Starts all nodes and waits until every group is led by its preferred node.
  func startAll() async throws {
    for node in Self.nodes { try await start(node) }
    try await waitUntilBalanced()
  }

  func stopAll() async {
    for node in Self.nodes { await processes[node]?.terminate() }
    await admin.close()
  }

  /// Describes each node that should be running but has exited. Such an exit is a violation.
  func unexpectedExits() -> [String] {
    Self.nodes.compactMap { node in
      guard let process = processes[node], let status = process.poll() else { return nil }
      let last = Scratch.read(log(of: node)).split(separator: "\n").last ?? "nothing"
      return "node \(node) exited unexpectedly (\(status)); last log line: \(last)"
    }
  }

  /// Planted fault: replaces every data directory with the copy made by the previous call, if any,
  /// and keeps a copy for the next call. All nodes must be stopped.
  func rollBackDataDirectories() async throws {
    for node in Self.nodes {
      let (now, before) = (dataDirectory(of: node), dataDirectory(of: node) + ".before")
      if Scratch.exists(before) {
        Scratch.remove(now)
        guard unsafe rename(before, now) == 0 else {
          throw CrashFailure("can't restore the data directory \(now) from \(before)")
        }
      }
      let copy = try await spawner.start(["/bin/cp", "-a", now, before], output: log(of: node))
      guard await copy.waitForExit(within: .seconds(30)) == .code(0) else {
        throw CrashFailure("can't back up the data directory \(now)")
      }
    }
  }

  func checkRunning() throws {
    if let ended = unexpectedExits().first { throw CrashFailure(violation: ended) }
  }

  /// Stops tracking a node whose exit was expected.
  func forget(_ node: UInt32) { processes[node] = nil }

  // MARK: Node status

  func report(of node: UInt32, by client: Client? = nil) async -> NodeReport? {
    var options = CallOptions()
    options.timeout = HarnessLimits.report
    guard case .status(let report) = await (client ?? admin).perform(.status(NodeID(node)), options)
    else {
      return nil
    }
    return report
  }

  /// Returns, for each group, the node that reports itself as leader, or 0 if no node does.
  func leaders(by client: Client? = nil) async -> [UInt32] {
    var found = [UInt32](repeating: 0, count: placement.count + 1)
    for node in Self.nodes {
      guard let report = await report(of: node, by: client) else { continue }
      for group in report.groups where group.role == .leader {
        let at = Int(group.group.rawValue)
        if at < found.count { found[at] = node }
      }
    }
    return found
  }

  /// Whether every group is led by the node that its placement prefers.
  private func isBalanced() async -> Bool {
    if placement.isEmpty {
      var options = CallOptions()
      options.timeout = HarnessLimits.report
      guard let view = try? await admin.map(options) else { return false }
      placement = view.map.replicaSets.dropFirst().map(\.nodes)
    }
    let leaders = await leaders()
    guard leaders.first == Self.nodes[0] else { return false }
    return placement.indices.allSatisfy { leaders[$0 + 1] == placement[$0].first?.rawValue }
  }

  func waitUntilBalanced(within timeout: Duration = HarnessLimits.recovery) async throws {
    let deadline = ContinuousClock.now + timeout
    while !(await isBalanced()) {
      try checkRunning()
      guard ContinuousClock.now < deadline else {
        throw CrashFailure(
          violation: "leadership did not return to the preferred nodes within \(timeout): "
            + "see the logs in \(directory)")
      }
      try? await Task.sleep(for: HarnessLimits.poll)
    }
  }

  /// Waits until `nodes` accept connections or the deadline passes, and then creates a client. A
  /// new client is needed because an existing one may still be backing off after refused
  /// connections.
  private func newClient(
    whenServing nodes: [UInt32], until deadline: ContinuousClock.Instant
  ) async throws -> Client {
    for node in nodes {
      while !RawSocket.connects(to: port(of: node)), ContinuousClock.now < deadline {
        try checkRunning()
        try? await Task.sleep(for: .milliseconds(2))
      }
    }
    return try Client(endpoints: endpoints)
  }

  /// Waits until every group has a node that reports itself as the group's leader.
  func waitForLeaders(within timeout: Duration = HarnessLimits.recovery) async throws {
    let deadline = ContinuousClock.now + timeout
    let client = try await newClient(whenServing: Self.nodes, until: deadline)
    while await leaders(by: client).contains(0) {
      try checkRunning()
      guard ContinuousClock.now < deadline else {
        throw CrashFailure(
          violation: "some groups did not elect a leader within \(timeout) of the restart")
      }
      try? await Task.sleep(for: .milliseconds(5))
    }
    await client.close()
  }

  /// Waits until `node` has applied everything that the leaders had applied when `node` started
  /// serving. The leaders' applied indexes are read only once, because a follower under load never
  /// reaches their current values: it learns of each commit only from the leader's next message.
  ///
  /// - Parameter asking: An already connected client, for use when the nodes reject new
  ///   connections.
  func waitUntilCaughtUp(
    _ node: UInt32, asking: Client? = nil, within timeout: Duration = HarnessLimits.recovery
  ) async throws {
    let deadline = ContinuousClock.now + timeout
    let fresh = try await newClient(whenServing: [node], until: deadline)
    let client = asking ?? fresh
    var targets: [UInt32: LogIndex] = [:]
    while true {
      if targets.isEmpty { targets = await appliedByLeaders(other: node, client) }
      if !targets.isEmpty, await hasApplied(targets, node, client) { break }
      try checkRunning()
      guard ContinuousClock.now < deadline else {
        throw CrashFailure(
          violation: "node \(node) did not catch up with the leaders within \(timeout): "
            + "see the logs in \(directory)")
      }
      try? await Task.sleep(for: .milliseconds(5))
    }
    await fresh.close()
  }

  /// Returns the leader's applied index for each Raft group. The result is empty if any group has
  /// no leader or is led by `node`.
  private func appliedByLeaders(other node: UInt32, _ client: Client) async -> [UInt32: LogIndex] {
    var applied: [UInt32: LogIndex] = [:]
    for other in Self.nodes where other != node {
      guard let report = await report(of: other, by: client) else { continue }
      for group in report.groups where group.role == .leader {
        applied[group.group.rawValue] = group.applied
      }
    }
    return applied.count == placement.count + 1 ? applied : [:]
  }

  private func hasApplied(
    _ targets: [UInt32: LogIndex], _ node: UInt32, _ client: Client
  ) async -> Bool {
    guard let report = await report(of: node, by: client) else { return false }
    return report.groups.allSatisfy { $0.applied >= targets[$0.group.rawValue] ?? .zero }
  }

  /// Counts the snapshot installations in a node's event log, starting at byte `offset`.
  func snapshotsInstalled(by node: UInt32, since offset: Int) -> Int {
    Scratch.read(events(of: node), from: offset).split(separator: "\n")
      .count { $0.contains("\"event\":\"snapshot\"") }
  }
}
