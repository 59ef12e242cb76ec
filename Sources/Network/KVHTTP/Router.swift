internal import KVBase

/// Selects the handler for a request and limits the number of running handlers.
final class Router: Sendable {
  /// The way in which a request is served.
  enum Plan {
    /// Responds at once. The library then reads no body and closes the connection.
    case reject(HTTPResponse)
    /// Responds at the end of a request without a body, and keeps the connection.
    case respond(HTTPResponse)
    case route(HTTPRequest)
    case service(ServiceRunner.Call)
  }

  let service: ServiceRunner?
  private let routes: [String: HTTPHandler]
  private let limit: Int
  private let requiresTLS: Bool
  private let running = Locked<[String: Int]>([:])

  init(_ routes: [String: HTTPHandler], service: ServiceRunner?, limit: Int, requiresTLS: Bool) {
    self.service = service
    self.routes = routes
    self.limit = limit
    self.requiresTLS = requiresTLS
  }

  /// Decides on the head of a request. Must be called on the event loop's thread.
  func plan(for request: HTTPRequest) -> Plan {
    let runner = service.flatMap {
      $0.service.serves(request.path) && routes[request.path] == nil ? $0 : nil
    }
    guard request.isEncrypted || !requiresTLS else {
      let message = "plaintext request to a port that requires TLS: use https://"
      return .reject(
        runner?.service.refusal(status: 400, message: message)
          ?? HTTPResponse(status: 400, text: message))
    }
    if let runner { return runner.plan(for: request) }
    guard request.method == "GET" || request.method == "HEAD" else {
      return .reject(
        HTTPResponse(
          status: 405, headers: [("Allow", "GET, HEAD")],
          text: "method not allowed: use GET or HEAD"))
    }
    guard request.hasBody else { return .route(request) }
    return .reject(HTTPResponse(status: 413, text: "request bodies are not accepted"))
  }

  func response(to request: HTTPRequest) async -> HTTPResponse {
    let path = request.path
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
