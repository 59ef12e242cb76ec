internal import KVBase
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
    /// The number of cells that are not blank.
    var filledCount = 0
    var problem: String?
    /// Whether an unquoted cell starts or ends with a space.
    var isPadded = false
    /// Whether a space follows each delimiter. Known only if the splitter trims spaces.
    var isSpaced: Bool?
    var hasQuotedCell = false
    var followsBlankRow = false
    var endsWithReturn = false

    /// The cells without surrounding whitespace.
    var titles: [String] { cells.map { String(Substring(decoding: $0, as: UTF8.self).trimmed) } }
    var names: [String] { titles.map { $0.lowercased() } }

    var isText: Bool { cells.allSatisfy { String(validating: $0, as: UTF8.self) != nil } }
    var hasOnlyFirstCell: Bool { filledCount == 1 && !cells[0].allSatisfy(\.isWhitespace) }

    /// Whether the row starts like a comment. A lone `#` is the name of a column of numbers.
    var startsWithHash: Bool {
      text.bytes.first == UInt8(ascii: "#") && (cells.count < 2 || cells[0].count > 1)
    }

    /// Whether the row is a comment rather than a record with a key such as `#1001`.
    var isComment: Bool {
      startsWithHash && (filledCount < 2 || "# ".utf8.contains(text.bytes[1]))
    }

    mutating func add(_ cell: [UInt8]) {
      if cell.contains(where: { !$0.isWhitespace }) { filledCount += 1 }
      cells.append(cell)
    }

    /// Whether the row has this many cells, apart from further empty ones.
    func fits(columns: Int) -> Bool {
      cells.count >= columns && cells.dropFirst(columns).allSatisfy(\.isEmpty)
    }
  }

  /// A row with more cells fails.
  private static let maximumCells = 16_384

  let delimiter: UInt8
  /// Whether spaces around a cell are padding, as in `key, value`.
  var trimsSpaces = false
  /// If `false`, a quote is ordinary text.
  var hasQuotes = true

  /// Returns the next row that is not blank, or `nil` at the end of the input.
  func next(_ input: inout ImportInput) throws -> Row? {
    var followsBlankRow = false
    while try input.peek() != nil {
      var row = Row(line: input.line, followsBlankRow: followsBlankRow)
      while true {
        let cell = try cell(of: &row, &input)
        if row.cells.count == Self.maximumCells {
          row.problem = "the row has more than \(Self.maximumCells) columns"
        } else if !row.text.isOversized {
          row.add(cell)
        }
        guard try skip(delimiter, &row, &input) else { break }
      }
      row.endsWithReturn = try input.skip(.carriageReturn)
      if try !input.skip(.lineFeed), row.endsWithReturn { input.line += 1 }
      if row.filledCount > 0 || row.text.isOversized || row.problem != nil { return row }
      followsBlankRow = true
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
    if trimsSpaces, !row.cells.isEmpty, let first = try input.peek(), first != delimiter,
      !first.isLineBreak
    {
      row.isSpaced = row.isSpaced != false && first == .space
    }
    while trimsSpaces, try skip(.space, &row, &input) {}
    guard hasQuotes, try skip(.quote, &row, &input) else {
      try read { $0 != delimiter && !$0.isLineBreak }
      var bytes = cell.bytes
      while trimsSpaces, bytes.last == .space { bytes.removeLast() }
      if bytes.first == .space || bytes.last == .space { row.isPadded = true }
      return bytes
    }
    row.hasQuotedCell = true
    while true {
      try read { $0 != .quote }
      guard try skip(.quote, &row, &input) else {
        throw TextError(
          "the input ends inside a quoted cell of the row on line \(row.line); close the quote, or"
            + " use --quotes no if quotes are ordinary text in this file")
      }
      guard try skip(.quote, &row, &input) else { break }
      cell.append(.quote)
    }
    while trimsSpaces, try skip(.space, &row, &input) {}
    if let byte = try input.peek(), byte != delimiter, !byte.isLineBreak {
      row.problem =
        "text follows a closing quote; quote the whole cell and double its own quotes, or use"
        + " --quotes no if quotes are ordinary text in this file"
      try read { $0 != delimiter && !$0.isLineBreak }
    }
    return cell.bytes
  }

  private func skip(_ byte: UInt8, _ row: inout Row, _ input: inout ImportInput) throws -> Bool {
    guard try input.skip(byte) else { return false }
    row.text.append(byte)
    return true
  }
}
