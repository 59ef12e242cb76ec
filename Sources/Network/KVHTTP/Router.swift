internal import KVBase

/// Selects the handler for a request and limits the number of running handlers.
final class Router: Sendable {
  private let routes: [String: HTTPHandler]
  private let limit: Int
  private let requiresTLS: Bool
  private let running = Locked<[String: Int]>([:])

  init(_ routes: [String: HTTPHandler], limit: Int, requiresTLS: Bool) {
    self.routes = routes
    self.limit = limit
    self.requiresTLS = requiresTLS
  }

  /// Returns the response to a request that no route can serve, whatever its path is.
  func rejection(of request: Daemon.Request, isEncrypted: Bool) -> HTTPResponse? {
    guard isEncrypted || !requiresTLS else {
      return HTTPResponse(
        status: 400, text: "plaintext request to a port that requires TLS: use https://")
    }
    guard request.method == "GET" || request.method == "HEAD" else {
      return HTTPResponse(
        status: 405, headers: [("Allow", "GET, HEAD")], text: "method not allowed: use GET or HEAD")
    }
    guard request.hasBody else { return nil }
    return HTTPResponse(status: 413, text: "request bodies are not accepted")
  }

  func response(to request: HTTPRequest, path: String) async -> HTTPResponse {
    guard let handler = routes[path] else {
      let known = routes.keys.sorted().joined(separator: ", ")
      return HTTPResponse(status: 404, text: "not found: the paths are \(known)")
    }
    let count = running.withLock {
      $0[path, default: 0] += 1
      return $0[path, default: 0]
    }
    defer { running.withLock { $0[path, default: 0] -= 1 } }
    guard count <= limit else {
      return HTTPResponse(
        status: 503, text: "too many requests for \(path) are in progress (\(limit)); retry later")
    }
    return await handler(request)
  }
}
