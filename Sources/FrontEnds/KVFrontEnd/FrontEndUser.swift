internal import KVBase
package import KVWire

/// An authenticated caller of a protocol front end.
package struct FrontEndUser: Sendable {
  /// Empty while authentication is off.
  package let name: String
  /// `nil` while authentication is off, even if the caller has presented a token.
  package let token: AccessToken?
  /// Both are true while authentication is off.
  package let isAdmin: Bool
  package let mayMonitor: Bool
  /// The SHA-256 hash of the token.
  var tokenHash: Bytes?

  package init(name: String, token: AccessToken?, isAdmin: Bool, mayMonitor: Bool) {
    self.name = name
    self.token = token
    self.isAdmin = isAdmin
    self.mayMonitor = mayMonitor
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
