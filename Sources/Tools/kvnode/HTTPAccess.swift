import KVAccess
import KVBase
import KVCommand
import KVCommandLine
import KVDashboard
import KVHTTP
import KVNodeContract
import KVTLS
import KVWire

/// Decides whether a request to the HTTP port may see the state of the node and the cluster.
enum HTTPAccess {
  case granted(Viewer, token: AccessToken?)
  /// The record is `nil` unless the caller's credentials are the reason.
  case refused(HTTPResponse, AuditRecord?)

  private static let challenges = [
    ("WWW-Authenticate", #"Basic realm="kvstore""#),
    ("WWW-Authenticate", #"Bearer realm="kvstore""#),
  ]

  /// `servesAPI` is whether the port also serves keys and values. `hostNames` is
  /// `FrontEnd.hostNames`, or `nil` if the path answers for any host.
  init(
    _ request: HTTPRequest, path: String, _ policy: AccessPolicy, servesAPI: Bool,
    hostNames: Set<String>?, wallMilliseconds: UInt64
  ) {
    func refusal(_ status: UInt32, _ reason: String, user: String = "") -> HTTPAccess {
      .refused(
        HTTPResponse(status: status, headers: status == 401 ? Self.challenges : [], text: reason),
        AuditRecord(
          user: user, remote: request.remote, action: "http", target: path,
          user.isEmpty ? .unauthenticated : .denied, reason: reason))
    }
    switch policy.enforcement {
    // In both states, the node's own port also reports the node's status to anyone.
    case .off, .provisional:
      do throws(BrowserGuard.Refusal) {
        if let hostNames { try BrowserGuard.checkHost(request, names: hostNames) }
      } catch {
        self = .refused(HTTPResponse(status: 403, text: error.message), nil)
        return
      }
      // An anonymous caller sees keys only if the API would let the same request read them.
      let showsKeys = servesAPI && policy.enforcement == .off
      self = .granted(Viewer(isAdmin: true) { _ in showsKeys ? [Bytes()] : [] }, token: nil)
    case .pending:
      self = .refused(
        HTTPResponse(status: 503, text: AuthenticationFailure.tableUnknown.message), nil)
    case .on where !request.isEncrypted && !request.isLoopback:
      // Status 401 would make a browser prompt for the token and send it in plaintext.
      self = refusal(400, "tokens are not accepted in plaintext from other machines: use https://")
    case .on:
      let token = request.authorization.flatMap(Self.token)
      let credential = token.map { Credential.token(hash: Crypto.sha256($0.secret)) }
      switch policy.authenticate(credential, wallMilliseconds: wallMilliseconds) {
      case .failure(.noCredentials):
        self = refusal(
          401, "authentication required: send a token as Bearer, or as the password of Basic")
      case .failure(let failure): self = refusal(401, failure.message)
      case .success(let user) where user.mayMonitor:
        self = .granted(
          Viewer(isAdmin: user.isAdmin) { user.prefixes(.read, in: $0) }, token: token)
      case .success(let user):
        let remedy = "'kvctl role assign monitor \(user.name)'"
        self = refusal(
          403, "permission denied: this path needs the role monitor or admin; see \(remedy)",
          user: user.name)
      }
    }
  }

  /// Parses the header `Authorization` (RFC 6750 and RFC 7617). The user name of Basic is ignored.
  private static func token(in header: String) -> AccessToken? {
    let words = header.utf8.split(separator: UInt8(ascii: " ")).map {
      String(decoding: $0, as: UTF8.self)
    }
    guard words.count == 2 else { return nil }
    switch words[0].lowercased() {
    case "bearer": return AccessToken(Bytes(words[1]))
    case "basic":
      guard let pair = Encodings.bytes(base64: words[1]),
        let colon = pair.firstIndex(of: UInt8(ascii: ":"))
      else { return nil }
      return AccessToken(Bytes(Array(pair[(colon + 1)...])))
    default: return nil
    }
  }
}
