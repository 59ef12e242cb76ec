internal import KVText

/// Reads a recorded history incrementally, in JSON or EDN.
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
  private var decoder: TextDecoder?
  /// Input buffered until the format can be detected.
  private var undecided: [UInt8] = []
  private var reader: (any FormatReader)?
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
    try forward(chunk, isLast: false)
  }

  package mutating func finish() throws(HistoryProblem) -> RecordedHistory {
    try forward([], isLast: true)
    guard var history = try reader?.finish() else { throw Self.noHistory }
    history.bytes = bytes
    return history
  }

  private mutating func forward(_ chunk: [UInt8], isLast: Bool) throws(HistoryProblem) {
    var text: [UInt8]
    do throws(TextError) {
      if decoder == nil { decoder = try TextDecoder(encoding: options.encoding) }
      text = try decoder?.decode(chunk, isLast: isLast) ?? []
    } catch {
      throw HistoryProblem(line: 0, text: error.description)
    }
    if reader == nil {
      undecided += text
      reader = makeReader(isLast: isLast)
      guard reader != nil else {
        guard undecided.count <= Self.undecidedBytes else { throw Self.noHistory }
        return
      }
      text = undecided
      undecided = []
    }
    try reader?.feed(text)
  }

  /// Maximum number of bytes, such as leading whitespace, to buffer while the format is still
  /// unknown. Input that exceeds this limit is rejected.
  private static let undecidedBytes = 1 << 20

  private static let noHistory = HistoryProblem(
    line: 1, text: "unrecognized history format: expected JSON or EDN")

  /// Chooses a reader from the first bytes. A JSON history starts with `{"` or `[{"`; any other
  /// valid start of a history is EDN. Returns `nil` if more bytes are needed.
  private func makeReader(isLast: Bool) -> (any FormatReader)? {
    if options.format == .edn { return EDNHistoryReader(options) }
    func isBlank(_ byte: UInt8) -> Bool { byte <= 0x20 || byte == UInt8(ascii: ",") }
    let start = undecided.drop(while: isBlank)
    let isArray = start.first == UInt8(ascii: "[")
    let object = isArray ? start.dropFirst().drop(while: isBlank) : start
    let isObject = object.first == UInt8(ascii: "{")
    let gap = object.dropFirst().prefix(while: isBlank)
    let next = isObject ? object.dropFirst(1 + gap.count).first : object.first
    guard next != nil || isLast else { return nil }
    let isEDN =
      isObject
      ? next != UInt8(ascii: "\"") && next != UInt8(ascii: "}")
      : start.first.map { "#[(;".utf8.contains($0) } ?? false
    if isEDN, options.format == nil { return EDNHistoryReader(options) }
    let spansLines = isArray || isObject && gap.contains(UInt8(ascii: "\n"))
    return JSONHistoryReader(options, hasLines: !spansLines)
  }
}

/// An incremental reader of one file format, which takes UTF-8 in chunks of any size.
protocol FormatReader {
  mutating func feed(_ chunk: [UInt8]) throws(HistoryProblem)
  mutating func finish() throws(HistoryProblem) -> RecordedHistory
}
