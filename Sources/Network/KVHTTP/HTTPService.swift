package import KVLoop

/// Serves requests of any method for all paths that it claims. An exact route takes precedence.
///
/// The server calls every method on the threads of its event loops, so none of them may block.
package protocol HTTPService: Sendable {
  /// Whether the service is responsible for `path`, which is still percent-encoded.
  func serves(_ path: String) -> Bool

  /// Decides on a request before its body is read. `loop` is that of its connection.
  func admit(_ request: HTTPRequest, on loop: EventLoop) -> HTTPAdmission

  /// Formats a refusal by the server itself: status 400 for plaintext on a port that requires TLS
  /// or a malformed head, 413 or 431 for a body or a head above its limit, and 503 for overload. No
  /// handler has run, unless the refusal replaces a stream or the response to a GET request.
  func refusal(status: UInt32, message: String) -> HTTPResponse
}

/// The decision of a service on the head of a request.
package enum HTTPAdmission: Sendable {
  package typealias Handler = @Sendable (_ body: [UInt8]) async -> HTTPResponse

  /// Sends this response without reading the body. If there is a body, the connection then closes.
  case respond(HTTPResponse)
  /// Reads a body of at most `bodyLimit` bytes and passes it to the handler. The handler runs in a
  /// task on the server's event loop, and is cancelled if the connection closes first.
  /// If it `waits` for other clients and too many handlers do, `withoutWait` runs in its place.
  /// Without that, the request is refused. A request that `isEssential`, such as a probe or the
  /// renewal of a lease, can use `HTTPLimits.essentialRequests`.
  case accept(
    bodyLimit: Int, isEssential: Bool = false, waits: Bool = false, withoutWait: Handler? = nil,
    handler: Handler)
}
