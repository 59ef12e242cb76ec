internal import KVBase

/// A RESP2 reply. The harness has its own decoder, so that it shares no bug with the server.
enum RedisReply: Hashable, Sendable {
  case status(String)
  case error(String)
  case integer(Int64)
  case text(String)
  case null
  case array([RedisReply])
}

struct RedisReplyParser: ResponseParser {
  private static let maximumBytes = 16 << 20
  /// Only `EXEC` and `BRPOP` return arrays, and the commands that the harness queues return none.
  private static let maximumDepth = 1

  private var bytes: [UInt8] = []

  mutating func feed(_ piece: Bytes) -> ParserProgress<RedisReply> {
    bytes += piece.array
    guard bytes.count <= Self.maximumBytes else { return .broken }
    var rest = bytes[...]
    let progress = Self.parse(&rest, depth: 0)
    if case .complete = progress, !rest.isEmpty { return .broken }
    return progress
  }

  private static func parse(
    _ rest: inout ArraySlice<UInt8>, depth: Int
  ) -> ParserProgress<RedisReply> {
    guard let end = rest.firstIndex(of: UInt8(ascii: "\n")) else { return .more }
    let line = rest[..<end]
    rest = rest[(end + 1)...]
    guard line.last == UInt8(ascii: "\r"), let type = line.first else { return .broken }
    let text = String(decoding: line.dropFirst().dropLast(), as: UTF8.self)
    switch (Unicode.Scalar(type), Int(text)) {
    case ("+", _): return .complete(.status(text))
    case ("-", _): return .complete(.error(text))
    case (":", let number?): return .complete(.integer(Int64(number)))
    case ("$", -1), ("*", -1): return .complete(.null)
    case ("$", let count?) where (0...maximumBytes).contains(count):
      guard rest.count >= count + 2 else { return .more }
      guard rest.dropFirst(count).starts(with: "\r\n".utf8) else { return .broken }
      let value = String(decoding: rest.prefix(count), as: UTF8.self)
      rest = rest.dropFirst(count + 2)
      return .complete(.text(value))
    case ("*", let count?) where count >= 0 && depth < maximumDepth:
      var elements: [RedisReply] = []
      while elements.count < count {
        let progress = parse(&rest, depth: depth + 1)
        guard case .complete(let element) = progress else { return progress }
        elements.append(element)
      }
      return .complete(.array(elements))
    default: return .broken
    }
  }
}
