internal import KVBase
internal import KVText

/// The delimiter and the columns of CSV or TSV input, detected from its first rows.
struct TableSchema {
  private(set) var splitter: RowSplitter
  private var columns = ["key", "value"]
  /// The lines that give a file of failed rows the same schema.
  private(set) var prologue: [[UInt8]] = []
  /// Whether the first row was taken as a record although `--header` was not given.
  private(set) var assumesNoHeader = false
  /// The cells of a detected header. A row that repeats them may be a record or a second header.
  private var header: [[UInt8]]?

  static let delimiters = Array(",;\t|".utf8)
  private static let sampleRows = 20
  /// A first row that consists of these words could be a header as well as a record.
  private static let headerWords: Set = [
    "k", "v", "keys", "values", "val", "name", "id", "path", "setting", "property", "parameter",
    "variable", "field", "data", "content", "text",
  ]

  /// Whether the input starts with a `sep=` line or has a header in its first rows.
  static func isRecognized(_ start: [UInt8]) -> Bool {
    declaredDelimiter(start) != nil
      || delimiters.contains { sample(start, $0, line: 1).contains(where: \.isHeader) }
  }

  /// Returns whether each row after the header is valid, or `nil` if `start` is not a table.
  static func rowValidity(_ start: [UInt8]) -> [Bool]? {
    var input = ImportInput(start)
    guard isRecognized(start), let table = try? Self(&input, isTabSeparated: false, hasHeader: nil)
    else { return nil }
    var validity: [Bool] = []
    while let row = try? table.splitter.next(&input) {
      validity.append((try? table.fields(of: row)) != nil)
    }
    return validity
  }

  /// Whether the input starts with the `#TYPE` line of PowerShell's `Export-Csv`. A line with a
  /// delimiter could be a record, so it counts only if a header follows.
  private static func hasTypeLine(_ start: [UInt8]) -> Bool {
    let line = start.prefix { !$0.isLineBreak }
    guard line.starts(with: "#TYPE ".utf8) else { return false }
    return !line.contains(where: delimiters.contains) || isRecognized(Array(start[line.count...]))
  }

  /// Consumes the lines up to the first record. Throws if the input has more than one reading.
  init(_ input: inout ImportInput, isTabSeparated: Bool, hasHeader: Bool?) throws {
    var candidates = isTabSeparated ? [.tab] : Self.delimiters
    if hasHeader != false, Self.hasTypeLine(try input.lookahead()) {
      _ = try RowSplitter(delimiter: .tab).next(&input)
    }
    if let declared = Self.declaredDelimiter(try input.lookahead()) {
      candidates = [declared]
      prologue = [Array("sep=".utf8) + [declared]]
      _ = try RowSplitter(delimiter: declared).next(&input)
    }
    let start = try input.lookahead()
    let samples = candidates.map { (delimiter: $0, rows: Self.sample(start, $0, line: input.line)) }
    let named = hasHeader == false ? nil : samples.first { $0.rows.contains(where: \.isHeader) }
    if let named, named.rows[0].isHeader {
      splitter = RowSplitter(delimiter: named.delimiter)
      try readNamedHeader(&input)
      if hasHeader == true { header = nil }
      return
    }
    if let row = named?.rows.first(where: \.isHeader) {
      throw TextError(
        "line \(row.line) looks like the header, but other rows precede it; remove them, or use"
          + " --header no if every row is a record")
    }
    splitter = RowSplitter(delimiter: try Self.delimiter(ofTwoColumns: samples))
    let names = samples.first { $0.delimiter == splitter.delimiter }?.rows.first?.names ?? []
    if hasHeader == true {
      _ = try splitter.next(&input)
      if names.first == "value" || names.last == "key" { columns.reverse() }
    } else if hasHeader == nil, !names.isEmpty {
      guard !names.contains(where: columns.contains), !Self.headerWords.isSuperset(of: names) else {
        throw TextError(
          "the first row could be a header or a record; name the columns key and value, or use"
            + " --header yes or --header no")
      }
      assumesNoHeader = true
    }
    prologue.append(Array(columns[0].utf8) + [splitter.delimiter] + columns[1].utf8)
  }

