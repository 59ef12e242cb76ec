/// Produces the response of an exact route. It runs in a task of its own on the global executor,
/// and is cancelled if the connection closes first.
package typealias HTTPHandler = @Sendable (HTTPRequest) async -> HTTPResponse

/// A response. The server omits the body if the request's method is HEAD.
package struct HTTPResponse: Sendable {
  package let status: UInt32
  package let headers: [(name: String, value: String)]
  package let body: [UInt8]
  package private(set) var stream: (@Sendable (ResponseStream) async -> Void)?

  /// `type` is `nil` for a response without content, such as one with status 204 or 304.
  package init(
    status: UInt32 = 200, type: String?, headers: [(name: String, value: String)] = [],
    body: [UInt8]
  ) {
    var all = headers
    all.reserveCapacity(headers.count + 3)
    if let type { all.append(("Content-Type", type)) }
    all.append(("X-Content-Type-Options", "nosniff"))
    all.append(("Cache-Control", "no-store"))
    self.status = status
    self.headers = all
    self.body = body
  }

  /// Creates a plain text response and ends it with a newline.
  package init(status: UInt32 = 200, headers: [(name: String, value: String)] = [], text: String) {
    self.init(
      status: status, type: "text/plain; charset=utf-8", headers: headers,
      body: Array("\(text)\n".utf8))
  }

  /// Creates a response with status 200 whose body ends when `stream` returns.
  ///
  /// `stream` runs on the server's event loop, and is cancelled when the connection closes. It is
  /// never called if the request's method is HEAD, the connection has already closed, or there are
  /// too many streams. It must write at least once per `HTTPLimits.idleTimeout`.
  package init(
    type: String, headers: [(name: String, value: String)] = [],
    stream: @escaping @Sendable (ResponseStream) async -> Void
  ) {
    self.init(type: type, headers: headers, body: [])
    self.stream = stream
  }

  /// Encodes the head of a connection's last response, for the cases that bypass the library.
  /// `framing` is the header that delimits the body.
  func closingHead(framing: (name: String, value: String)?) -> [UInt8] {
    let all = headers + [("Connection", "close")] + (framing.map { [$0] } ?? [])
    let lines =
      ["HTTP/1.1 \(status) \(Daemon.reasonPhrase(status))"] + all.map { "\($0.name): \($0.value)" }
    return (lines + [""]).flatMap { $0.utf8.filter { $0 != 0x0D && $0 != 0x0A } + [0x0D, 0x0A] }
  }
}
