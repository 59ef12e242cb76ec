package import KVBase

/// The head of a request, and the properties of its connection that are needed to authorize it.
package struct HTTPRequest: Sendable {
  package var method: String
  /// The path without the query, still percent-encoded.
  package var path: String
  /// The text after the first `?`, still percent-encoded. It is empty if there is none.
  package var query: String
  /// The headers in the order of their arrival, with lowercase names. They may hold secrets, and
  /// must not be logged.
  package var headers: [(name: String, value: String)]
  package var isEncrypted: Bool
  /// Whether the client has a loopback address.
  package var isLoopback: Bool
  /// The client's address.
  package var remote: String
  /// The client's verified certificate, on a port that asks for one.
  package var peerIdentity: CertificateIdentity?

  package init(
    method: String = "GET", path: String = "/", query: String = "",
    headers: [(name: String, value: String)] = [], isEncrypted: Bool, isLoopback: Bool,
    remote: String, peerIdentity: CertificateIdentity? = nil
  ) {
    self.method = method
    self.path = path
    self.query = query
    self.headers = headers
    self.isEncrypted = isEncrypted
    self.isLoopback = isLoopback
    self.remote = remote
    self.peerIdentity = peerIdentity
  }

  /// Returns the value of the header with the lowercase `name`. The values of a repeated header are
  /// joined with commas (RFC 9110, section 5.3).
  package func header(_ name: String) -> String? {
    var joined: String?
    for header in headers where header.name == name {
      joined = joined.map { "\($0), \(header.value)" } ?? header.value
    }
    return joined
  }

  package var authorization: String? { header("authorization") }

  /// Whether the head announces a body.
  package var hasBody: Bool {
    header("transfer-encoding") != nil
      || header("content-length")?.utf8.contains { $0 != UInt8(ascii: "0") } ?? false
  }
}
