internal import KVBase
internal import KVCommandLine
internal import KVHTTP

/// The decoded parameters of a request. A parameter that its route does not have is always absent.
struct Arguments: Sendable {
  private var values: [(name: String, value: Bytes)] = []

  /// - Parameter segments: The parameters in the path, from `Route.select`.
  init(_ request: HTTPRequest, _ route: Route, _ segments: [Substring]) throws(Problem) {
    for (parameter, segment) in zip(route.parameters, segments) {
      values.append((parameter.name, try Self.decode(segment.utf8, isQuery: false)))
    }
    for pair in request.query.utf8.split(separator: UInt8(ascii: "&")) {
      let encoded = pair.prefix { $0 != UInt8(ascii: "=") }
      let name = try Self.decode(encoded, isQuery: true).string
      guard route.parameters.contains(where: { $0.place == .query && $0.name == name }) else {
        let known = route.parameters.filter { $0.place == .query }.map(\.name)
        throw Problem(
          .malformedRequest,
          "unknown parameter '\(name)': this route takes \(known.joined(separator: ", "))")
      }
      guard !values.contains(where: { $0.name == name }) else {
        throw Problem(.malformedRequest, "the parameter '\(name)' is repeated")
      }
      values.append((name, try Self.decode(pair.dropFirst(encoded.count + 1), isQuery: true)))
    }
    for parameter in route.parameters where parameter.place == .header {
      guard let text = request.header(parameter.lowercaseName) else { continue }
      values.append((parameter.name, Bytes(text)))
    }
    // A caller who sends one of these headers relies on it, so ignoring it would be unsafe.
    for guarantee in Self.guarantees where route.method != "GET" && bytes(guarantee) == nil {
      guard request.header(guarantee.lowercaseName) != nil else { continue }
      throw Problem(.malformedRequest, "this route does not support the header \(guarantee.name)")
    }
  }

  private static let guarantees = [
    Parameter.idempotencyKey, RecordRoutes.ifMatch, RecordRoutes.ifNoneMatch,
  ]

  private static func decode(_ text: Substring.UTF8View, isQuery: Bool) throws(Problem) -> Bytes {
    guard let decoded = Encodings.bytes(percentEncoded: text, isQuery: isQuery) else {
      throw Problem(.malformedRequest, "invalid percent-encoding: write a percent sign as %25")
    }
    return Bytes(decoded)
  }

  func bytes(_ parameter: Parameter) -> Bytes? { values.first { $0.name == parameter.name }?.value }

  /// Encodes the parameters in an order that does not depend on the request's.
  func encode(except excluded: [Parameter], into writer: inout ByteWriter) {
    for (name, value) in values.sorted(by: { $0.name < $1.name })
    where !excluded.contains(where: { $0.name == name }) {
      writer.append(short: Bytes(name))
      writer.append(sized: value)
    }
  }

  func removing(_ parameter: Parameter) -> Arguments {
    var rest = self
    rest.values.removeAll { $0.name == parameter.name }
    return rest
  }

  func required<Value>(_ parameter: Parameter, _ value: Value?) throws(Problem) -> Value {
    guard let value else { throw .invalid("the parameter '\(parameter.name)' is required") }
    return value
  }

  /// Converts the parameter's text with `parse`, which returns `nil` unless the text is `expected`.
  func value<Value>(
    _ parameter: Parameter, expected: @autoclosure () -> String, _ parse: (String) -> Value?
  ) throws(Problem) -> Value? {
    guard let bytes = bytes(parameter) else { return nil }
    guard let value = bytes.text.flatMap(parse) else {
      let shown = String(decoding: bytes.array.prefix(100), as: UTF8.self)
      throw .invalid("invalid \(parameter.name) '\(shown)': expected \(expected())")
    }
    return value
  }

  func text(_ parameter: Parameter) throws(Problem) -> String? {
    try value(parameter, expected: "UTF-8 text") { $0 }
  }

  func flag(_ parameter: Parameter) throws(Problem) -> Bool {
    try value(parameter, expected: "true or false") { Bool($0) } ?? false
  }

  func integer(
    _ parameter: Parameter, in range: ClosedRange<Int64> = Int64.min...Int64.max
  ) throws(Problem) -> Int64? {
    try value(parameter, expected: "an integer from \(range.lowerBound) to \(range.upperBound)") {
      Int64($0).flatMap { range.contains($0) ? $0 : nil }
    }
  }

  func duration(_ parameter: Parameter, atMost limit: Duration) throws(Problem) -> Duration? {
    let seconds = limit.components.seconds
    return try value(parameter, expected: "a duration such as 500ms, of at most \(seconds)s") {
      let duration = $0 == "0" || $0 == "0s" ? .zero : Measure.duration($0)
      return duration.flatMap { $0 <= limit ? $0 : nil }
    }
  }

  func base64(_ parameter: Parameter) throws(Problem) -> Bytes? {
    try value(parameter, expected: "the header of an earlier response") {
      Encodings.bytes(base64: $0).map { Bytes($0) }
    }
  }
}
