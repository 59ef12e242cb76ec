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
  /// `names` are the node's own and those that its operator allows, in their `canonical` form.
  package static func checkHost(_ request: HTTPRequest, names: Set<String>) throws(Refusal) {
    guard !request.isEncrypted, let host = request.header("host"),
      host.utf8.first != UInt8(ascii: "[")
    else { return }
    let name = Substring(host.utf8.prefix { $0 != UInt8(ascii: ":") })
    guard !isPrivate(name), !names.contains(canonical(name)) else { return }
    throw Refusal(
      message:
        "host '\(host)' refused to prevent DNS rebinding: use the node's IP address, enable TLS, or"
        + " start the node with --allow-host")
  }

  /// DNS ignores case, and the dot that ends an absolute name.
  package static func canonical(_ name: Substring) -> String {
    name.dropLast(name.hasSuffix(".") ? 1 : 0).lowercased()
  }

  private static func isPrivate(_ name: Substring) -> Bool {
    let labels = name.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    let isAddress = labels.count == 4 && labels.allSatisfy { UInt8(Substring($0)) != nil }
    if isAddress || labels.count == 1 { return true }
    let lowercased = name.lowercased()
    return privateSuffixes.contains { lowercased.hasSuffix($0) }
  }
}
