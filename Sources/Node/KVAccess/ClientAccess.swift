internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVSaga
internal import KVWire

/// The identity and the permissions of one client connection.
struct ClientAccess: Sendable {
  let credential: Credential?
  /// The certificate of the node that acts for the holder of `credential`, if any.
  private let delegate: CertificateIdentity?
  /// The client's address, for audit records.
  let remote: String
  private(set) var identity: Result<Principal, AuthenticationFailure> = .failure(.noCredentials)
  /// `nil` if the client may send no request. Unrestricted while authentication is off.
  private(set) var permissions: Permissions?
  private(set) var user = UserID.anonymous
  private(set) var hasRateLimit = false
  /// The last client ID on this connection, and its replacement.
  private var session = (sent: ClientID.none, bound: ClientID.none)

  init(
    _ credential: Credential?, delegate: CertificateIdentity? = nil, remote: String,
    _ policy: AccessPolicy, now: Now
  ) {
    self.delegate = delegate
    self.credential = credential
    self.remote = remote
    evaluate(policy, now: now)
  }

  var principal: Principal? { try? identity.get() }
  var name: String { principal?.name ?? "" }
  var expiresMilliseconds: UInt64 { principal?.expiresMilliseconds ?? .max }

  /// The reason why the connection must be closed, if any.
  var failure: AuthenticationFailure? {
    guard permissions == nil, case .failure(let failure) = identity else { return nil }
    return failure
  }

  /// Whether the client's grants permit the request, and no rate limit applies. It is `mutating`
  /// only so that the caller does not copy the client first.
  mutating func permitsWithoutLimit(_ request: Request, sets: [KeyspaceID]) -> Bool {
    guard !hasRateLimit else { return false }
    return permissions?.permits(request, sets: sets) == true
  }

  mutating func evaluate(_ policy: AccessPolicy, now: Now) {
    identity = policy.authenticate(credential, wallMilliseconds: now.wallMilliseconds)
    if let failure = policy.table.revocations.failure(of: delegate) { identity = .failure(failure) }
    user = UserID(name: name)
    hasRateLimit = (principal?.requestsPerSecond ?? 0) > 0
    permissions =
      switch policy.enforcement {
      case .off: .unrestricted
      case .on, .pending: principal?.permissions
      case .provisional: Permissions(mayMonitor: true)
      }
  }

  /// Replaces any user in a request to a saga's coordinator by the verified one. An administrator's
  /// abort gets none, and neither does a start that the group could not yet apply with one.
  func addUser(toSaga request: inout Request, version: ClusterVersion) {
    guard case .mutate(var command, _) = request.body,
      case .mutate(.sagas, let id, .put(let put)) = command.body, put.condition == .always
    else { return }
    var value: Bytes = SagaRequest.split(put.value).request
    let needsUser: Bool =
      SagaRequest.isStart(value)
      ? version >= .sixth
      : permissions?.isAdmin != true && value == SagaRequest.command(.abort).encoded
    if needsUser { value = SagaRequest.encoding(value, by: Bytes(name)) }
    guard value != put.value else { return }
    command.body = .mutate(keyspace: .sagas, key: id, .put(value: value))
    var writer = ByteWriter(capacity: value.count + 256)
    command.encode(into: &writer)
    request.body = .mutate(command, encoded: writer.take())
  }

  /// Replaces the client ID of a mutation by a one-way function of that ID and the credential. A
  /// client can then neither read the cached results of another credential's session, nor end it.
  ///
  /// Every node must compute the same ID for a retry, so the access table is not consulted. The
  /// creation time stays, because partitions compare it with their clocks.
  mutating func bindSession(of request: inout Request, sha256: (Bytes) -> Bytes) {
    guard let credential, !AccessFault.sessionSharedByUsers.isPlanted else { return }
    func bind(_ sent: ClientID) -> ClientID {
      if sent != session.sent {
        let random = sha256(Self.preimage(sent, credential)).load(UInt64.self, at: 0)
        session = (sent, ClientID(createdMilliseconds: sent.createdMilliseconds, random: random))
      }
      return session.bound
    }
    switch request.body {
    case .mutate(var command, let encoded) where command.session.client != .none:
      command.session.client = bind(command.session.client)
      var writer = ByteWriter(capacity: encoded.count)
      command.encode(into: &writer)
      request.body = .mutate(command, encoded: writer.take())
    case .redis(var call) where call.stamp.client != .none:
      call.stamp.client = bind(call.stamp.client)
      request.body = .redis(call)
    default: break
    }
  }

  /// Encoding: u64 creation time, u64 random part; then u8 1 and the token's hash, or u8 2 and the
  /// certificate's common name. If a release changed it, a retry could be executed twice during
  /// the upgrade.
  private static func preimage(_ client: ClientID, _ credential: Credential) -> Bytes {
    var writer = ByteWriter()
    writer.append(client.createdMilliseconds)
    writer.append(client.random)
    switch credential {
    case .token(let hash):
      writer.append(UInt8(1))
      writer.append(raw: hash)
    case .certificate(let certificate):
      writer.append(UInt8(2))
      writer.append(raw: Bytes(certificate.commonName))
    }
    return writer.take()
  }
}
