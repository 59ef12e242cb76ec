internal import Glibc
package import JepsenHistory
internal import JepsenSupport
internal import KVBase
internal import KVCommandLine
internal import KVLoop

/// etcd as the system under test, accessed through the JSON gateway of its v3 API. It serves as an
/// example of how to add another system to the harness.
package final class EtcdSystem: SystemUnderTest {
  private struct State: Sendable {
    var layout: Layout?
    var endpoints: [EtcdEndpoint] = []
    var version = ""
  }

  package let nodes: Int
  private let program: String
  private let loop: EventLoop
  private let state = Locked(State())

  /// Throws if the `etcd` executable is not found.
  ///
  /// - Parameter bin: The directory that contains `etcd`.
  package init(nodes: Int, bin: String) throws(SystemProblem) {
    self.nodes = nodes
    program = bin + "/etcd"
    guard unsafe access(program, X_OK) == 0 else {
      throw SystemProblem("executable \(program) not found: specify etcd's directory with --bin")
    }
    do {
      loop = try EventLoop()
    } catch {
      throw SystemProblem("can't start the event loop for the etcd clients: \(error)")
    }
    _ = loop.start(name: "etcd clients")
  }

  package var name: String {
    let version = state.withLock { $0.version }
    return version.isEmpty ? "etcd" : "etcd \(version)"
  }
  /// All etcd members must be given the same peer addresses.
  package var hasDirectedPorts: Bool { false }
  /// etcd peers communicate over HTTP, not with length-prefixed frames.
  package var hasFramedLinks: Bool { false }
  /// etcd is a Go program and makes system calls without libc.
  package var loadsLibraries: Bool { false }

  /// A Go program exits with code 2 on a panic and with code 1 on a fatal error that it reports.
  package func expectedExits(under fault: FatalFault) -> [ExpectedExit] {
    [1, 2].map { ExpectedExit(code: $0, message: "") }
  }

  package func launch(_ node: Int, _ layout: Layout) -> Launch {
    state.withLock { $0.layout = layout }
    func peer(_ to: Int) -> String {
      // All peers reach a node through the same proxy, so look up the link from any other node. A
      // single-node cluster has no proxy.
      let from = to == 1 ? min(2, layout.nodes) : 1
      let port = layout.nodes == 1 ? layout.peerPorts[0] : layout.links[from - 1][to - 1]
      return "http://127.0.0.1:\(port)"
    }
    let members = (1...nodes).map { "n\($0)=\(peer($0))" }.joined(separator: ",")
    return Launch(command: [
      program, "--name", "n\(node)", "--data-dir", layout.directory(of: node),
      "--listen-client-urls", "http://127.0.0.1:\(layout.clientPorts[node - 1])",
      "--advertise-client-urls", "http://127.0.0.1:\(layout.clientLinks[node - 1])",
      "--listen-peer-urls", "http://127.0.0.1:\(layout.peerPorts[node - 1])",
      "--initial-advertise-peer-urls", peer(node), "--initial-cluster", members,
      "--initial-cluster-state", "new", "--initial-cluster-token", "jepsen-lite",
      "--log-level", "warn",
    ])
  }

  package func connect(client number: Int, _ layout: Layout) async throws -> any SystemClient {
    EtcdClient(
      layout.clientLinks.map { EtcdEndpoint(loop: loop, port: $0) }, first: number % layout.nodes)
  }

  // MARK: Queries

  private struct Status {
    var member: String
    var leader: String
    var applied: Int
    var revision: Int
  }

  private func directEndpoints() -> [EtcdEndpoint] {
    state.withLock { state in
      if state.endpoints.isEmpty, let layout = state.layout {
        state.endpoints = layout.clientPorts.map { EtcdEndpoint(loop: loop, port: $0) }
      }
      return state.endpoints
    }
  }

  private func status(of endpoint: EtcdEndpoint) async -> Status? {
    // Use a separate connection, because a connection handles one request at a time and several
    // tasks may query at once.
    let own = EtcdEndpoint(loop: loop, port: endpoint.port)
    defer { own.close() }
    guard
      case .response(let answer) = await own.request(
        "/v3/maintenance/status", "{}", .milliseconds(700)),
      let member = answer["header"]?["member_id"]?.text
    else { return nil }
    if let version = answer["version"]?.text { state.withLock { $0.version = version } }
    return Status(
      member: member, leader: answer["leader"]?.text ?? "0",
      applied: answer["raftAppliedIndex"]?.integer ?? 0,
      revision: answer["header"]?["revision"]?.integer ?? 0)
  }

  /// Returns each node's status, or `nil` for a node that does not respond.
  @concurrent
  private func statuses() async -> [Status?] {
    let endpoints = directEndpoints()
    var found = [Status?](repeating: nil, count: endpoints.count)
    await withTaskGroup(of: (Int, Status?).self) { group in
      for (position, endpoint) in endpoints.enumerated() {
        group.addTask { (position, await self.status(of: endpoint)) }
      }
      for await (position, status) in group { found[position] = status }
    }
    return found
  }

  package func leader(of key: String) async -> Int? {
    let all = await statuses()
    let leading = all.indices.filter { all[$0].map { $0.leader == $0.member } ?? false }
    // An isolated leader may still report itself as leader, so trust the highest applied index.
    return leading.max { (all[$0]?.applied ?? 0) < (all[$1]?.applied ?? 0) }.map { $0 + 1 }
  }

  package func healthProblem() async -> String? {
    let before = await statuses()
    guard !before.isEmpty else { return "no node was started" }
    for (position, status) in before.enumerated() {
      guard let status else { return "node \(position + 1) does not respond" }
      guard status.leader != "0", status.leader == before[0]?.leader else {
        return "node \(position + 1) does not know the leader"
      }
    }
    let target = before.compactMap { $0?.applied }.max() ?? 0
    try? await Task.sleep(for: HarnessLimits.poll)
    for (position, status) in await statuses().enumerated() where (status?.applied ?? 0) < target {
      return "node \(position + 1) has applied fewer log entries than another node"
    }
    return nil
  }

  package func inspect(_ layout: Layout, _ stalls: StallMonitor) async -> [Verdict] {
    let endpoints = directEndpoints()
    let comparison = EtcdReplicaComparison(nodes: endpoints.count) { node, body in
      await endpoints[node - 1].request("/v3/kv/range", body, .seconds(2))
    }
    let wait = ClusterWait(HarnessLimits.convergence, stalls)
    let found = await wait.poll(comparison.run, until: \.couldCheck)
    return [found.couldCheck ? Verdict(found) : wait.conclude(Verdict(found))]
  }

  package func close() async {
    let endpoints = state.withLock { state in
      let endpoints = state.endpoints
      state.endpoints = []
      return endpoints
    }
    for endpoint in endpoints { endpoint.close() }
    loop.stop()
  }
}
