package import JepsenHistory
package import JepsenSupport

/// A system that the harness can start, inject faults into, and query. Implement this protocol to
/// test a system other than `kvnode`. Nodes are numbered from 1.
///
/// The harness owns the processes, the proxies and the files. The implementation defines how to
/// start a node and how to communicate with it.
package protocol SystemUnderTest: Sendable {
  /// Name and version, for the report.
  var name: String { get }
  /// Number of nodes that bootstrap the cluster.
  var nodes: Int { get }
  /// Number of replicas of each key when the cluster starts. The default is `nodes`.
  var replication: Int { get }

  /// Whether different nodes can be given different addresses for the same peer. If so, each
  /// directed link gets its own proxy port, which identifies the sending node. Otherwise the
  /// proxies identify the sender by the process that opened the connection.
  var hasDirectedPorts: Bool { get }
  /// Whether traffic between nodes consists of frames with a big-endian 32-bit length prefix, so
  /// that the proxies can duplicate and reorder whole frames.
  var hasFramedLinks: Bool { get }
  /// Whether all traffic uses TLS, which detects flipped bits but hides the frames.
  var usesTLS: Bool { get }
  /// Whether the links between nodes also carry client connections, which do not tolerate
  /// duplicated or reordered frames.
  var forwardsAsClient: Bool { get }

  /// Whether the fault library can be preloaded into the nodes for disk and clock faults. It does
  /// not work for programs that make system calls without libc.
  var loadsLibraries: Bool { get }

  /// Whether a file holds data that the system must preserve across a power loss. `file` is
  /// relative to the node's data directory.
  func holdsData(_ file: String) -> Bool

  /// Creates any files that the nodes need. Called once, before the first node starts.
  func configure(_ layout: Layout) throws

  /// Returns the command that starts a node. The node must listen on loopback only and keep its
  /// files under `layout.directory(of: node)`.
  func launch(_ node: Int, _ layout: Layout) -> Launch

  /// Creates anything that clients need, such as keyspaces. Called once all nodes are serving.
  func prepare() async throws

  /// Creates a client that reaches the nodes through the proxies. `number` starts at 0.
  func connect(client number: Int, _ layout: Layout) async throws -> any SystemClient

  /// Creates a client that reads one node after healing. It must use `layout.clientLinks`,
  /// and a stale read must return the data of the node that it reaches. The default is `connect`.
  func connectToReplica(
    on node: Int, client number: Int, _ layout: Layout
  ) async throws -> any SystemClient

  /// Whether the system has leaders. If not, a nemesis that targets the leader picks a random node.
  var hasLeaders: Bool { get }

  /// Returns the leader of the key's group or of the whole cluster, or `nil` if no leader is known.
  func leader(of key: String) async -> Int?

  /// Queries every node directly, bypassing the proxies. Describes a problem, such as a node that
  /// is down, lags or knows no leader. Returns `nil` if the cluster is healthy.
  func healthProblem() async -> String?

  /// Checks the nodes' internal state after healing, when writes have stopped. For example, the
  /// replicas must be equal and have applied the same entries, and no term may have two leaders.
  /// Returns no results if the system does not expose such state. A check of a state that the
  /// cluster may still reach must use a `ClusterWait`.
  func inspect(_ layout: Layout, _ stalls: StallMonitor) async -> [Verdict]

  /// Returns the exit codes and log messages with which a node may exit under this fault.
  func expectedExits(under fault: FatalFault) -> [ExpectedExit]

  /// Whether an exit that no injected fault explains violates a guarantee, for example because the
  /// node trapped or rejected its own data. Otherwise the cause is external to the system.
  func isViolation(ending status: ExitStatus, saying words: String) -> Bool

  /// `nil` if the system does not support membership changes.
  var memberControl: (any MemberControl)? { get }

  /// Closes the implementation's own connections, and deletes any keys that it created.
  func close() async
}

/// A fault in response to which a node is allowed to exit.
package enum FatalFault: Hashable, Sendable, CaseIterable {
  case failedSync
  case fullDisk
  case flippedBits
}

