internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVNodeContract
internal import KVRedisCommands
internal import KVRedisStore
internal import KVWire

/// The identity and the settings of one connection.
@dynamicMemberLookup
final class ClientState {
  /// The values that other connections can see.
  private(set) var listing: PortDirectory.Client { didSet { directory.update(listing) } }
  /// Whether the connection is encrypted or on loopback. Valid from its first read.
  var isConfidential = false
  /// The result of the last authentication.
  private(set) var user: FrontEndUser? {
    didSet { if listing.user != user?.name { listing.user = user?.name } }
  }
  /// Kept while authentication is off, so that enabling it does not interrupt this client.
  private var token: AccessToken?
  private let frontEnd: FrontEnd
  private let directory: PortDirectory

  init(remote: String, frontEnd: FrontEnd, directory: PortDirectory) {
    listing = .init(id: directory.nextID(), remote: remote, connected: SystemClock.instant())
    self.frontEnd = frontEnd
    self.directory = directory
  }

  subscript<Value>(dynamicMember path: WritableKeyPath<PortDirectory.Client, Value>) -> Value {
    get { listing[keyPath: path] }
    set { listing[keyPath: path] = newValue }
  }

  var id: UInt64 { listing.id }
  private var remote: String { listing.remote }

  /// Whether the connection has authenticated or does not need to.
  var isTrusted: Bool { user != nil || frontEnd.isAuthenticationOff }

  /// Checks the credentials against the current users, so that a revocation applies at once.
  func currentUser() throws(CommandError) -> FrontEndUser {
    do {
      let current =
        if let user, user.token != nil {
          try frontEnd.revalidate(user, remote: remote)
        } else {
          try frontEnd.authenticate(
            token, isConfidential: isConfidential, remote: remote, action: "connect")
        }
      user = current
      return current
    } catch {
      if error.kind != .notReady {
        user = nil
        token = nil
      }
      throw Self.commandError(error, ifInvalid: "NOAUTH Authentication required: \(error.message)")
    }
  }

  /// The password is a token. The user name is its owner's or `default`. A failure leaves the
  /// previous identity in place.
  func authenticate(name: Bytes, password: Bytes) throws(CommandError) {
    let invalid = "WRONGPASS invalid username-password pair or user is disabled."
    let presented = AccessToken(password)
    let owner: FrontEndUser
    do {
      owner = try frontEnd.authenticate(
        presented, isConfidential: isConfidential, remote: remote, action: "connect")
    } catch {
      guard error.kind != .noCredentials else { throw CommandError(invalid) }
      throw Self.commandError(error, ifInvalid: invalid)
    }
    guard owner.token == nil || name == "default" || name == Bytes(owner.name) else {
      frontEnd.record(
        AuditRecord(
          user: "", remote: remote, action: "connect", .unauthenticated,
          reason: "the token belongs to the user \(owner.name), but AUTH names another user"))
      throw CommandError(invalid)
    }
    user = owner
    token = presented
  }

  /// Returns `nil` unless the request is a command on named keys that does not block.
  func storeCommand(_ arguments: [Bytes]) -> StoreCommand? {
    guard let spec = try? CommandTable.resolve(arguments),
      spec.kind == .data || spec.kind == .executed, spec.wait(in: arguments) == nil
    else { return nil }
    return try? StoreCommand(spec, arguments, database: listing.database)
  }

  func auditDenial(in keyspace: String) {
    frontEnd.record(
      AuditRecord(
        user: user?.name ?? "", remote: remote, action: "redis", target: keyspace, .denied,
        reason: "permission denied"))
  }

  func reset() {
    user = nil
    token = nil
    listing.isRESP3 = false
    listing.database = 0
    listing.name = ""
  }

  private static func commandError(_ refusal: FrontEndRefusal, ifInvalid: String) -> CommandError {
    switch refusal.kind {
    case .noCredentials: CommandError("NOAUTH Authentication required.")
    case .invalidCredentials: CommandError(ifInvalid)
    case .notConfidential: CommandError("NOAUTH \(refusal.message)")
    // Clients retry after this error. That is safe, because the command has not run.
    case .notReady: CommandError("LOADING \(refusal.message)")
    }
  }
}

extension CommandError {
  /// Whether the node has refused the command because it is starting or stopping.
  var isLoading: Bool { message.hasPrefix("LOADING ") }
}
