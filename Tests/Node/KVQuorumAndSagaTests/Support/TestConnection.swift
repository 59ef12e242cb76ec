import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import KVWire
import Testing

/// A connection that a test has opened to a node, with the given credentials.
struct TestConnection {
  let cluster: TestCluster
  let node: Int
  let id: ConnectionID

  /// A fake for SHA-256, which the core gets from its driver.
  @Sendable static func hash(_ bytes: Bytes) -> Bytes {
    var writer = ByteWriter()
    writer.append(XXH3.hash(bytes))
    for _ in 1..<4 { writer.append(writer.checksum(from: 0)) }
    return writer.take()
  }

  static func record(_ token: String, expires: UInt64 = 0) -> TokenRecord {
    TokenRecord(hash: hash(Bytes(token)), expiresMilliseconds: expires)
  }

  /// Sends a client's HELLO, or that of the node at position `peer`.
  init(
    _ cluster: TestCluster, at node: Int = 0, token: String? = nil, certificate: String? = nil,
    issuedMilliseconds: UInt64 = 0,
    channel: ChannelSecurity = ChannelSecurity(isEncrypted: true), asPeer peer: Int? = nil,
    version: UInt16 = Hello.protocols.upperBound
  ) throws {
    self.cluster = cluster
    self.node = node
    id = ConnectionID(1_000_000 + UInt64(cluster.nextStream))
    cluster.nextStream += 1
    var hello = Hello(
      role: .client, clusterID: 0, creationDigest: 0, node: NodeID(0), directoryID: 0,
      isEmptyNode: false, software: "test")
    if let configuration = peer.map({ cluster.nodes[$0].configuration }) {
      hello.role = .node
      hello.node = configuration.node
      hello.directoryID = configuration.directoryID
      hello.creationDigest = configuration.creationDigest
    }
    hello.highestVersion = version
    hello.token = token.flatMap { AccessToken(Bytes($0)) }
    var channel = channel
    var writer = ByteWriter()
    channel.certificate = certificate.map {
      CertificateIdentity(commonName: $0, issuedMilliseconds: issuedMilliseconds)
    }
    hello.encode(into: &writer)
    cluster.nodes[node].step(.accepted(id, from: "10.0.0.9:1"), cluster.now)
    cluster.nodes[node].step(.secured(id, channel), cluster.now)
    try cluster.nodes[node].feed(
      .frame(id, Frame(type: .hello, stream: 0, payload: writer.take())), cluster.now)
  }

  var goaway: Goaway? { cluster.nodes[node].goaways[id] }
  var isClosed: Bool { cluster.nodes[node].closed.contains(id) }

  /// Returns the request's stream.
  func send(_ request: Request) throws -> UInt32 {
    cluster.nextStream += 1
    var writer = ByteWriter()
    request.encode(into: &writer)
    let frame = Frame(type: .request, stream: cluster.nextStream, payload: writer.take())
    try cluster.nodes[node].feed(.frame(id, frame), cluster.now)
    try cluster.deliver()
    return frame.stream
  }

  func reply(to stream: UInt32) -> Reply? {
    cluster.nodes[node].replies.last { $0.stream == stream }?.reply
  }

  /// Returns the reply, if the node needs no tick to produce it.
  func roundTrip(_ request: Request) throws -> Reply? { reply(to: try send(request)) }

  func result(_ request: Request) throws -> CommandResult? {
    if case .applied(let result, _)? = try roundTrip(request) { result } else { nil }
  }

  func change(_ commands: AccessCommand...) throws {
    for command in commands {
      try #require(try result(cluster.mutation(.meta(.access(command)))) == .done)
    }
  }

  /// Adds a user whose token is `token-NAME`.
  func addUser(_ name: String, roles: [String] = [], _ grants: Grant...) throws {
    var user = User(name: name, roles: roles, tokens: [Self.record("token-\(name)")])
    user.grants = grants
    try change(.addUser(user))
  }
}

extension TestCluster {
  /// Starts a cluster with one partition, whose nodes have the given TLS mode.
  static func secured(
    nodes: Int = 1, _ mode: TLSMode = .require, down: Range<Int> = 0..<0, workers: Int = 1,
    partitions: Int = 1, limits: ReplicaLimits = ReplicaLimits()
  ) throws
    -> TestCluster
  {
    let cluster = try TestCluster(nodes: nodes, partitions: partitions, down: down) {
      $0.security.mode = mode
      $0.replicaLimits = limits
      $0.workers = WorkerLayout(count: workers)
      $0.security.sha256 = TestConnection.hash
    }
    try cluster.run(milliseconds: 1_500)
    return cluster
  }

  /// Connects to the meta group's leader with the first user's certificate.
  func admin() throws -> TestConnection {
    try TestConnection(self, at: try #require(leader(of: GroupID.meta)), certificate: "admin")
  }
}

extension Reply {
  var refusal: Failure? { if case .failed(let failure) = self { failure } else { nil } }
}
