internal import KVBase
internal import KVCommand
internal import KVWire

/// The reason why a client was not authenticated. The messages reveal nothing about the cluster.
package enum AuthenticationFailure: Error, Hashable, Sendable {
  case noCredentials
  case unknownToken
  case expiredToken(of: String)
  case disabledToken(of: String)
  /// The certificate is valid, but no user has its name.
  case unknownUser(String)
  /// The certificate's user or node was removed this many seconds after its time of issue.
  case revokedCertificate(of: String, seconds: UInt64)
  /// The node cannot decide yet, and the client should retry.
  case tableUnknown

  package var message: String {
    switch self {
    case .noCredentials:
      "authentication required: present a user's certificate (--certs-dir) or a token "
        + "(KVCTL_TOKEN or --token-file)"
    case .unknownToken:
      "invalid token: it is unknown or was revoked; ask an administrator for a new one"
    case .expiredToken: "the token has expired: ask an administrator for a new one"
    case .disabledToken:
      "the token is disabled because it was restored from a backup: ask an administrator for a "
        + "new one"
    case .unknownUser(let name):
      "the certificate is for the user '\(name)', who does not exist: an administrator can add "
        + "the user with 'kvctl user add'"
    case .revokedCertificate(let name, let seconds):
      "the certificate is revoked, because '\(name)' was removed \(seconds) s after its date: "
        + "issue a new one with 'kvctl certs renew'. If it is new, its issuer has a slow clock or "
        + "backdates it, so issue it again that much later"
    case .tableUnknown:
      "the node is not serving yet: it has not received the cluster's users and roles; retry, "
        + "and see the node's log if this persists"
    }
  }

  /// The user whom the credential names, or empty.
  var claimedUser: String {
    switch self {
    case .expiredToken(let name), .disabledToken(let name), .unknownUser(let name): name
    case .revokedCertificate(let name, _): name
    case .noCredentials, .unknownToken, .tableUnknown: ""
    }
  }

  var goaway: Goaway {
    Goaway(self == .tableUnknown ? .cannotValidateYet : .unauthenticated, message)
  }

  var failure: Failure {
    guard self == .tableUnknown else {
      return Failure(.unauthenticated, .none, notStarted: true, message)
    }
    return Failure(
      .unavailable, .starting, notStarted: true, message, retryAfter: .milliseconds(20))
  }
}

extension Revocations {
  func failure(of certificate: CertificateIdentity?) -> AuthenticationFailure? {
    guard let certificate, contains(certificate) else { return nil }
    let age: UInt64 = time(of: certificate.commonName) - certificate.issuedMilliseconds
    return .revokedCertificate(of: certificate.commonName, seconds: age / 1000 + 1)
  }
}
