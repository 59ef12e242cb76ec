internal import KVAccess
internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVNodeContract
internal import KVRedisCommands
internal import KVRedisStore
internal import KVTLS
internal import KVWire
internal import Synchronization

/// The identity and the settings of one connection.
final class ClientState {
  private static let commandsWithSubcommands: Set = [
    "client", "command", "config", "pubsub", "sentinel",
  ]

  let id: UInt64
  let remote: String
  /// The remote address without its port.
  private(set) lazy var host: String = HostPort(parsing: remote)?.host ?? remote
  let connected = SystemClock.instant()
  var name = ""
  var database = 0
  var isRESP3 = false
  var library = (name: "", version: "")
  var lastRequest = ContinuousClock.now
  private var lastCommand: CommandSpec?
  private var lastSubcommand: String?
  /// Whether the connection counts in `INFO`.
  var isListed = false {
    didSet {
      count(in: directory.connected, oldValue, isListed)
      if isBlocked { count(in: directory.blocked, oldValue, isListed) }
    }
  }
  var isBlocked = false {
    didSet { if isListed { count(in: directory.blocked, oldValue, isBlocked) } }
  }
  /// Identifies the last blocking pop if it had to wait. See `BlockingCommand.expectsNothing`.
  var waitedPop: Int?
  /// The master that `Sentinel` last reported to this client.
  var knownMaster: RedisAddress?
  /// Sentinel clients send `ROLE` to check the node to which they were sent.
  private(set) var hasSentRole = false
  /// Whether the last `AUTH` was refused only because the node was not ready.
  private(set) var hasAuthenticatedTooEarly: Bool = false
  /// Whether the connection is encrypted or on loopback. Valid from its first read.
  var isConfidential = false
  /// The result of the last authentication.
  private(set) var user: FrontEndUser?
  /// Kept while authentication is off, so that enabling it does not interrupt this client.
  private var token: AccessToken?
  private let frontEnd: FrontEnd
  private let directory: PortDirectory

  init(remote: String, frontEnd: FrontEnd, directory: PortDirectory) {
    id = directory.nextID()
    self.remote = remote
    self.frontEnd = frontEnd
    self.directory = directory
  }

  private func count(in counter: borrowing Atomic<Int>, _ old: Bool, _ new: Bool) {
    if old != new { counter.add(new ? 1 : -1, ordering: .relaxed) }
  }

  func noteCommand(_ spec: CommandSpec, _ arguments: [Bytes]) {
    lastCommand = spec
    if spec.kind == .connection, spec.name == "role" { hasSentRole = true }
    let hasSubcommand = spec.kind == .connection && Self.commandsWithSubcommands.contains(spec.name)
    lastSubcommand = hasSubcommand ? arguments.dropFirst().first?.keyword : nil
  }

  /// Omits an invalid subcommand if it could add fields to `CLIENT LIST`.
  var lastCommandName: String {
    guard let name = lastCommand?.name else { return "NULL" }
    guard let lastSubcommand, lastSubcommand.allSatisfy({ $0.isLetter || $0 == "-" }) else {
      return name
    }
    return "\(name)|\(lastSubcommand)"
  }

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
    hasAuthenticatedTooEarly = false
    do {
      owner = try frontEnd.authenticate(
        presented, isConfidential: isConfidential, remote: remote, action: "connect")
    } catch {
      hasAuthenticatedTooEarly = error.kind == .notReady
      guard error.kind != .noCredentials else { throw CommandError(invalid) }
      throw Self.commandError(error, ifInvalid: invalid)
    }
    // An OK to an invented password would make an open port look protected.
    guard let ownerName = owner.isAnonymous ? presented.flatMap(nameOfOwner) : owner.name else {
      throw CommandError(
        "WRONGPASS authentication is off, and the password is not a valid token; remove it from"
          + " the client, or replace it with a token from 'kvctl user add' and run"
          + " 'kvctl auth enable'")
    }
    guard name == "default" || name == Bytes(ownerName) else {
      frontEnd.record(
        AuditRecord(
          user: "", remote: remote, action: "connect", .unauthenticated,
          reason: "the token belongs to the user \(ownerName), but AUTH names another user"))
      throw CommandError(invalid)
    }
    user = owner
    token = presented
  }

  /// The front end ignores tokens while authentication is off.
  private func nameOfOwner(of token: AccessToken) -> String? {
    try? frontEnd.accessPolicy?.authenticate(
      .token(hash: Crypto.sha256(token.secret)), wallMilliseconds: SystemClock.wallMilliseconds()
    ).get().name
  }

  /// Returns `nil` unless the request is a command on named keys that does not block.
  func storeCommand(_ arguments: [Bytes]) -> StoreCommand? {
    guard let spec = try? CommandTable.resolve(arguments),
      spec.kind == .data || spec.kind == .executed, spec.wait(in: arguments) == nil
    else { return nil }
    return try? StoreCommand(spec, arguments, database: database)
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
    isRESP3 = false
    database = 0
    name = ""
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