extension SystemUnderTest {
  /// Returns the nodes that replicate each key, in ascending order, if the system reports them.
  package func replicaSets(of keys: [String]) -> [String: [Int]] {
    Set(keys).reduce(into: [:]) { $0[$1] = memberControl?.holders(of: $1)?.sorted() }
  }

  package func expectedExits(under fault: FatalFault) -> [ExpectedExit] { [] }
  package func isViolation(ending status: ExitStatus, saying words: String) -> Bool {
    status.isTrap
  }
  package var replication: Int { nodes }
  package var loadsLibraries: Bool { true }
  package var hasLeaders: Bool { true }
  package var memberControl: (any MemberControl)? { nil }
  package var usesTLS: Bool { false }
  package var forwardsAsClient: Bool { false }
  package func connectToReplica(
    on _: Int, client number: Int, _ layout: Layout
  ) async throws -> any SystemClient {
    try await connect(client: number, layout)
  }
  package func configure(_ layout: Layout) throws {}
  package func prepare() async throws {}
  package func holdsData(_ file: String) -> Bool { true }
}

/// The result of one check of the system's internal state.
package struct Inspection: Hashable, Sendable {
  package var name: String
  package var isPassed: Bool
  /// False if the check could not be performed, so that its result is unknown rather than failed.
  package var couldCheck: Bool
  package var text: String

  package init(_ name: String, isPassed: Bool, couldCheck: Bool = true, text: String) {
    self.name = name
    self.isPassed = isPassed
    self.couldCheck = couldCheck
    self.text = text
  }
}

/// Describes a process to start.
package struct Launch: Hashable, Sendable {
  /// The program and its arguments.
  package var command: [String]
  /// Variables that are added to the harness's own environment.
  package var environment: [String: String]

  package init(command: [String], environment: [String: String] = [:]) {
    self.command = command
    self.environment = environment
  }
}

/// The ports and directories of a test cluster. All addresses are on 127.0.0.1.
package struct Layout: Sendable {
  /// The run's output directory.
  package var folder: String
  /// Number of nodes, including those that join later.
  package var nodes: Int
  /// For each node, the port on which it listens for clients. Peers also connect to this port if
  /// the system has no separate peer port.
  package var clientPorts: [UInt16]
  /// For each node, the port on which it listens for peers. Equal to `clientPorts` if the system
  /// has a single port.
  package var peerPorts: [UInt16]
  /// `links[a][b]` is the proxy port through which node a + 1 reaches the peer port of node b + 1.
  /// If all nodes must use the same peer addresses, the port depends only on b.
  package var links: [[UInt16]]
  /// For each node, the proxy port through which clients reach it.
  package var clientLinks: [UInt16]
  /// Proxy ports for clients that are co-located with a node; empty if there are no such clients.
  /// Clients at node a + 1 reach node b + 1 through `localClientLinks[a][b]`.
  package var localClientLinks: [[UInt16]] = []

  package init(
    folder: String, nodes: Int, clientPorts: [UInt16], peerPorts: [UInt16], links: [[UInt16]],
    clientLinks: [UInt16]
  ) {
    self.folder = folder
    self.nodes = nodes
    self.clientPorts = clientPorts
    self.peerPorts = peerPorts
    self.links = links
    self.clientLinks = clientLinks
  }

  package var certificates: String { "\(folder)/certs" }
  package func directory(of node: Int) -> String { "\(folder)/node-\(node)" }
  package func log(of node: Int) -> String { "\(folder)/node-\(node).log" }
  package func events(of node: Int) -> String { "\(folder)/node-\(node).events" }
}

/// A client of the system under test. A workload gives it one call at a time, like a process in the
/// history.
package protocol SystemClient: Sendable {
  func perform(_ call: Call, timeout: Duration) async -> CallResult
  /// `nil` unless this is a client for a cp keyspace of `kvnode`.
  var library: LibraryClient? { get }
  func close() async
}

extension SystemClient {
  package var library: LibraryClient? { nil }
}
