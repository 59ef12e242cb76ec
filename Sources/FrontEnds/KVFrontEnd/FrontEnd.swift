package import KVAccess
package import KVBase
package import KVClient
internal import KVCommand
package import KVLoop
package import KVNodeContract
package import KVTLS
package import KVWire
internal import Synchronization

/// Authenticates the callers of the HTTP, Redis and etcd ports, and supplies the clients that
/// forward their requests. See Sources/FrontEnds/KVFrontEnd/README.md.
package final class FrontEnd: Sendable {
  /// The running node, as the front ends see it.
  package struct Node: Sendable {
    let endpoints: [String]
    let policy: @Sendable () -> AccessPolicy
    let audit: @Sendable (AuditRecord) -> Void
    let callerTLS: @Sendable (_ hasToken: Bool) -> TLSContext?
    package var id = NodeID(0)
    /// The context with the node's certificate. Only callers with a certificate may use it.
    package var ownTLS: TLSContext?
    /// Returns the known etcd ports of all nodes.
    package var etcdURLs: @Sendable () -> [(NodeID, EtcdURL)] = { [] }
    package var local = LocalNode()

    /// - Parameters:
    ///   - endpoints: The endpoints of the clients, starting with this node.
    ///   - callerTLS: Returns the context for a caller's client, which must have no certificate.
    ///     Without a context, the client connects in plaintext.
    package init(
      endpoints: [String], policy: @escaping @Sendable () -> AccessPolicy,
      audit: @escaping @Sendable (AuditRecord) -> Void = { _ in },
      callerTLS: @escaping @Sendable (_ hasToken: Bool) -> TLSContext? = { _ in nil }
    ) {
      self.endpoints = endpoints
      self.policy = policy
      self.audit = audit
      self.callerTLS = callerTLS
    }
  }

  private struct Wait {
    let needsMajority: Bool
    let stop: AsyncStream<Void>.Continuation
  }

  /// The file descriptors of the pooled clients of one loop, each of which may connect to every
  /// node. The figure assumes eight nodes.
  package static var descriptors: Int { 8 * clients }
  package static var clients: Int { ClientPool.capacity }

  package let budget: RequestBudget
  /// The names in public DNS by which anonymous callers may reach the node without TLS.
  package let hostNames: Set<String>
  private let node: Locked<Node?>
  private let isStopping = Atomic(false)
  private let isCutOff = Atomic(false)
  /// The calls of `untilStop` in progress.
  private let waits = Locked((lastID: UInt64(0), all: [UInt64: Wait]()))
  package let events = EncodedEvents()
  private let pool: Locked<ClientPool>
  private let refusals = Locked((trail: AuditTrail(), isSummaryScheduled: false))

  /// Without a node, every caller is refused with `notReady` until `nodeStarted` is called.
  package init(
    _ node: Node? = nil, budget: RequestBudget = RequestBudget(), loops: Int = 1,
    hostNames: Set<String> = []
  ) {
    self.hostNames = hostNames
    pool = Locked(ClientPool(loops: loops))
    self.node = Locked(node)
    self.budget = budget
  }

  package func nodeStarted(_ node: Node) { self.node.withLock { $0 = node } }

  /// Refuses all further requests with `notReady`. A request that the node's exit interrupts has an
  /// unknown outcome, whereas a refused one can safely be sent to another node.
  package func nodeIsStopping() {
    isStopping.store(true, ordering: .sequentiallyConsistent)
    for wait in waits.withLock({ $0.all }).values { wait.stop.finish() }
  }

  /// Zero until the node has started.
  package var nodeID: NodeID { node.withLock { $0?.id } ?? NodeID(0) }

  package var localNode: LocalNode { node.withLock { $0?.local } ?? LocalNode() }

  /// The node's copy of the users and the keyspaces, or `nil` until the node has started.
  package var accessPolicy: AccessPolicy? { node.withLock { $0?.policy }?() }

  /// The URLs at which nodes serve `keyspace` to etcd clients. A node is missing if it has been
  /// unreachable since this one started.
  package func etcdURLs(keyspace: String) -> [NodeID: [String]] {
    let all = node.withLock { $0?.etcdURLs }?() ?? []
    let matching = all.filter { $0.1.keyspace == keyspace }
    return Dictionary(matching.map { ($0.0, [$0.1.url]) }, uniquingKeysWith: +)
  }

  /// The keyspace's name in this node's cluster map.
  package func name(of keyspace: KeyspaceID) -> String? {
    accessPolicy?.keyspaces.first { $0.id == keyspace }?.name
  }

  package var hasMajority: Bool { !isCutOff.load(ordering: .relaxed) }

  /// Reports whether the node can reach a majority of the nodes. The node calls it regularly.
  package func update(hasMajority: Bool) {
    isCutOff.store(!hasMajority, ordering: .sequentiallyConsistent)
    guard !hasMajority else { return }
    for wait in waits.withLock({ $0.all }).values where wait.needsMajority { wait.stop.finish() }
  }

  /// Runs a wait that would outlast the node, and cancels it when the node begins to stop.
  /// With `needsMajority`, the wait is also cancelled if the node is cut off from the majority.
  package func untilStop<Value: Sendable>(
    needsMajority: Bool = false, _ wait: @escaping @Sendable () async throws -> Value
  ) async throws -> Value {
    if needsMajority, isCutOff.load(ordering: .sequentiallyConsistent) {
      throw KVError(.rejected, .unavailable, Self.cutOff)
    }
    let (stopped, stop) = AsyncStream.makeStream(of: Void.self)
    let id = waits.withLock { waits in
      waits.lastID += 1
      waits.all[waits.lastID] = Wait(needsMajority: needsMajority, stop: stop)
      return waits.lastID
    }
    defer { waits.withLock { $0.all[id] = nil } }
    if isStopping.load(ordering: .sequentiallyConsistent) { stop.finish() }
    return try await withThrowingTaskGroup(of: Value?.self) { group in
      group.addTask { try await wait() }
      group.addTask {
        for await _ in stopped {}
        return nil
      }
      var value = try await group.next() ?? nil
      group.cancelAll()
      do {
        if value == nil { value = try await group.next() ?? nil }
      } catch let error as KVError where error.kind == .cancelled {}
      if let value { return value }
      let isStop = !needsMajority || isStopping.load(ordering: .sequentiallyConsistent)
      throw KVError(.rejected, .unavailable, isStop ? Self.stopping : Self.cutOff)
    }
  }

  // MARK: Authentication

  /// Whether callers can authenticate, instead of being refused with `notReady`.
  package var isReady: Bool {
    let enforcement = accessPolicy?.enforcement
    return !isStopping.load(ordering: .relaxed) && (enforcement == .on || enforcement == .off)
  }

  /// Whether every caller is accepted. Unlike `authenticate`, this audits nothing.
  package var isAuthenticationOff: Bool { accessPolicy?.enforcement == .off }

  /// Identifies the owner of `token`, and audits a failure under the name `action`. While
  /// authentication is off, it ignores the token and returns `FrontEndUser.anonymous`.
  ///
  /// - Parameter certificate: The caller's verified certificate. A token overrides it.
  /// - Parameter isConfidential: Whether the connection is encrypted or on loopback.
  package func authenticate(
    _ token: AccessToken?, certificate: CertificateIdentity? = nil, isConfidential: Bool,
    remote: String,
    action: String
  ) throws(FrontEndRefusal) -> FrontEndUser {
    try identify(
      token, credential: token == nil ? certificate.map(Credential.certificate) : nil,
      isConfidential: isConfidential,
      remote: remote, action: action)
  }

  /// Checks an earlier result of `authenticate` against the current users, without hashing the
  /// token again.
  package func revalidate(_ user: FrontEndUser, remote: String) throws(FrontEndRefusal)
    -> FrontEndUser
  {
    try identify(
      user.token, credential: user.credential, isConfidential: true, remote: remote,
      action: "disconnect")
  }

  private func identify(
    _ token: AccessToken?, credential: Credential?, isConfidential: Bool, remote: String,
    action: String
  ) throws(FrontEndRefusal) -> FrontEndUser {
    guard let policy = accessPolicy else {
      throw FrontEndRefusal(kind: .notReady, message: Self.starting)
    }
    guard !isStopping.load(ordering: .relaxed) else {
      throw FrontEndRefusal(kind: .notReady, message: Self.stopping)
    }
    func refusal(_ kind: FrontEndRefusal.Kind, _ message: String) -> FrontEndRefusal {
      record(
        AuditRecord(user: "", remote: remote, action: action, .unauthenticated, reason: message))
      return FrontEndRefusal(kind: kind, message: message)
    }
    switch policy.enforcement {
    case .off: return .anonymous
    case .pending, .provisional:
      throw FrontEndRefusal(kind: .notReady, message: AuthenticationFailure.tableUnknown.message)
    case .on: break
    }
    guard isConfidential else {
      throw refusal(
        .notConfidential, "tokens are not accepted in plaintext from other machines: use TLS")
    }
    guard let credential = credential ?? token.map({ .token(hash: Crypto.sha256($0.secret)) })
    else { throw refusal(.noCredentials, "authentication required: send a token") }
    let now = SystemClock.wallMilliseconds()
    switch policy.authenticate(credential, wallMilliseconds: now) {
    case .failure(let failure): throw refusal(.invalidCredentials, failure.message)
    case .success(let owner):
      // Without a token, the forwarding client would have the rights of the node's certificate.
      guard let token = token ?? policy.delegation(for: credential) else {
        throw refusal(.invalidCredentials, AuthenticationFailure.unknownUser(owner.name).message)
      }
      var user = FrontEndUser(
        name: owner.name, token: token, isAdmin: owner.isAdmin, mayMonitor: owner.mayMonitor)
      user.credential = credential
      user.principal = owner
      user.keyspaces = policy.keyspaces
      return user
    }
  }

  /// Audits refusals at a limited rate, and then the number of those that were left out.
  package func record(_ refusal: AuditRecord) {
    var outputs = NodeOutputs()
    let schedulesSummary = refusals.withLock {
      $0.trail.refused(refusal, now: SystemClock.instant(), &outputs)
      guard outputs.audits.isEmpty, !$0.isSummaryScheduled else { return false }
      $0.isSummaryScheduled = true
      return true
    }
    write(outputs)
    guard schedulesSummary else { return }
    Task {
      try await Task.sleep(for: .seconds(1))
      var outputs = NodeOutputs()
      refusals.withLock {
        $0.trail.tick(now: SystemClock.instant(), &outputs)
        $0.isSummaryScheduled = false
      }
      write(outputs)
    }
  }

  private func write(_ outputs: NodeOutputs) {
    for record in outputs.audits { node.withLock { $0?.audit }?(record) }
  }

  // MARK: Clients

  /// Returns the client that acts with the rights of `user` and runs on `loop`. Ask again for each
  /// request, and never close the client: it is shared, and closes when its last user releases it.
  package func client(for user: FrontEndUser, on loop: EventLoop) throws(KVError) -> Client {
    let isCertificate = if case .certificate = user.credential { true } else { false }
    let key = ClientPool.Key(
      token: user.token, actsForCertificate: isCertificate, loop: ObjectIdentifier(loop))
    if let client = pool.withLock({ $0.client(for: key) }) { return client }
    let node = try startedNode()
    let tls = isCertificate ? node.ownTLS : node.callerTLS(!user.isAnonymous)
    let security = Client.Security(tls: tls, token: user.token)
    let client = try Client(
      endpoints: node.endpoints, security: security, loop: loop, seed: nil, preferredNode: node.id)
    let isClosed = pool.withLock { pool in
      if !pool.isClosed { pool.insert(client, for: key) }
      return pool.isClosed
    }
    guard !isClosed else { throw KVError(.rejected, .unavailable, Self.stopping) }
    return client
  }

  /// Fails the calls in progress and all later ones. The outcome of a call is `unknown` if it may
  /// have taken effect, and `rejected` otherwise.
  package func closeClients() {
    for client in pool.withLock({ $0.close() }) { Task { await client.close() } }
  }

  private static let stopping = "the node is shutting down; use another node"
  private static let cutOff = "the node cannot reach a majority of the nodes; use another node"
  private static let starting = "the node is starting; retry later"

  private func startedNode() throws(KVError) -> Node {
    guard let node = node.withLock({ $0 }) else {
      throw KVError(.rejected, .unavailable, Self.starting)
    }
    return node
  }
}
