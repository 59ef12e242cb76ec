internal import KVBase
internal import KVHTTP
internal import KVText

/// One method on one path. Routing, the check of parameters and `/openapi.json` all use this
/// description, so they cannot disagree.
struct Route: Sendable {
  enum Body {
    case bytes(limit: Int)
    case json(Schema, limit: Int, isOptional: Bool = false)

    static let value = bytes(limit: Limits.valueBytes)

    var limit: Int {
      switch self {
      case .bytes(let limit), .json(_, let limit, _): limit
      }
    }
  }

  /// A response other than a problem.
  struct Reply {
    var status = 200
    var summary: String
    var type: String? = "application/json"
    var schema: Schema?
    var headers: [Parameter] = []
  }

  private enum Segment {
    case literal(Substring)
    case parameter(spansSlashes: Bool)
  }

  let method: String
  let path: String
  let name: String
  let summary: String
  /// The path parameters come first, in the order of the path.
  let parameters: [Parameter]
  let body: Body?
  let replies: [Reply]
  /// Whether the handler holds replies from many partitions at once.
  let isScan: Bool
  /// Whether the route renews or releases a lease or a lock, and must therefore pass an overload.
  let isEssential: Bool
  let handler: @Sendable (Call) async throws -> HTTPResponse
  private let segments: [Segment]

  init(
    _ method: String, _ path: String, name: String, _ summary: String, _ parameters: [Parameter],
    body: Body? = nil, replies: [Reply], isScan: Bool = false, isEssential: Bool = false,
    handler: @escaping @Sendable (Call) async throws -> HTTPResponse
  ) {
    self.method = method
    self.path = path
    self.name = name
    self.summary = summary
    self.parameters = parameters + [.timeout, .traceparent]
    self.body = body
    self.replies = replies
    self.isScan = isScan
    self.isEssential = isEssential
    self.handler = handler
    segments = path.split(separator: "/").map { text in
      let parameter = parameters.first { "{\($0.name)}" == text }
      return parameter.map { .parameter(spansSlashes: $0.place == .restOfPath) } ?? .literal(text)
    }
  }

  func accepts(level name: String) -> Bool {
    parameters.contains { $0.name == Parameter.readLevel.name && $0.schema.offers(name) }
  }

  /// Returns the route of a request, and the parameters in its path, still percent-encoded.
  static func select(
    _ request: HTTPRequest, from routes: [Route]
  ) throws(Problem) -> (route: Route, segments: [Substring]) {
    let given = request.path.utf8.dropFirst()
      .split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map { Substring($0) }
    let method = request.method == "HEAD" ? "GET" : request.method
    for route in routes where route.method == method {
      if let found = route.match(given) { return (route, found) }
    }
    let allowed = routes.filter { $0.match(given) != nil }.map(\.method)
    guard allowed.isEmpty else { throw .wrongMethod(allowed: allowed) }
    throw Problem(.notFound, "no such route; /openapi.json lists the routes")
  }

  private func match(_ given: [Substring]) -> [Substring]? {
    guard given.count >= segments.count else { return nil }
    var found: [Substring] = []
    for (index, segment) in segments.enumerated() {
      switch segment {
      case .literal(let text): if given[index] != text { return nil }
      case .parameter(spansSlashes: false): found.append(given[index])
      case .parameter(spansSlashes: true):
        return found + [given[index].base[given[index].startIndex...]]
      }
    }
    return given.count == segments.count ? found : nil
  }

  /// Refuses a body that is partial, compressed or of the wrong type. A form on a web page cannot
  /// send the type of JSON.
  func checkContent(_ request: HTTPRequest) throws(Problem) {
    guard body != nil else { return }
    guard request.header("content-range") == nil else {
      throw Problem(.malformedRequest, "Content-Range is not supported: send the whole body")
    }
    if let encoding = request.header("content-encoding"), encoding.lowercased() != "identity" {
      throw Problem(
        .malformedRequest, "Content-Encoding is not supported: omit the header", status: 415)
    }
    guard case .json(_, _, let isOptional)? = body else { return }
    if isOptional, request.header("content-type") == nil { return }
    let type = request.header("content-type")?.prefix { $0 != ";" && $0 != " " }
    guard type?.lowercased() != "application/json" else { return }
    throw Problem(
      .malformedRequest, "unsupported content type: send 'Content-Type: application/json'",
      status: 415)
  }

  /// Converts JSON from the encodings of text files to UTF-8. A value stays as it is.
  func decode(_ bytes: [UInt8]) throws(Problem) -> [UInt8] {
    guard case .json? = body else { return bytes }
    var decoder = TextDecoder()
    do {
      return try decoder.decode(bytes, isLast: true)
    } catch {
      throw Problem(.malformedRequest, "invalid JSON: \(error)")
    }
  }
}
