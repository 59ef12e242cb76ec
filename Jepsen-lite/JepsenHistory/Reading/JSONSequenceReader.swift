internal import KVBase

/// Reads JSON objects that may span lines, optionally enclosed in one array. The reader finds the
/// end of each object by counting brackets, and buffers only that object.
struct JSONSequenceReader: FormatReader {
  private typealias Position = (line: Int, column: Int)

  private let limits: ReadingLimits
  private var records: JSONRecords
  private var position: Position = (1, 1)
  private var array = Enclosure.unknown
  /// The bytes of the incomplete object, and the position at which it starts.
  private var object: [UInt8] = []
  private var start: Position = (1, 1)
  private var depth = 0
  private var quoting = Quoting.outside

  private enum Enclosure: Equatable {
    case unknown, absent, closed
    case open(line: Int)
  }

  private enum Quoting { case outside, inside, afterBackslash }

  init(_ options: ReadingOptions) {
    limits = options.limits
    records = JSONRecords(options)
  }

  mutating func feed(_ chunk: [UInt8]) throws(HistoryProblem) {
    for byte in chunk {
      if depth == 0 { try readBetweenObjects(byte) } else { try readInObject(byte) }
      Self.advance(&position, over: byte)
    }
  }

  mutating func finish() throws(HistoryProblem) -> RecordedHistory {
    guard depth == 0 else {
      throw problem("unexpected end of history: the object on line \(start.line) is not closed")
    }
    if case .open(let line) = array {
      throw problem("unexpected end of history: the bracket opened on line \(line) is not closed")
    }
    return records.finish(layout: array == .closed ? "a JSON array" : "JSON")
  }

  private mutating func readBetweenObjects(_ byte: UInt8) throws(HistoryProblem) {
    if byte <= 0x20 || byte == UInt8(ascii: ",") { return }
    switch (byte, array) {
    case (_, .closed): throw problem("unexpected data after the end of the history")
    case (UInt8(ascii: "["), .unknown): array = .open(line: position.line)
    case (UInt8(ascii: "]"), .open): array = .closed
    case (UInt8(ascii: "{"), _):
      if array == .unknown { array = .absent }
      start = position
      try readInObject(byte)
    default: throw problem("expected a JSON object, found \(JSONCursor.name(byte))")
    }
  }

  private mutating func readInObject(_ byte: UInt8) throws(HistoryProblem) {
    guard object.count < limits.operationBytes else {
      throw HistoryProblem(
        line: start.line, text: "a JSON object is longer than \(limits.operationBytes) bytes")
    }
    object.append(byte)
    switch (quoting, byte) {
    case (.afterBackslash, _), (.outside, UInt8(ascii: "\"")): quoting = .inside
    case (.inside, UInt8(ascii: "\\")): quoting = .afterBackslash
    case (.inside, UInt8(ascii: "\"")): quoting = .outside
    // A string cannot span lines. End the object, so that the parser reports the error here.
    case (.inside, UInt8(ascii: "\n")): depth = 0
    case (.outside, UInt8(ascii: "{")): depth += 1
    case (.outside, UInt8(ascii: "}")): depth -= 1
    default: break
    }
    guard depth == 0 else { return }
    try parseObject()
    object.removeAll(keepingCapacity: true)
  }

  private mutating func parseObject() throws(HistoryProblem) {
    var cursor = JSONCursor(object, from: 0, to: object.count, maximumDepth: limits.depth)
    do throws(JSONError) {
      try records.read(&cursor, line: start.line)
    } catch {
      var place = start
      for byte in object.prefix(error.offset ?? 0) { Self.advance(&place, over: byte) }
      throw HistoryProblem(line: place.line, column: place.column, text: error.text)
    }
  }

  private static func advance(_ position: inout Position, over byte: UInt8) {
    position =
      byte == UInt8(ascii: "\n") ? (position.line + 1, 1) : (position.line, position.column + 1)
  }

  private func problem(_ text: String) -> HistoryProblem {
    HistoryProblem(line: position.line, column: position.column, text: text)
  }
}
