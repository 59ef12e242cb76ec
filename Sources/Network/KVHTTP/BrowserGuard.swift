/// Keeps web pages from using an API through the browser of someone who can reach the node.
package enum BrowserGuard {
  package struct Refusal: Error { package let message: String }

  /// These keep another origin from embedding a response, and a browser from running one.
  package static let headers: [(name: String, value: String)] = [
    ("Content-Security-Policy", "sandbox; default-src 'none'"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
  ]

  /// Public DNS does not resolve names with these endings.
  private static let privateSuffixes = [".localhost", ".internal", ".svc", ".cluster.local"]

  /// A browser sends some cross-origin writes without a CORS preflight, so it is not enough to omit
  /// the CORS headers.
  package static func checkOrigin(_ request: HTTPRequest) throws(Refusal) {
    let site = request.header("sec-fetch-site") ?? "none"
    var isOwn = site == "none" || site == "same-origin"
    if let origin = request.header("origin") {
      let own = "\(request.isEncrypted ? "https" : "http")://\(request.header("host") ?? "")"
      isOwn = isOwn && origin.lowercased() == own.lowercased()
    }
    guard isOwn else {
      throw Refusal(message: "cross-origin request refused: call the API from a server")
    }
  }

  /// A page whose DNS name is rebound to the node's address has the API's origin, but its requests
  /// still carry that name. With TLS, the browser rejects the node's certificate for that name.
  package static func checkHost(_ request: HTTPRequest) throws(Refusal) {
    guard !request.isEncrypted, let host = request.header("host"), !isPrivate(host) else { return }
    throw Refusal(
      message:
        "host '\(host)' refused to prevent DNS rebinding: use the node's IP address, or enable TLS")
  }

  private static func isPrivate(_ host: String) -> Bool {
    if host.utf8.first == UInt8(ascii: "[") { return true }
    let name = host.utf8.prefix { $0 != UInt8(ascii: ":") }
    let labels = name.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    let isAddress = labels.count == 4 && labels.allSatisfy { UInt8(Substring($0)) != nil }
    if isAddress || labels.count == 1 { return true }
    let lowercased = Substring(name).lowercased()
    return privateSuffixes.contains { lowercased.hasSuffix($0) }
  }
}
