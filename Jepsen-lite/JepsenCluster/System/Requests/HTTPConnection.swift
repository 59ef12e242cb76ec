internal import KVBase

/// Implements only the subset of HTTP/1.1 (RFC 9112) that the harness needs.
typealias HTTPConnection = RequestConnection<HTTPResponseParser>

extension HTTPConnection {
  func request(
    _ method: String, _ target: String, headers: [String] = [], body: String = "",
    within timeout: Duration
  ) async -> Result {
    let head = [
      "\(method) \(target) HTTP/1.1", "Host: 127.0.0.1:\(port)",
      "Content-Length: \(body.utf8.count)",
    ]
    return await send((head + headers + ["", body]).joined(separator: "\r\n"), within: timeout)
  }
}

struct HTTPResponse: Sendable {
  var status: Int
  /// The names are in lowercase.
  var headers: [String: String] = [:]
  var body: [UInt8] = []
}

struct HTTPResponseParser: ResponseParser {
  typealias Progress = ParserProgress<HTTPResponse>

  private static let maximumBytes = 16 << 20
  private var bytes: [UInt8] = []

  mutating func feed(_ piece: Bytes) -> Progress {
    bytes += piece.array
    guard bytes.count <= Self.maximumBytes else { return .broken }
    guard let end = Self.find("\r\n\r\n", in: bytes[...]) else { return .more }
    let head = String(decoding: bytes[..<end], as: UTF8.self)
    let lines = head.split(whereSeparator: \.isNewline)
    let words = lines.first?.split(separator: " ") ?? []
    guard words.count >= 2, words[0].hasPrefix("HTTP/1."), let status = Int(words[1]) else {
      return .broken
    }
    var response = HTTPResponse(status: status)
    for line in lines.dropFirst() {
      let parts = line.split(separator: ":", maxSplits: 1)
      guard parts.count == 2 else { continue }
      response.headers[parts[0].lowercased()] = String(parts[1].drop { $0 == " " })
    }
    if status == 204 { return .complete(response) }
    let body = bytes[(end + 4)...]
    if let length = response.headers["content-length"].flatMap({ Int($0) }) {
      guard length >= 0 else { return .broken }
      guard body.count >= length else { return .more }
      response.body = Array(body.prefix(length))
      return .complete(response)
    }
    guard response.headers["transfer-encoding"]?.lowercased() == "chunked" else { return .broken }
    return Self.chunks(body, response)
  }

  private static func find(_ text: String, in bytes: ArraySlice<UInt8>) -> Int? {
    let pattern = Array(text.utf8)
    return bytes.indices.first { bytes[$0...].starts(with: pattern) }
  }

  private static func chunks(_ encoded: ArraySlice<UInt8>, _ head: HTTPResponse) -> Progress {
    var remaining = encoded
    var response = head
    while true {
      guard let end = find("\r\n", in: remaining) else { return .more }
      let size = String(
        decoding: remaining[..<end].prefix { $0 != UInt8(ascii: ";") }, as: UTF8.self)
      guard let count = Int(size, radix: 16), count >= 0, count <= maximumBytes else {
        return .broken
      }
      remaining = remaining[(end + 2)...]
      guard remaining.count >= count + 2 else { return .more }
      if count == 0 { return .complete(response) }
      response.body += remaining.prefix(count)
      remaining = remaining.dropFirst(count + 2)
    }
  }
}
