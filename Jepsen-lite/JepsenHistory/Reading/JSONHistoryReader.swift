internal import KVBase

/// Reads a JSON history incrementally. It has one object per line, or objects that may span lines
/// and be enclosed in one array. The reader retains the parsed operations, but not their text.
struct JSONHistoryReader: FormatReader {
  private let limits: ReadingLimits
  private var records: JSONRecords
  private var splitter: JSONSplitter

  init(_ options: ReadingOptions, hasLines: Bool) {
    limits = options.limits
    records = JSONRecords(options)
    splitter = JSONSplitter(hasLines ? .lines : .document, maximumBytes: limits.operationBytes)
  }

  private var hasLines: Bool { splitter.layout == .lines }

  mutating func feed(_ chunk: [UInt8]) throws(HistoryProblem) { try read(chunk, isLast: false) }

  mutating func finish() throws(HistoryProblem) -> RecordedHistory {
    try read([], isLast: true)
    return records.finish(
      layout: hasLines ? "JSON lines" : splitter.hasArray ? "a JSON array" : "JSON")
  }

  private mutating func read(_ chunk: [UInt8], isLast: Bool) throws(HistoryProblem) {
    splitter.add(chunk, isLast: isLast)
    while let piece = try nextPiece() {
      guard !piece.isOversized else {
        let what = hasLines ? "a line" : "a JSON object"
        throw HistoryProblem(
          line: piece.line, text: "\(what) is longer than \(limits.operationBytes) bytes")
      }
      var cursor = JSONCursor(
        piece.buffer, from: piece.range.lowerBound, to: piece.range.upperBound,
        maximumDepth: limits.depth)
      do throws(JSONError) {
        try records.read(&cursor, line: piece.line)
      } catch {
        let position = error.offset.map(piece.position(of:))
        throw HistoryProblem(
          line: position?.line ?? piece.line,
          column: position?.column ?? (hasLines ? nil : piece.column), text: error.text)
      }
    }
  }

  private mutating func nextPiece() throws(HistoryProblem) -> JSONSplitter.Piece? {
    do {
      return try splitter.next()
    } catch {
      throw HistoryProblem(line: error.line, column: error.column, text: error.description)
    }
  }
}
