/// Produces the response of a route. It runs in a task of its own, which is cancelled if the
/// connection closes first.
package typealias HTTPHandler = @Sendable (HTTPRequest) async -> HTTPResponse

/// A complete response. The server omits the body if the request's method is HEAD.
package struct HTTPResponse: Sendable {
  let status: UInt32
  let headers: [(name: String, value: String)]
  let body: [UInt8]

  package init(
    status: UInt32 = 200, type: String, headers: [(name: String, value: String)] = [], body: [UInt8]
  ) {
    self.status = status
    self.headers =
      [
        ("Content-Type", type), ("X-Content-Type-Options", "nosniff"),
        ("Cache-Control", "no-store"),
      ] + headers
    self.body = body
  }

  /// Creates a plain text response and ends it with a newline.
  package init(status: UInt32 = 200, headers: [(name: String, value: String)] = [], text: String) {
    self.init(
      status: status, type: "text/plain; charset=utf-8", headers: headers,
      body: Array("\(text)\n".utf8))
  }
}
