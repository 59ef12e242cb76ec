package import KVAccess
package import KVBase
package import KVCommand
package import KVWire

/// An authenticated caller of a protocol front end.
package struct FrontEndUser: Sendable {
  /// Empty while authentication is off.
  package let name: String
  /// The token of the forwarding client. `nil` while authentication is off, even if the caller has
  /// presented one.
  package let token: AccessToken?
  /// Both are true while authentication is off.
  package let isAdmin: Bool
  package let mayMonitor: Bool
  var credential: Credential?
  /// `nil` while authentication is off.
  package internal(set) var principal: Principal?
  /// See `AccessPolicy.keyspaces`.
  var keyspaces: [KeyspaceDescriptor] = []

  package init(name: String, token: AccessToken?, isAdmin: Bool, mayMonitor: Bool) {
    self.name = name
    self.token = token
    self.isAdmin = isAdmin
    self.mayMonitor = mayMonitor
  }

  package var isAnonymous: Bool { token == nil }

  /// The key prefixes for which the user has a permission.
  package func prefixes(_ permission: Grant.Permission, in keyspace: KeyspaceID) -> [Bytes] {
    principal?.prefixes(permission, in: keyspace) ?? (isAdmin ? [Bytes()] : [])
  }

  /// Prefer a name to an ID from another cluster map than the user's grants. If the keyspace was
  /// replaced between the two maps, no grant has that ID.
  package func prefixes(_ permission: Grant.Permission, inKeyspaceNamed name: String) -> [Bytes] {
    prefixes(permission, in: keyspaces.first { $0.name == name }?.id ?? .system)
  }

  /// Every caller while authentication is off.
  package static let anonymous = FrontEndUser(name: "", token: nil, isAdmin: true, mayMonitor: true)
}

/// The reason why a caller was not authenticated. The message may be sent to the caller.
package struct FrontEndRefusal: Error {
  package enum Kind: Sendable {
    case noCredentials
    case invalidCredentials
    /// Authentication is on, and the connection is neither encrypted nor on loopback.
    case notConfidential
    /// The node is starting or stopping, or does not know the cluster's users yet.
    case notReady
  }

  package let kind: Kind
  package let message: String
}
