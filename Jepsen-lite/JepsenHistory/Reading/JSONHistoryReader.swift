internal import KVBase

/// Reads a history with one JSON object per line incrementally. The reader retains the parsed
/// operations and buffers only the bytes of an incomplete line.
struct JSONHistoryReader: FormatReader {
  private let options: ReadingOptions
  private var records: JSONRecords
  /// The bytes of the incomplete last line.
  private var partial: [UInt8] = []
  /// Number of bytes of `partial` already searched for a newline.
  private var searched = 0
  private var line = 0

  init(_ options: ReadingOptions) {
    self.options = options
    records = JSONRecords(options)
  }

  mutating func feed(_ chunk: [UInt8]) throws(HistoryProblem) {
    partial.append(contentsOf: chunk)
    let bytes = partial
    // Move the buffer out of `partial`. The incomplete last line is put back below.
    partial = []
    var start = 0
    var next = searched
    while next < bytes.count {
      guard bytes[next] == UInt8(ascii: "\n") else {
        next += 1
        continue
      }
      try read(bytes, start, next)
      start = next + 1
      next = start
    }
    guard bytes.count - start <= options.limits.operationBytes else {
      throw tooLong(line + 1)
    }
    searched = bytes.count - start
    partial = start == 0 ? bytes : Array(bytes[start...])
  }

  mutating func finish() throws(HistoryProblem) -> RecordedHistory {
    let bytes = partial
    partial = []
    searched = 0
    if !bytes.isEmpty { try read(bytes, 0, bytes.count) }
    return records.finish(layout: "JSON lines")
  }

  private mutating func read(
    _ bytes: [UInt8], _ start: Int, _ end: Int
  ) throws(HistoryProblem) {
    line += 1
    guard end - start <= options.limits.operationBytes else { throw tooLong(line) }
    var cursor = JSONCursor(
      bytes, from: start, to: end, maximumDepth: options.limits.depth)
    guard cursor.peek() != nil else { return }
    do throws(JSONError) {
      try records.read(&cursor, line: line)
    } catch {
      throw HistoryProblem(
        line: line, column: error.offset.map { $0 - start + 1 }, text: error.text)
    }
  }

  private func tooLong(_ line: Int) -> HistoryProblem {
    HistoryProblem(
      line: line, text: "a line is longer than \(options.limits.operationBytes) bytes")
  }
}