  private mutating func readNamedHeader(_ input: inout ImportInput) throws {
    guard let row = try splitter.next(&input) else { return }
    columns = row.names.enumerated().map { $1.isEmpty ? "column \($0 + 1)" : $1 }
    for name in ["key", "value"] where columns.count(where: { $0 == name }) > 1 {
      throw TextError("the header has more than one column named \(name); rename the others")
    }
    splitter.trimsSpaces = row.cells.dropFirst().allSatisfy { $0.first == .space }
    header = row.cells
    prologue.append(row.text.bytes)
  }

  /// Returns the delimiter of a first line such as `sep=;`, which spreadsheets understand.
  private static func declaredDelimiter(_ start: [UInt8]) -> UInt8? {
    let line = start.prefix { !$0.isLineBreak }.filter { $0 != .quote }
    guard line.count == 5, line.starts(with: "sep=".utf8) else { return nil }
    return line.last
  }

  private static func sample(_ start: [UInt8], _ delimiter: UInt8, line: Int) -> [RowSplitter.Row] {
    var input = ImportInput(start)
    // The lookahead can end inside a quoted cell, so close that cell.
    if start.count == ImportInput.lookaheadBytes, start.count(where: { $0 == .quote }) % 2 == 1 {
      input = ImportInput(start + [.quote])
    }
    input.line = line
    var rows: [RowSplitter.Row] = []
    let splitter = RowSplitter(delimiter: delimiter)
    while rows.count < sampleRows, let row = try? splitter.next(&input) { rows.append(row) }
    return rows
  }

  /// Returns the only delimiter that splits the first row in two. Later rows break a tie.
  private static func delimiter(
    ofTwoColumns samples: [(delimiter: UInt8, rows: [RowSplitter.Row])]
  ) throws -> UInt8 {
    func fits(_ row: RowSplitter.Row) -> Bool { row.cells.count == 2 && row.problem == nil }
    guard let line = samples.compactMap(\.rows.first?.line).min() else {
      return samples[0].delimiter
    }
    let possible = samples.filter { $0.rows.first.map(fits) ?? false }
    let best = possible.count == 1 ? possible : possible.filter { $0.rows.allSatisfy(fits) }
    if best.count == 1 { return best[0].delimiter }
    guard possible.count > 1 else {
      throw TextError(
        "line \(line) is neither a header with the columns key and value nor a row of two columns;"
          + " add such a header")
    }
    let names = possible.map { "'\(Escaping.printable([$0.delimiter]))'" }
    throw TextError(
      "the delimiter could be \(names.joined(separator: " or ")); add a header with the columns key"
        + " and value, or a first line such as sep=;")
  }

  /// Converts a row to the fields of a JSON record. An empty optional cell is left out.
  func fields(of row: RowSplitter.Row) throws(TextError) -> [JSON.Member] {
    if let problem = row.problem { throw TextError(problem) }
    guard row.cells.count == columns.count else {
      throw TextError(
        "expected \(columns.count) columns, found \(row.cells.count)"
          + (row.cells.count > columns.count ? "; quote cells that contain the delimiter" : ""))
    }
    guard row.cells != header else {
      throw TextError("the row repeats the header; remove it, or use --header yes to import it")
    }
    var fields: [JSON.Member] = []
    for (name, cell) in zip(columns, row.cells) {
      guard let text = String(validating: cell, as: UTF8.self) else {
        throw TextError("the row is not valid UTF-8; save the file as UTF-8")
      }
      if name == "key" || name == "value" {
        fields.append(.init(name, .text(text)))
      } else if !text.isEmpty {
        let typed = Bool(text.lowercased()).map(JSON.bool) ?? UInt64(text).map(JSON.unsigned)
        fields.append(.init(name, typed ?? .text(text)))
      }
    }
    return fields
  }
}
