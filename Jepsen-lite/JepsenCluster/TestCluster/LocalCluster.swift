internal import Glibc
internal import JepsenFaults
package import JepsenHistory
internal import JepsenNetwork
package import JepsenSupport
internal import KVBase

/// An error in setting up or operating the test cluster.
package struct ClusterFailure: Error, CustomStringConvertible {
  package var description: String
  package init(_ description: String) { self.description = description }
}

/// The start or the end of a fault.
package struct FaultNotice: Sendable {
  package var isStart: Bool
  package var text: String
  /// The targets, which are the same at the start and at the end.
  package var nodes: [Int]

  package init(isStart: Bool, text: String, nodes: [Int]) {
    self.isStart = isStart
    self.text = text
    self.nodes = nodes
  }
}

/// A test cluster on this machine. It owns the node processes, a proxy on every directed link, and
/// the handles for disk and clock faults.
///
/// `prepare` allocates the ports and proxies, and `start` launches the nodes. A run then injects
/// faults, calls `heal` before its final reads, and finally calls `shutDown`.
package final class LocalCluster: Sendable {
  /// Time limit for all nodes to serve requests after startup or healing.
  static let healthTimeout: Duration = .seconds(60)

  package let layout: Layout
  package let linkRules: LinkRuleStack
  package let nodes: [ClusterNode]
  package let hasFramedLinks: Bool
  private let network: Network?
  private let ports: [HeldPort]
  package let spawner: Spawner
  /// Runs from `launchAll` until `shutDown`.
  package let stalls = StallMonitor()
  private let runState = Locked(RunState())

  /// State that is set by `start`, `startMonitor` and `observeFaults`.
  private struct RunState: Sendable {
    var system: (any SystemUnderTest)?
    var monitor: ClusterMonitor?
    var stallSampling: Task<Void, Never>?
    var faultObserver: (@Sendable (FaultNotice) -> Void)?
    /// One of the workload's keys. A fault that targets "the leader" hits the leader of this key's
    /// Raft group, or a random node if the system has no leaders.
    var hotKey = ""
  }

  /// `network` is `nil` if the links have no proxies.
  private init(
    layout: Layout, network: Network?, ports: [HeldPort], hasFramedLinks: Bool, nodes: [ClusterNode]
  ) throws {
    ChildTable.install()
    self.layout = layout
    self.network = network
    self.ports = ports
    self.hasFramedLinks = hasFramedLinks
    self.nodes = nodes
    spawner = try Spawner()
    let hasLocalClients = !layout.localClientLinks.isEmpty
    linkRules = LinkRuleStack(
      apply: { rule, link in
        network?.set(rule, from: link.from, to: link.to)
        guard hasLocalClients, case .node(let from) = link.from, case .node(let to) = link.to else {
          return
        }
        network?.set(rule.forClients, from: .clientsBeside(from), to: .node(to))
        network?.set(rule.forClients, from: .node(from), to: .clientsBeside(to))
      },
      count: { network?.counters(from: $0.from, to: $0.to) ?? LinkCounters() })
  }

  /// Creates the directories, ports and proxies, but starts no process.
  ///
  /// - Parameter hasLocalClients: Also creates proxies for clients that are co-located with a node.
  ///   A network partition cuts such clients off together with their node.
  package static func prepare(
    folder: String, system count: Int, hasDirectedPorts: Bool, hasFramedLinks: Bool,
    hasSeparatePeerPorts: Bool, usesFaultLibrary: Bool, hasLocalClients: Bool = false
  ) throws -> LocalCluster {
    let nodes = try makeNodes(count, folder, usesFaultLibrary: usesFaultLibrary)
    let ports = try (0..<count * (hasSeparatePeerPorts ? 2 : 1)).map { _ in try HeldPort.next() }
    let clientPorts = ports.prefix(count).map(\.port)
    let peerPorts = ports.suffix(count).map(\.port)
    let network = try Network(isFramed: hasFramedLinks)
    var links = (0..<count).map { _ in peerPorts }
    for to in 1...count {
      if hasDirectedPorts {
        for from in 1...count where from != to {
          links[from - 1][to - 1] = try network.openLink(
            from: .node(from), to: .node(to), target: peerPorts[to - 1], port: PortSequence.next())
        }
      } else {
        let port = try network.openLinkIdentifyingSource(
          to: .node(to), target: peerPorts[to - 1], port: PortSequence.next(),
          source: { pid in nodes.first { $0.pid == pid }.map { .node($0.number) } })
        for from in 1...count { links[from - 1][to - 1] = port }
      }
    }
    let clientLinks = try (1...count).map {
      try network.openLink(
        from: .clients, to: .node($0), target: clientPorts[$0 - 1], port: PortSequence.next())
    }
    var layout = Layout(
      folder: folder, nodes: count, clientPorts: clientPorts, peerPorts: peerPorts, links: links,
      clientLinks: clientLinks)
    if hasLocalClients {
      layout.localClientLinks = try (1...count).map { localNode in
        try (1...count).map {
          try network.openLink(
            from: .clientsBeside(localNode), to: .node($0), target: clientPorts[$0 - 1],
            port: PortSequence.next())
        }
      }
    }
    return try LocalCluster(
      layout: layout, network: network, ports: ports, hasFramedLinks: hasFramedLinks, nodes: nodes)
  }

  /// Prepares a cluster without proxies, in which peers and clients connect directly to `ports`.
  /// Network faults have no effect on such a cluster.
  package static func prepare(folder: String, directPorts ports: [UInt16]) throws -> LocalCluster {
    let layout = Layout(
      folder: folder, nodes: ports.count, clientPorts: ports, peerPorts: ports,
      links: ports.map { _ in ports }, clientLinks: ports)
    return try LocalCluster(
      layout: layout, network: nil, ports: [], hasFramedLinks: false,
      nodes: try makeNodes(ports.count, folder, usesFaultLibrary: false))
  }

  private static func makeNodes(
    _ count: Int, _ folder: String, usesFaultLibrary: Bool
  ) throws -> [ClusterNode] {
    precondition(count > 0, "a cluster needs at least one node, got \(count)")
    guard Scratch.makeDirectory(folder) else {
      throw ClusterFailure("can't create directory \(folder)")
    }
    let names = (1...count).map { ($0, "\(folder)/node-\($0).log") }
    guard usesFaultLibrary else { return names.map { ClusterNode(number: $0, log: $1) } }
    guard let library = FaultLibrary.find() else {
      throw ClusterFailure(
        "\(FaultLibrary.fileName) not found next to this executable: build it with "
          + "swift build --product jepsen-faults")
    }
    return try names.map { number, log in
      ClusterNode(
        number: number, log: log,
        faults: try FaultHandle(
          folder: "\(folder)/faults-\(number)", root: "\(folder)/node-\(number)",
          library: library))
    }
  }

  package var usesFaultLibrary: Bool { nodes.allSatisfy { $0.faults != nil } }

  package var system: (any SystemUnderTest)? { runState.withLock { $0.system } }

  /// Whether any of these files holds data that the system must preserve. Paths are relative to a
  /// node's data directory. A power loss that affects only a text log or a cache tests nothing, so
  /// it counts as having had no effect.
  package func holdsServedData(_ files: [String]) -> Bool {
    files.contains { file in system.map { $0.holdsData(file) } ?? true }
  }

  package func expectedExits(under fault: FatalFault) -> [ExpectedExit] {
    system?.expectedExits(under: fault) ?? []
  }

  package func node(_ number: Int) -> ClusterNode { nodes[number - 1] }

  /// The numbers of the nodes that are currently cluster members.
  package var present: [Int] { nodes.filter(\.isPresent).map(\.number) }

  // MARK: Lifecycle

  /// Starts the processes of the initial nodes. The other nodes stay absent until they join.
  package func launchAll(_ system: any SystemUnderTest) async throws {
    try system.configure(layout)
    let sampling = Task.detached { [stalls, nodes] in await stalls.run { nodes.compactMap(\.pid) } }
    runState.withLock { state in
      state.system = system
      state.stallSampling = sampling
    }
    for node in nodes { node.isPresent = node.number <= system.nodes }
    for node in nodes { try await launch(node) }
  }

  /// Starts the initial nodes and waits until all of them serve requests.
  package func start(_ system: any SystemUnderTest) async throws {
    try await launchAll(system)
    let wait = ClusterWait(Self.healthTimeout, stalls)
    while let trouble = await system.healthProblem() {
      if let ended = unexpectedExits().first { throw ClusterFailure(ended.text) }
      guard !wait.isOver else {
        let cause = wait.isConclusive ? "after \(Self.healthTimeout)" : "on this busy machine"
        throw ClusterFailure("the cluster is not ready \(cause): \(trouble)")
      }
      try await Task.sleep(for: HarnessLimits.poll)
    }
    if let without = nodes.first(where: { $0.isPresent && $0.faults?.isLoaded == false }) {
      throw ClusterFailure(
        "n\(without.number) has not loaded the fault library: disk and clock faults "
          + "would have no effect")
    }
  }

  /// Starts a node's process, unless the node is already running or is not a member.
  package func launch(_ node: ClusterNode) async throws {
    guard let system else { return }
    try await node.startOnce {
      let launch = system.launch(node.number, layout)
      let loaded = node.faults?.environment ?? [:]
      let sizeBefore = Scratch.size(node.log)
      node.didStart(
        try await spawner.start(
          launch.command, environment: launch.environment.merging(loaded) { $1 }, output: node.log),
        of: system, logFrom: sizeBefore)
    }
  }

  /// Stops all processes and proxies. `nodeStates` and `unexpectedExits` remain available.
  package func shutDown() async {
    runState.withLock { $0.stallSampling }?.cancel()
    await runState.withLock { $0.monitor }?.stop()
    for node in nodes {
      _ = await node.terminate(by: SIGKILL)
    }
    network?.close()
  }

  /// Runs `body` and then shuts the cluster down, even if `body` throws.
  package func shutDownAfter<Value>(_ body: () async throws -> Value) async throws -> Value {
    Interrupt.install()
    do {
      let value = try await body()
      await shutDown()
      return value
    } catch {
      await shutDown()
      throw error
    }
  }

  // MARK: Observations

  /// The timeline of each node's state (leader, follower, paused, down and so on), from the start
  /// of monitoring until now or until `shutDown`.
  package var nodeStates: [NodeState] { runState.withLock { $0.monitor }?.states ?? [] }

  /// Returns the findings about nodes that exited without a fault to explain it, or that kept
  /// running when they had to exit.
  package func unexpectedExits() -> [NodeFinding] {
    for node in nodes { node.checkForExit() }
    return nodes.flatMap(\.findings)
  }

  /// Asks the system which node leads the Raft group of the workload's hot key. Returns `nil` if no
  /// leader is known or the reported leader is not running.
  package func queryLeader() async -> (leader: Int, key: String)? {
    let key = runState.withLock { $0.hotKey }
    guard let leader = await system?.leader(of: key), node(leader).isRunning else { return nil }
    return (leader, key)
  }

  /// `observer` is called when a fault starts or ends.
  package func observeFaults(_ observer: @escaping @Sendable (FaultNotice) -> Void) {
    runState.withLock { $0.faultObserver = observer }
  }

  package func announce(_ notice: FaultNotice) { runState.withLock { $0.faultObserver }?(notice) }

  package func startMonitor(clock: RunClock, hotKey: String) {
    guard let system else { return }
    let nodes = nodes
    runState.withLock { state in
      guard state.monitor == nil else { return }
      state.hotKey = hotKey
      state.monitor = ClusterMonitor(nodes: nodes, system: system, clock: clock, hotKey: hotKey)
    }
  }

  // MARK: Health

  /// Describes a member that is down or paused, or a problem that the system reports. Returns `nil`
  /// if the cluster is healthy.
  func healthProblem() async -> String? {
    for node in nodes { node.checkForExit() }
    if let down = nodes.first(where: { $0.isPresent && !$0.isRunning }) {
      return "n\(down.number) is down"
    }
    if let paused = nodes.first(where: { $0.processState == "T" }) {
      return "n\(paused.number) is paused by a signal"
    }
    return await system?.healthProblem()
  }

  /// Waits until the cluster is healthy, the timeout expires or the task is cancelled.
  ///
  /// - Returns: The elapsed time and, if the cluster is still unhealthy, the last problem.
  package func waitUntilHealthy(within timeout: Duration) async -> (
    seconds: Double, trouble: String?
  ) {
    let began = ContinuousClock.now
    var trouble = await healthProblem()
    while trouble != nil, ContinuousClock.now - began < timeout, !Task.isCancelled {
      try? await Task.sleep(for: HarnessLimits.poll)
      trouble = await self.healthProblem()
    }
    return ((ContinuousClock.now - began) / .seconds(1), trouble)
  }
}
