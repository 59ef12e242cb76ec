internal import KVBase
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVLoop
internal import KVWire

/// The metadata and the connection of a call.
struct Caller {
  var token: Bytes?
  let certificate: CertificateIdentity?
  let isConfidential: Bool
  let remote: String
  /// Whether the call must fail instead of waiting for a leader.
  let requiresLeader: Bool
  let deadline: Instant?

  /// A write is not retried after its caller's deadline.
  func timeLeft(atMost limit: TimeAmount) -> TimeAmount {
    guard let deadline else { return limit }
    let now = SystemClock.instant()
    return min(limit, max(deadline, now) - now + .milliseconds(1))
  }

  func authenticate(with frontEnd: FrontEnd) throws(EtcdError) -> FrontEndUser {
    do {
      return try frontEnd.authenticate(
        token.flatMap(AccessToken.init), certificate: token == nil ? certificate : nil,
        isConfidential: isConfidential, remote: remote, action: "etcd")
    } catch {
      throw self.error(for: error)
    }
  }

  func error(for refusal: FrontEndRefusal) -> EtcdError {
    switch refusal.kind {
    case .noCredentials: token == nil ? .noCredentials : .invalidToken
    case .invalidCredentials: token == nil ? .permissionDenied : .invalidToken
    case .notConfidential: EtcdError(.permissionDenied, refusal.message)
    case .notReady: EtcdError(.unavailable, refusal.message)
    }
  }
}
