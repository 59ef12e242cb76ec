/// Reads a recorded history incrementally, in JSON Lines or EDN format.
///
/// ```swift
/// var reader = HistoryReader()
/// while let chunk = nextChunk() { try reader.feed(chunk) }
/// let history = try reader.finish()
/// ```
///
/// A reader must not be used after it has thrown an error.
package struct HistoryReader {
  private let options: ReadingOptions
  /// Input buffered until the format can be detected.
  private var undecided: [UInt8] = []
  private var json: JSONHistoryReader?
  private var edn: EDNHistoryReader?
  private var bytes = 0

  package init(_ options: ReadingOptions = ReadingOptions()) { self.options = options }

  /// Parses a history that is entirely in memory.
  package static func read(
    _ bytes: [UInt8], _ options: ReadingOptions = ReadingOptions()
  ) throws(HistoryProblem) -> RecordedHistory {
    var reader = HistoryReader(options)
    try reader.feed(bytes)
    return try reader.finish()
  }

  package mutating func feed(_ chunk: [UInt8]) throws(HistoryProblem) {
    bytes += chunk.count
    if json == nil && edn == nil {
      undecided += chunk
      guard let format = options.format ?? Self.format(of: undecided) else {
        guard undecided.count <= Self.undecidedBytes else { throw Self.noHistory }
        return
      }
      let mark: [UInt8] = [0xEF, 0xBB, 0xBF]
      let text = undecided.starts(with: mark) ? Array(undecided.dropFirst(3)) : undecided
      undecided = []
      switch format {
      case .json: json = JSONHistoryReader(options)
      case .edn: edn = EDNHistoryReader(options)
      }
      return try forward(text)
    }
    try forward(chunk)
  }

  private mutating func forward(_ chunk: [UInt8]) throws(HistoryProblem) {
    try json?.feed(chunk)
    try edn?.feed(chunk)
  }

  package mutating func finish() throws(HistoryProblem) -> RecordedHistory {
    try json?.finish()
    try edn?.finish()
    if let edn {
      return RecordedHistory(
        format: .edn, operations: edn.operations, bytes: bytes, skippedEvents: edn.skipped)
    }
    guard undecided.allSatisfy({ $0 <= 0x20 }) else { throw Self.noHistory }
    return RecordedHistory(
      format: options.format ?? .json, operations: json?.operations ?? [], bytes: bytes)
  }

  /// Maximum number of bytes, such as leading whitespace, to buffer while the format is still
  /// unknown. Input that exceeds this limit is rejected.
  private static let undecidedBytes = 1 << 20

  private static let noHistory = HistoryProblem(
    line: 1, text: "unrecognized history format: expected JSON lines or EDN")

  /// Detects the format from the first bytes. A JSON object starts with `{"`; any other valid start
  /// of a history is EDN. Returns `nil` if more bytes are needed.
  private static func format(of bytes: [UInt8]) -> HistoryFormat? {
    var remaining = bytes[...]
    if remaining.starts(with: [0xEF, 0xBB, 0xBF]) { remaining = remaining.dropFirst(3) }
    remaining = remaining.drop { $0 <= 0x20 || $0 == UInt8(ascii: ",") }
    guard let first = remaining.first else { return nil }
    switch first {
    case UInt8(ascii: "{"):
      let inside = remaining.dropFirst().drop { $0 <= 0x20 }
      guard let second = inside.first else { return nil }
      return second == UInt8(ascii: "\"") || second == UInt8(ascii: "}") ? .json : .edn
    case UInt8(ascii: "#"), UInt8(ascii: "["), UInt8(ascii: "("), UInt8(ascii: ";"): return .edn
    default: return .json
    }
  }
}
