internal import Glibc
package import JepsenHistory
package import JepsenSupport
package import KVBase
package import KVClient
internal import KVCommand
package import KVWire

/// `kvnode` as the system under test: builds the nodes' command lines, creates clients, and checks
/// the nodes' status reports.
package final class KVSystem: SystemUnderTest {
  /// Settings for the nodes, apart from their addresses, and for their clients.
  package struct Settings: Hashable, Sendable {
    /// Directory that contains `kvnode`. `nil` means the directory of this executable.
    package var bin: String?
    /// `read-index` or `lease`.
    package var reads = "read-index"
    /// Amount of log retained for lagging followers, such as `1MiB`. `nil` uses the node's default.
    package var logKeep: String?
    /// Each start of a node takes the next of these numbers of workers, if there are any.
    package var workers: [Int] = []
    /// Name of a planted fault to enable. Requires a build that includes planted faults.
    package var plant: String?
    /// The keyspaces that clients use. The first is the default for clients that do not specify
    /// one.
    package var keyspaces = [KVKeyspace.defaultKeyspace]
    /// Whether successive calls to an ap keyspace use different coordinators. Otherwise the client
    /// library chooses.
    package var rotatesCoordinators = true
    /// The soft and hard limit on open files, for the nodes that should have a low one.
    package var fileLimits: [Int: Int] = [:]
    /// Whether the nodes require TLS and authentication. See `KVCredentials`.
    package var usesTLS = false
    /// The front end that the workload's clients use instead of the client library.
    package var frontEnd: KVFrontEndProtocol?
    /// The front ends that every node opens for the user's own clients.
    package var openFrontEnds: [KVFrontEndProtocol] = []
    /// Whether the Redis port returns the unconfirmed elements of blocking pops to their keys.
    package var redelivers = false
    /// The replication factor with which the cluster starts. `nil` selects the harness's default.
    package var replication: Int?
    /// The last replication factor that the run sets. If it sets any, the cluster starts with 1.
    package var finalReplication: Int?
    /// The zone of each node, including those that join later. Empty for a cluster without zones.
    package var zones: [String] = []

    package init() {}
  }

  package let nodes: Int
  package let settings: Settings
  private let program: String
  private let members: KVMembers
  private let frontEnds: KVFrontEnds?
  private let version = Locked("")
  private let starts = Locked(0)
  private let openPorts = Locked<[(kind: KVFrontEndProtocol, node: Int, held: HeldPort)]>([])
  /// Whether the keyspaces exist.
  private let isPrepared = Locked(false)

  /// Throws if the `kvnode` executable is not found.
  package init(nodes: Int, settings: Settings = Settings()) throws(SystemProblem) {
    self.nodes = nodes
    self.settings = settings
    members = KVMembers(founders: nodes, keyspace: settings.keyspaces[0].name)
    program = (settings.bin ?? Scratch.executableDirectory) + "/kvnode"
    guard unsafe access(program, X_OK) == 0 else {
      throw SystemProblem("executable \(program) not found: specify its directory with --bin")
    }
    frontEnds = try settings.frontEnd.map { [members] kind throws(SystemProblem) in
      try KVFrontEnds(kind, keyspace: settings.keyspaces[0], members: members)
    }
  }

  package var name: String {
    let version = version.withLock { $0 }
    return version.isEmpty ? "kvnode" : "kvnode \(version)"
  }
  package var memberControl: (any MemberControl)? { members }
  package var hasDirectedPorts: Bool { true }
  package var hasFramedLinks: Bool { !usesTLS }
  package var usesTLS: Bool { settings.usesTLS }
  package var forwardsAsClient: Bool { frontEnds != nil }
  /// The credentials of the workload's clients.
  package var clientSecurity: Client.Security { members.credentials?.workload ?? .init() }
  /// False if all keyspaces under test are ap keyspaces, which have no leaders.
  package var hasLeaders: Bool { settings.keyspaces.contains { $0.level == nil } }
  /// Only the write-ahead log counts as client data in a power loss. Unflushed state is rebuilt
  /// from the log, and many other files are only diagnostics.
  package func holdsData(_ file: String) -> Bool { file.hasPrefix("log/") }

  package func expectedExits(under fault: FatalFault) -> [ExpectedExit] {
    switch fault {
    case .failedSync: [ExpectedExit(code: 1, message: "Input/output error")]
    case .fullDisk: [ExpectedExit(code: 1, message: "No space left on device")]
    // Which message appears depends on which file was corrupted.
    case .flippedBits:
      ["can't start: ", "stopped: "].map { ExpectedExit(code: 1, message: $0) }
    }
  }

  /// Treats a crash or a fatal error as a violation: a running node must keep running, and a
  /// starting node must recover its own data, even after a power loss. The exception is a port that
  /// another process has taken, which is not the node's fault.
  package func isViolation(ending status: ExitStatus, saying words: String) -> Bool {
    if status.isTrap { return true }
    guard status == .code(1) else { return false }
    return !words.contains("ddress already in use")
  }

  /// The default grows with the cluster. Otherwise most faults would hit no replica of most keys.
  package var replication: Int {
    guard settings.finalReplication == nil else { return 1 }
    return settings.replication ?? min(nodes, hasHolders ? 3 : 7)
  }

  /// Whether a keyspace is sloppy. That matters only if some nodes lack a replica of a key.
  package var hasHolders: Bool { settings.keyspaces.contains(where: \.isSloppy) }

  // MARK: Startup

  package func configure(_ layout: Layout) throws {
    if usesTLS { members.credentials = try KVCredentials(layout) }
    try frontEnds?.reservePorts(nodes: layout.nodes)
    for kind in settings.openFrontEnds {
      for node in 1...layout.nodes {
        let held: HeldPort = try HeldPort.next()
        openPorts.withLock { $0.append((kind, node, held)) }
      }
    }
  }

  /// The addresses of `Settings.openFrontEnds`, once the cluster has started.
  package var openAddresses: [(kind: KVFrontEndProtocol, node: Int, address: String)] {
    openPorts.withLock { $0.map { ($0.kind, $0.node, "127.0.0.1:\($0.held.port)") } }
  }

  package func launch(_ node: Int, _ layout: Layout) -> Launch {
    members.listen(on: layout.clientPorts)
    // Each directed link goes through its own proxy.
    func proxy(to other: Int) -> String { "127.0.0.1:\(layout.links[node - 1][other - 1])" }
    let proxies = (1...layout.nodes).filter { $0 != node }.map { "\($0)=\(proxy(to: $0))" }
    var command = [
      program, "--id", "\(node)", "--peer-address", proxies.joined(separator: ","),
      "--listen", "127.0.0.1:\(layout.clientPorts[node - 1])",
      "--data-dir", layout.directory(of: node),
      "--events", layout.events(of: node), "--linearizable-reads", settings.reads,
    ]
    let zones = settings.zones
    // The other nodes of the node's zone may have been lost with it.
    let others = members.numbers.filter { $0 != node }
    let distant = others.first { !zones.isEmpty && zones[$0 - 1] != zones[node - 1] }
    if members.isJoiner(node), let contact = distant ?? others.first {
      command += ["--join", proxy(to: contact)]
      if !zones.isEmpty { command += ["--zone", zones[node - 1]] }
    } else {
      let peers = (1...nodes).map { "\($0)=127.0.0.1:\(layout.peerPorts[$0 - 1])" }
      command += ["--peers", peers.joined(separator: ",")]
      if replication != min(nodes, 3) { command += ["--replication", "\(replication)"] }
      if !zones.isEmpty { command += ["--zones", zones.prefix(nodes).joined(separator: ",")] }
    }
    if usesTLS { command += ["--certs-dir", layout.certificates, "--tls-mode", "require"] }
    command += frontEnds?.flags(of: node) ?? []
    for port in openAddresses where port.node == node { command += port.kind.flags(port.address) }
    if settings.redelivers { command.append("--redis-redeliver") }
    if !settings.workers.isEmpty {
      let start = starts.withLock { count in
        defer { count += 1 }
        return count
      }
      command += ["--workers", "\(settings.workers[start % settings.workers.count])"]
    }
    if let keep = settings.logKeep { command += ["--log-keep", keep] }
    if let limit = settings.fileLimits[node] {
      command = ["/bin/sh", "-c", "ulimit -n \(limit) && exec \"$@\"", "sh"] + command
    }
    let environment = settings.plant.map { ["KVNODE_PLANT": $0] } ?? [:]
    return Launch(command: command, environment: environment)
  }

  package func prepare() async throws {
    let keyspaces: [KVKeyspace] = settings.keyspaces + settings.keyspaces.compactMap(\.counters)
    for keyspace in keyspaces where keyspace != .defaultKeyspace {
      if keyspace.hasHistory {
        try await members.admin().createHistoryKeyspace(keyspace.name)
      } else if keyspace.isSloppy {
        try await members.admin().createSloppyKeyspace(
          keyspace.name, conflict: keyspace.conflict == .siblings ? .siblings : .lastWriteWins)
      } else if keyspace.isPinned {
        try await members.admin().createPinnedKeyspace(keyspace.name)
      } else {
        try await members.admin().createKeyspace(keyspace.name, mode: keyspace.mode)
      }
    }
    isPrepared.withLock { $0 = true }
    let names = keyspaces.map(\.name)
    try await members.credentials?.addUser(of: names, on: nodes, by: members)
    let deadline = ContinuousClock.now + HarnessLimits.recovery
    while hasHolders, let problem = await healthProblem() {
      guard ContinuousClock.now < deadline else { throw SystemProblem(problem) }
      try await Task.sleep(for: HarnessLimits.poll)
    }
  }

  /// Creates the keyspace for floods if it is missing, and returns its name. It has the workload's
  /// mode, but the workload's scans and watches do not see its keys.
  package func prepareFloodKeyspace() async throws -> String {
    let keyspace = KVKeyspace("flood", level: settings.keyspaces[0].level)
    if await members.map()?.keyspace(named: keyspace.name) == nil {
      try await members.admin().createKeyspace(keyspace.name, mode: keyspace.mode)
    }
    return keyspace.name
  }

  package func connect(client number: Int, _ layout: Layout) async throws -> any SystemClient {
    try frontEnds?.connect(client: number, clientSecurity)
      ?? connect(client: number, to: settings.keyspaces[0], layout)
  }

  package func connectToReplica(
    on node: Int, client number: Int, _ layout: Layout
  ) async throws -> any SystemClient {
    try connectToReplica(of: settings.keyspaces[0], on: node, client: number, layout)
  }

  package func connectToReplica(
    of keyspace: KVKeyspace, on node: Int, client number: Int, _ layout: Layout
  ) throws -> any SystemClient {
    guard keyspace.level != nil else { return try connect(client: number, to: keyspace, layout) }
    // Rotating the coordinators would spend most of the time limit on the nodes that are cut off.
    let client = try Client(reaching: node, of: layout.clientLinks, clientSecurity)
    return KVAPClient([client], keyspace) { _ in nil }
  }

  /// Creates a client for `keyspace`. If `localNode` is given, the client is co-located with that
  /// node (numbered from 1) and can reach only the nodes that `localNode` can reach.
  package func connect(
    client number: Int, to keyspace: KVKeyspace, beside localNode: Int? = nil, _ layout: Layout
  ) throws -> any SystemClient {
    let ports = localNode.map { layout.localClientLinks[$0 - 1] } ?? layout.clientLinks
    guard keyspace.level != nil else {
      let library = try LibraryClient(keyspace: keyspace.name) { [clientSecurity] in
        try Client(ports: ports, clientSecurity)
      }
      return KVSystemClient(library)
    }
    if hasHolders || replication < nodes, let localNode {
      // The client routes its calls as the node's HTTP port does. Without a local replica, the
      // rotation would keep timing out on replicas that are cut off.
      let client = try Client(ports: ports, preferring: NodeID(UInt32(localNode)), clientSecurity)
      return KVAPClient([client], keyspace) { _ in nil }
    }
    guard settings.rotatesCoordinators else {
      return KVAPClient([try Client(ports: ports, clientSecurity)], keyspace) { _ in nil }
    }
    return KVAPClient(
      try (1...ports.count).map { try Client(reaching: $0, of: ports, clientSecurity) }, keyspace,
      startingAt: number, beside: localNode
    ) { [members] in members.holders(of: $0) }
  }

  // MARK: Queries

  /// Returns the current members' status reports in node order, and the members that did not
  /// respond.
  @concurrent
  package func reports(
    within timeout: TimeAmount = HarnessLimits.report
  ) async -> (all: [NodeReport], silent: [Int]) {
    let asked = members.numbers
    var found: [Int: NodeReport] = [:]
    await withTaskGroup(of: (Int, NodeReport?).self) { group in
      for node in asked {
        group.addTask { (node, await self.members.report(of: node, within: timeout)) }
      }
      for await (node, report) in group { found[node] = report }
    }
    if let some = found.values.first { version.withLock { $0 = some.version } }
    return (asked.compactMap { found[$0] }, asked.filter { found[$0] == nil })
  }

  /// Returns the nodes of each group according to the cluster map, with the preferred leader first.
  /// The result is empty if the map cannot be read.
  package func replicaSets() async -> [[NodeID]] {
    await members.map()?.replicaSets.map(\.nodes) ?? []
  }

  package func leader(of key: String) async -> Int? {
    if members.group(of: key) == nil { _ = await members.map() }
    // An ap partition has a Raft group too, but its leader plays no part in reads and writes.
    guard hasLeaders, let group = members.group(of: key) else { return nil }
    var newest: (term: Term, node: NodeID)?
    for report in await reports(within: HarnessLimits.quickReport).all {
      guard let found = report.groups.first(where: { $0.group == group }), found.role == .leader
      else { continue }
      // An isolated leader may still report itself as leader, so trust the highest term.
      if newest.map({ $0.term < found.term }) ?? true { newest = (found.term, report.node) }
    }
    return newest.map { Int($0.node.rawValue) }
  }

  package func healthProblem() async -> String? {
    let before = await reports()
    if let node = before.silent.first { return "node \(node) does not respond" }
    if let problem = KVReports(before.all).leaderProblem { return problem }
    if let problem = APReports(before.all).quarantine { return problem }
    if hasHolders, isPrepared.withLock({ $0 }), let problem = APReports(before.all).holderProblem {
      return problem
    }
    // After a short wait, every replica must have applied the entries that were already committed.
    let committed = KVReports(before.all).committed
    try? await Task.sleep(for: HarnessLimits.poll)
    let after = await reports()
    if let node = after.silent.first { return "node \(node) stopped responding" }
    for report in after.all {
      for group in report.groups {
        let target = committed[group.group] ?? .zero
        guard group.applied < target else { continue }
        return "node \(report.node.rawValue) has applied only \(group.applied.rawValue) of the "
          + "\(target.rawValue) committed entries of group \(group.group.rawValue)"
      }
    }
    return await members.view()?.isStable ?? false ? nil : "replicas are still moving"
  }

  package func inspect(_ layout: Layout, _ stalls: StallMonitor) async -> [Verdict] {
    var found = await KVReports.verdicts(ClusterWait(HarnessLimits.convergence, stalls)) {
      let (reports, silent) = await reports()
      let copies = settings.finalReplication ?? replication
      return (KVReports(reports, copies: copies), silent, await replicaSets())
    }
    if settings.keyspaces.contains(where: { $0.level != nil }) {
      let wait = ClusterWait(HarnessLimits.convergence, stalls)
      let nodes = members.numbers.count
      let last = await wait.poll {
        APReports(await reports().all)
      } until: {
        $0.inspection(of: nodes).isPassed
      }
      let verdict = Verdict(last.inspection(of: nodes))
      found.append(last.hasAlarms ? verdict : wait.conclude(verdict))
    }
    var events = KVEvents()
    // Include nodes that have been removed, because they may have been leaders in earlier terms.
    for node in 1...layout.nodes where node <= nodes || members.isJoiner(node) {
      events.read(layout.events(of: node), node: node)
    }
    return found + events.inspections.map { Verdict($0) }
  }

  /// Closes the connections for status requests. The next request opens new ones. Also deletes
  /// the certificates, so that a stored run contains no key.
  package func close() async {
    await members.close()
    frontEnds?.close()
    if let directory = members.credentials?.directory { Scratch.remove(directory) }
  }
}

/// An error that prevents a system from being tested, with a message for the user.
package struct SystemProblem: Error, Hashable, Sendable, CustomStringConvertible {
  package var description: String
  package init(_ description: String) { self.description = description }
}
