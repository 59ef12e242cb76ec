package import KVBase
package import KVCommand
package import KVWire

/// The proof of identity that a client has presented. It may be invalid.
package enum Credential: Hashable, Sendable {
  /// The SHA-256 hash of the token's text.
  case token(hash: Bytes)
  case certificate(CertificateIdentity)
}

/// An authenticated user or node.
package struct Principal: Hashable, Sendable {
  /// The user's name, or `kvnode-ID` for a node.
  package let name: String
  let permissions: Permissions
  var requestsPerSecond: UInt32 = 0
  var mayUseScripts = true
  /// The wall-clock time from which the credential is invalid.
  var expiresMilliseconds = UInt64.max

  /// Whether the principal has the role `monitor` or `admin`.
  package var mayMonitor: Bool { permissions.mayMonitor }
  package var isAdmin: Bool { permissions.isAdmin }

  /// The key prefixes for which the principal has a permission in a keyspace that is not internal.
  package func prefixes(_ permission: Grant.Permission, in keyspace: KeyspaceID) -> [Bytes] {
    guard !isAdmin else { return [Bytes()] }
    return permissions.grants.compactMap { $0.applies(permission, in: keyspace) ? $0.prefix : nil }
  }
}

/// A node's copy of the access table, indexed for authentication.
package struct AccessPolicy: Sendable {
  package enum Enforcement: Sendable {
    /// Authentication is off, so every request is permitted.
    case off
    case on
    /// The table is missing or may be arbitrarily old. Only the certificates of nodes are accepted.
    case pending
    /// As `pending`, but nothing suggests that the cluster is secured: the node has no certificate,
    /// and its table does not require authentication. Anyone may ask about the node itself.
    case provisional
  }

  package let enforcement: Enforcement
  let table: AccessTable
  /// The keyspaces of the same cluster map as `table`, whose grants have their IDs.
  package internal(set) var keyspaces: [KeyspaceDescriptor] = [] {
    didSet { sets = keyspaces.filter { $0.apSettings.conflict == .set }.map(\.id) }
  }
  /// The keyspaces with the conflict policy `set`.
  private(set) var sets: [KeyspaceID] = []
  /// The version of that map.
  package internal(set) var version: ClusterVersion = .first
  /// Positions in `table.users`.
  private var usersByName: [String: Int] = [:]
  private var tokensByHash: [Bytes: (user: Int, record: TokenRecord)] = [:]

  package init(_ table: AccessTable, _ enforcement: Enforcement) {
    self.table = table
    self.enforcement = enforcement
    // A restore can add a token that an existing user has too. The existing user comes first.
    for (at, user) in table.users.enumerated().reversed() {
      usersByName[user.name] = at
      for token in user.tokens { tokensByHash[token.hash] = (at, token) }
    }
  }

  /// Identifies the owner of a credential. The result does not depend on whether authentication is
  /// on.
  package func authenticate(
    _ credential: Credential?, wallMilliseconds: UInt64
  ) -> Result<Principal, AuthenticationFailure> {
    if case .certificate(let certificate) = credential, case .node = certificate.subject {
      if let failure = table.revocations.failure(of: certificate) { return .failure(failure) }
      return .success(Principal(name: certificate.commonName, permissions: .unrestricted))
    }
    switch credential {
    case _ where enforcement == .pending || enforcement == .provisional:
      return .failure(.tableUnknown)
    case nil: return .failure(.noCredentials)
    case .certificate(let certificate):
      let name: String = certificate.commonName
      guard let at = usersByName[name] else { return .failure(.unknownUser(name)) }
      if let failure = table.revocations.failure(of: certificate) { return .failure(failure) }
      return .success(principal(table.users[at]))
    case .token(let hash):
      guard let (at, token) = tokensByHash[hash] else { return .failure(.unknownToken) }
      var principal = principal(table.users[at])
      if token.expiresMilliseconds != 0 {
        principal.expiresMilliseconds = token.expiresMilliseconds
      }
      guard !token.isDisabled else { return .failure(.disabledToken(of: principal.name)) }
      guard wallMilliseconds < principal.expiresMilliseconds else {
        return .failure(.expiredToken(of: principal.name))
      }
      return .success(principal)
    }
  }

  /// Returns the token with which a front end acts for the holder of a certificate.
  package func delegation(for credential: Credential) -> AccessToken? {
    guard case .certificate(let certificate) = credential else { return nil }
    return AccessToken(
      actingFor: certificate.commonName,
      issuedMilliseconds: version >= .sixth ? certificate.issuedMilliseconds : nil)
  }

  /// Whether a user may read a key. This serves questions about other users, and checks no
  /// credential.
  package func allows(_ name: String, toRead key: Bytes, in keyspace: String) -> Bool {
    guard enforcement != .off else { return true }
    guard let user = table.user(name) else { return false }
    let id = keyspaces.first { $0.name == keyspace }?.id
    return user.isAdmin || table.grants(of: user).contains { $0.matches(.read, id, key) }
  }

  private func principal(_ user: User) -> Principal {
    let permissions = Permissions(
      isAdmin: user.isAdmin, mayMonitor: user.isAdmin || user.roles.contains(Role.monitor),
      grants: table.grants(of: user), user: Bytes(user.name))
    return Principal(
      name: user.name, permissions: permissions, requestsPerSecond: user.requestsPerSecond,
      mayUseScripts: user.mayUseScripts)
  }

  /// The part of the table that describes a principal: its user and that user's roles.
  func table(of principal: Principal?) -> AccessTable {
    var part = AccessTable()
    part.isEnabled = table.isEnabled
    guard let principal, let at = usersByName[principal.name] else { return part }
    part.users = [table.users[at]]
    part.roles = table.users[at].roles.compactMap(table.role)
    return part
  }
}
