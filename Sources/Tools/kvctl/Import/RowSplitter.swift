internal import KVText

/// Splits CSV or TSV input into rows and cells (RFC 4180). A quote has a meaning only at the start
/// of a cell. A row ends with CRLF, LF or CR.
struct RowSplitter {
  struct Row {
    var line: Int
    /// The row as it is written, without its line ending.
    var text = RecordText()
    /// Incomplete if the row is oversized.
    var cells: [[UInt8]] = []
    var problem: String?
    /// Whether an unquoted cell starts or ends with a space.
    var isPadded = false

    /// The cells without surrounding whitespace.
    var titles: [String] { cells.map { String(Substring(decoding: $0, as: UTF8.self).trimmed) } }
    var names: [String] { titles.map { $0.lowercased() } }

    var isHeader: Bool { problem == nil && Set(names).isSuperset(of: ["key", "value"]) }
  }

  /// A row with more cells fails.
  private static let maximumCells = 16_384

  let delimiter: UInt8
  /// Whether spaces around a cell are padding, as in `key, value`.
  var trimsSpaces = false

  /// Returns the next row that is not blank, or `nil` at the end of the input.
  func next(_ input: inout ImportInput) throws -> Row? {
    while try input.peek() != nil {
      var row = Row(line: input.line)
      while true {
        let cell = try cell(of: &row, &input)
        if row.cells.count == Self.maximumCells {
          row.problem = "the row has more than \(Self.maximumCells) columns"
        } else if !row.text.isOversized {
          row.cells.append(cell)
        }
        guard try skip(delimiter, &row, &input) else { break }
      }
      let hasReturn = try input.skip(.carriageReturn)
      if try !input.skip(.lineFeed), hasReturn { input.line += 1 }
      let isBlank = row.cells.allSatisfy { $0.allSatisfy(\.isWhitespace) }
      if !isBlank || row.text.isOversized || row.problem != nil { return row }
    }
    return nil
  }

  private func cell(of row: inout Row, _ input: inout ImportInput) throws -> [UInt8] {
    var cell = RecordText()
    func read(while predicate: (UInt8) -> Bool) throws {
      try input.consume(while: predicate) {
        cell.append($0)
        row.text.append($0)
      }
    }
    while trimsSpaces, try skip(.space, &row, &input) {}
    guard try skip(.quote, &row, &input) else {
      try read { $0 != delimiter && !$0.isLineBreak }
      var bytes = cell.bytes
      while trimsSpaces, bytes.last == .space { bytes.removeLast() }
      if bytes.first == .space || bytes.last == .space { row.isPadded = true }
      return bytes
    }
    while true {
      try read { $0 != .quote }
      guard try skip(.quote, &row, &input) else {
        throw TextError("the input ends inside a quoted cell of the row on line \(row.line)")
      }
      guard try skip(.quote, &row, &input) else { break }
      cell.append([.quote])
    }
    while trimsSpaces, try skip(.space, &row, &input) {}
    if let byte = try input.peek(), byte != delimiter, !byte.isLineBreak {
      row.problem = "text follows a closing quote; quote the whole cell and double its own quotes"
      try read { $0 != delimiter && !$0.isLineBreak }
    }
    return cell.bytes
  }

  private func skip(_ byte: UInt8, _ row: inout Row, _ input: inout ImportInput) throws -> Bool {
    guard try input.skip(byte) else { return false }
    row.text.append([byte])
    return true
  }
}
