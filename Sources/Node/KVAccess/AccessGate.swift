package import KVBase
package import KVCommand
package import KVNodeContract
package import KVWire

/// Authenticates a node's inbound connections and authorizes its requests. See
/// Sources/Node/KVAccess/README.md.
///
/// The node calls `admit` for each HELLO. For each request that `mustCheck` selects, it calls
/// `authorize`, and then `started` once the request is routed. It passes every new cluster map to
/// `update`, and closes the connections that `nextDismissal` returns.
package struct AccessGate: Sendable {
  private let node: NodeID
  private let settings: SecuritySettings
  private var trust: MapTrust
  private var map: ClusterMap
  package private(set) var policy: AccessPolicy
  /// Dictionary order is not deterministic, so sort the keys before iterating.
  private var clients: [ConnectionID: ClientAccess] = [:]
  /// Whether any client has presented credentials since the node started.
  private var hasSeenCredentials = false
  /// No token of an open connection expires before this wall-clock time.
  private var nextExpiry = UInt64.max
  private var dismissals: [(ConnectionID, Goaway)] = []
  private var rates = RateLimiter()
  private var audit = AuditTrail()
  private let layout: PassedByAddress = nil

  package init(_ configuration: NodeConfiguration, map: ClusterMap, holdsPartitions: Bool) {
    node = configuration.node
    settings = configuration.security
    let map = Self.enforced(map, settings)
    self.map = map
    trust = MapTrust(configuration, holdsPartitions: holdsPartitions)
    policy = AccessPolicy(map.access, trust.enforcement(of: map))
    policy.keyspaces = map.keyspaces
    policy.version = map.version
  }

  /// An insecure node may have turned authentication off. That must not open the other nodes.
  private static func enforced(_ map: ClusterMap, _ settings: SecuritySettings) -> ClusterMap {
    var map = map
    if settings.demandsCredentials { map.access.isEnabled = true }
    return map
  }

  /// The epoch of the map from which `policy` was derived.
  package var mapEpoch: Epoch { map.epoch }

  /// Anyone can forge a datagram, so a node with a certificate ignores them.
  package var acceptsDatagrams: Bool { settings.mode == .off }

  private var requiresAuthentication: Bool {
    policy.enforcement == .on || policy.enforcement == .pending
  }

  // MARK: Connections

  /// Checks the HELLO of an inbound connection. Returns the GOAWAY that rejects it, or `nil`. An
  /// admitted client must later be passed to `remove`.
  package mutating func admit(
    _ hello: Hello, on connection: ConnectionID, _ channel: ChannelSecurity, remote: String,
    now: Now, _ outputs: inout NodeOutputs
  ) -> Goaway? {
    if let refusal = channel.refusal(of: hello, mode: settings.mode, map) {
      guard requiresAuthentication else { return refusal }
      let record = AuditRecord(
        user: "", remote: remote, action: hello.role == .node ? "connect_peer" : "connect",
        target: channel.subject?.commonName ?? "", .unauthenticated, reason: refusal.message)
      audit.refused(record, now: now.instant, &outputs)
      return refusal
    }
    guard hello.role == .client else { return nil }
    let delegate: CertificateIdentity? = hello.token?.actsFor == nil ? nil : channel.certificate
    let client = ClientAccess(
      credential(hello, channel), delegate: delegate, remote: remote, policy, now: now)
    if let failure = client.failure {
      record(failure, "connect", remote: remote, now: now, &outputs)
      return failure.goaway
    }
    clients[connection] = client
    hasSeenCredentials = hasSeenCredentials || client.credential != nil
    nextExpiry = min(nextExpiry, client.expiresMilliseconds)
    return nil
  }

  private func credential(_ hello: Hello, _ channel: ChannelSecurity) -> Credential? {
    // Without a hash function, the client's sessions could not be bound to its credential.
    guard let sha256 = settings.sha256 else { return nil }
    var mayActForOthers = AccessFault.userActsForOthers.isPlanted
    if channel.isEncrypted, case .node = channel.subject { mayActForOthers = true }
    if mayActForOthers, let holder = hello.token?.actsFor { return .certificate(holder) }
    if let token = hello.token { return .token(hash: sha256(token.secret)) }
    return channel.isEncrypted ? channel.certificate.map(Credential.certificate) : nil
  }

  package mutating func remove(_ connection: ConnectionID) {
    clients[connection] = nil
    rates.remove(connection)
  }

  /// Removes and returns a client that has lost permissions, with the GOAWAY to send to it.
  package mutating func nextDismissal() -> (ConnectionID, Goaway)? { dismissals.popLast() }
  package var hasDismissals: Bool { mutating get { !dismissals.isEmpty } }

  // MARK: Changes of the table

  package mutating func update(_ map: ClusterMap, now: Now, _ outputs: inout NodeOutputs) {
    let map = Self.enforced(map, settings)
    self.map = map
    defer {
      policy.keyspaces = map.keyspaces
      policy.version = map.version
    }
    let enforcement = trust.enforcement(of: map)
    guard enforcement != policy.enforcement || map.access != policy.table else { return }
    policy = AccessPolicy(map.access, enforcement)
    rates = RateLimiter()
    evaluateClients(now: now, &outputs)
  }

  package mutating func tick(now: Now, _ outputs: inout NodeOutputs) {
    if now.wallMilliseconds >= nextExpiry { evaluateClients(now: now, &outputs) }
    audit.tick(now: now.instant, &outputs)
  }

  /// A client that has only lost some permissions is dismissed too. Its waiting reads were
  /// authorized earlier, and the client can delay them by not consuming its replies. The grants on
  /// a dropped keyspace do not count, because a dismissal would also interrupt unrelated writes.
  private mutating func evaluateClients(now: Now, _ outputs: inout NodeOutputs) {
    nextExpiry = .max
    for connection in clients.keys.sorted() {
      guard var client = clients[connection], var before = client.permissions,
        client.principal == nil || !AccessFault.revocationIgnored.isPlanted
      else { continue }
      before.grants.removeAll { $0.keyspace.map(map.dropped.contains) ?? false }
      client.evaluate(policy, now: now)
      clients[connection] = client
      nextExpiry = min(nextExpiry, client.expiresMilliseconds)
      if let failure = client.failure {
        record(failure, "disconnect", remote: client.remote, now: now, &outputs)
        dismissals.append((connection, failure.goaway))
      } else if client.permissions?.includes(before) != true {
        let message = "the permissions of the user '\(client.name)' have changed; reconnect"
        dismissals.append((connection, Goaway(.unavailable, message)))
      }
    }
  }

  // MARK: Requests

  /// Returns `nil` unless the connection is that of an admitted client.
  package mutating func user(of connection: ConnectionID) -> UserID? {
    guard let at = clients.index(forKey: connection) else { return nil }
    return policy.enforcement == .off ? .anonymous : clients.values[at].user
  }

  /// Must be called for each request frame, before it is decoded. Returns its caller.
  package mutating func requestArrived(on connection: ConnectionID, stream: UInt32) -> Caller {
    guard policy.enforcement != .off, let at = clients.index(forKey: connection) else {
      return Caller(connection: connection, stream: stream, user: .anonymous)
    }
    let caller = Caller(connection: connection, stream: stream, user: clients.values[at].user)
    if clients.values[at].hasRateLimit { rates.requestArrived(from: caller) }
    return caller
  }

  /// False if the request needs neither `authorize` nor `started`, as a permitted read does.
  package mutating func mustCheck(_ request: Request, from caller: Caller, now: Now) -> Bool {
    guard policy.enforcement == .off else {
      guard policy.enforcement == .on, case .read = request.body, now.wallMilliseconds < nextExpiry,
        let at = clients.index(forKey: caller.connection)
      else { return true }
      return !clients.values[at].permitsWithoutLimit(request, sets: policy.sets)
    }
    return Self.mustCheck(request.body, hasSeenCredentials: hasSeenCredentials)
  }

  /// A function without other effects can match the body without copying it.
  @inline(never) private static func mustCheck(_ body: Request.Body, hasSeenCredentials: Bool)
    -> Bool
  {
    switch body {
    case .mutate(let command, _):
      if case .meta(.access) = command.body { true } else { hasSeenCredentials }
    case .redis: hasSeenCredentials
    default: false
    }
  }

  /// Returns the error for a request that must not be served. Otherwise binds the request's client
  /// session to the caller's credential. A caller that has sent no HELLO has no credentials.
  package mutating func authorize(
    _ request: inout Request, from caller: Caller, now: Now,
    _ outputs: inout NodeOutputs
  ) -> Failure? {
    guard policy.enforcement != .provisional else {
      // Without a map, the router refuses the other requests itself and gives a better reason.
      let isServed = !map.isBootstrapped || Self.concernsOnlyTheNode(request)
      return isServed ? nil : AuthenticationFailure.tableUnknown.failure
    }
    if now.wallMilliseconds >= nextExpiry { evaluateClients(now: now, &outputs) }
    guard let at = clients.index(forKey: caller.connection) else {
      let anonymous = ClientAccess(nil, remote: "", policy, now: now)
      return refusal(of: request, from: caller, by: anonymous, now: now, &outputs)
    }
    if policy.enforcement != .on
      || !clients.values[at].permitsWithoutLimit(request, sets: policy.sets),
      let failure = refusal(of: request, from: caller, by: clients.values[at], now: now, &outputs)
    {
      return failure
    }
    if settings.demandsCredentials, Self.disablesAuthentication(request.body) {
      let message =
        "permission denied: the TLS mode require demands credentials. To turn authentication off, "
        + "first restart every node with --insecure"
      return deny(.of(request, map), to: clients.values[at], message, now: now, &outputs)
    }
    if policy.enforcement != .off, case .redis(var call) = request.body {
      let user = clients.values[at].principal
      let keyspace = call.keyspace
      call.rights = RedisCall.Rights(
        user: user?.name ?? "", readable: user?.prefixes(.read, in: keyspace) ?? [],
        writable: user?.prefixes(.write, in: keyspace) ?? [])
      call.rights?.mayUseScripts = user?.mayUseScripts == true
      call.rights?.commandLimit = rates.admittedCommands(of: caller)
      request.body = .redis(call)
    }
    if policy.enforcement != .off, case .mutate(let command, _) = request.body,
      case .mutate(.sagas, _, _) = command.body
    {
      clients.values[at].addUser(toSaga: &request, version: map.version)
    }
    if let sha256 = settings.sha256 { clients.values[at].bindSession(of: &request, sha256: sha256) }
    return nil
  }

  private static func concernsOnlyTheNode(_ request: Request) -> Bool {
    guard case .admin(let call) = request.body else { return false }
    return [.process, .directory].contains(call.descriptor.target)
  }

  @inline(never) private static func disablesAuthentication(_ body: Request.Body) -> Bool {
    guard case .mutate(let command, _) = body,
      case .meta(.access(.setEnabled(false))) = command.body
    else { return false }
    return true
  }

  private mutating func refusal(
    of request: Request, from caller: Caller, by client: ClientAccess, now: Now,
    _ outputs: inout NodeOutputs
  ) -> Failure? {
    guard let permissions = client.permissions else {
      let failure = client.failure ?? .noCredentials
      let action = RequestSummary.of(request, map).action
      record(failure, action, remote: client.remote, now: now, &outputs)
      return failure.failure
    }
    if policy.enforcement == .off {
      guard case .mutate(let command, _) = request.body,
        case .meta(.access(.setEnabled(true))) = command.body,
        client.principal?.permissions.isAdmin != true
      else { return nil }
      let message =
        "permission denied: only an authenticated administrator can enable authentication; add a "
        + "user with the role 'admin', and connect with that user's certificate or token"
      return deny(.of(request, map), to: client, message, now: now, &outputs)
    }
    if case .success(let user) = client.identity,
      let failure = rates.refusal(of: request, from: caller, by: user, now: now.instant)
    {
      return failure
    }
    guard !permissions.permits(request, sets: policy.sets) else { return nil }
    // No grant names a keyspace that the map lacks. A denial would hide that the client's map or
    // this node's is outdated, and the client would keep using the ID.
    if let id = request.keyspace, id >= .default, !id.isInternal, map.keyspace(id) == nil {
      return Refusals.unlisted(id, in: map, on: node)
    }
    return deny(.of(request, map), to: client, now: now, &outputs)
  }

  /// Replaces the reply to a read of saga records with an error if the client may not see them.
  package mutating func screen(
    sagaRecords reply: inout Reply, for connection: ConnectionID, now: Now,
    _ outputs: inout NodeOutputs
  ) {
    guard case .read(let result, _) = reply else { return }
    let client = clients[connection] ?? ClientAccess(nil, remote: "", policy, now: now)
    if let failure = client.failure {
      reply = .failed(failure.failure)
    } else if client.permissions?.permits(sagaRecords: result) != true {
      reply = .failed(deny(.sagaRead, to: client, now: now, &outputs))
    }
  }

  package func report(_ query: AccessQuery, for caller: Caller, isSaving: Bool) -> AccessReport {
    let principal = clients[caller.connection]?.principal
    var report = AccessReport(
      epoch: map.epoch, mode: settings.mode, caller: principal?.name ?? "",
      table: query == .everyone ? policy.table : policy.table(of: principal))
    report.isSaving = isSaving
    return report
  }

  package func usageRights(of connection: ConnectionID) -> UsageRights {
    let permissions = policy.enforcement == .off ? .unrestricted : clients[connection]?.permissions
    return (permissions ?? Permissions()).usageRights
  }

  // MARK: Audit records

  /// Reports that an authorized request was routed. `isAnswered` means that the last reply in
  /// `outputs` is its own.
  package mutating func started(
    _ request: Request, from caller: Caller, isAnswered: Bool, now: Now,
    _ outputs: inout NodeOutputs
  ) {
    guard !RequestSummary.isOrdinary(request) else { return }
    if !requiresAuthentication {
      guard case .mutate(let command, _) = request.body, case .meta(.access) = command.body else {
        return
      }
    }
    let summary = RequestSummary.of(request, map)
    let client = clients[caller.connection]
    guard summary.kind != .ordinary else { return }
    audit.started(
      AuditTrail.Action(summary: summary, user: client?.name ?? "", remote: client?.remote ?? ""),
      by: caller, reply: isAnswered ? outputs.replies.last?.reply : nil, now: now.instant, &outputs)
  }

  /// Must be called after the last reply of an event loop iteration was added to `outputs`.
  package mutating func finishTurn(now: Instant, _ outputs: inout NodeOutputs) {
    audit.finishTurn(&outputs)
    rates.finishTurn(now: now, &outputs)
  }

  private mutating func deny(
    _ summary: RequestSummary, to client: ClientAccess, _ message: String? = nil, now: Now,
    _ outputs: inout NodeOutputs
  ) -> Failure {
    let subject = summary.action + (summary.target.isEmpty ? "" : " (\(summary.target))")
    let message =
      message
      ?? "permission denied: the user '\(client.name)' lacks the permission for \(subject); "
      + "\(summary.neededGrant)'kvctl whoami' lists the user's roles and grants"
    let action = AuditTrail.Action(summary: summary, user: client.name, remote: client.remote)
    audit.refused(action.record(.denied, "permission denied"), now: now.instant, &outputs)
    return Failure(.permissionDenied, .none, notStarted: true, message)
  }

  private mutating func record(
    _ failure: AuthenticationFailure, _ action: String, remote: String, now: Now,
    _ outputs: inout NodeOutputs
  ) {
    guard failure != .tableUnknown else { return }
    let record = AuditRecord(
      user: "", remote: remote, action: action, target: failure.claimedUser, .unauthenticated,
      reason: failure.message)
    audit.refused(record, now: now.instant, &outputs)
  }
}
