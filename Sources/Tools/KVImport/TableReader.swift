internal import KVBase
internal import KVCommandLine
internal import KVText

/// Converts the rows of a table to the fields of records. It skips the rows that cannot be records,
/// and fails those that have two readings.
struct TableReader {
  typealias Row = RowSplitter.Row

  /// A longer block at the end of a table counts as records.
  private static let maximumFooterRows = 10
  private static let totals: [[UInt8]] = [
    "total", "totals", "total:", "subtotal", "grand total", "sum",
  ].map { Array($0.utf8) }
  private static let noteProblem: String =
    "the row looks like a note, a total or a title; remove it, or import it without the rows above"
    + " it if it is a record"

  let schema: TableSchema
  private let options: TableOptions
  /// The number of columns up to the last one with a name.
  private let width: Int
  /// The header's lowercase names, and the one by which a further header is noticed.
  private let headerNames: [String]
  private let keyName: [UInt8]
  var allowsLoss: Bool = false
  /// The rows that were read to recognize a footer.
  private var ahead: [Row] = []
  private var earlier = EarlierRows()
  private var skipped = Tally()
  private var paddedCount = 0

  /// The properties of the records so far, which distinguish a footer from them.
  private struct EarlierRows {
    var leastFilledCount: Int?
    var hasBlankRow = false
    var hasSpaceInFirstCell = false
  }

  private struct Tally {
    var count = 0
    var firstLine = 0

    mutating func add(_ row: Row) {
      if count == 0 { firstLine = row.line }
      count += 1
    }

    var text: String { "\(Measure.counted(count, "row")), from line \(firstLine)" }
  }

  /// Consumes the lines up to the first record.
  init(_ input: inout ImportInput, _ options: TableOptions) throws {
    let schema = try TableSchema(&input, options)
    self.schema = schema
    self.options = options
    width = 1 + (schema.columns.indices.last { !schema.unnamed.contains($0) } ?? 0)
    headerNames = Array((schema.header?.names ?? []).prefix(width))
    let isNamed: Bool = schema.header.map(options.isHeader) ?? false
    keyName = Array((isNamed ? options.keys?.column ?? "key" : headerNames.first ?? "").utf8)
    for row in schema.titles { skipped.add(row) }
  }

  /// Returns whether each row after the header is valid, or `nil` unless `start` begins a table.
  static func rowValidity(_ start: [UInt8]) -> [Bool]? {
    var input = ImportInput(start)
    guard TableSchema.isRecognized(start), var table = try? Self(&input, TableOptions()),
      table.schema.titles.isEmpty
    else { return nil }
    var validity: [Bool] = []
    while let (_, fields) = try? table.next(&input) { validity.append((try? fields.get()) != nil) }
    return validity
  }

  /// Returns the next row that may be a record, or `nil` at the end of the input.
  mutating func next(_ input: inout ImportInput) throws -> (Row, ImportReader.Fields)? {
    while var row = try nextRow(&input) {
      if try isSkipped(&row) {
        skipped.add(row)
        continue
      }
      if row.isPadded { paddedCount += 1 }
      let fields = Result { () throws(TextError) in try self.fields(of: row) }
      if case .success = fields {
        earlier.hasBlankRow =
          earlier.hasBlankRow || row.followsBlankRow && earlier.leastFilledCount != nil
        earlier.leastFilledCount = min(earlier.leastFilledCount ?? .max, row.filledCount)
        earlier.hasSpaceInFirstCell = earlier.hasSpaceInFirstCell || row.cells[0].contains(.space)
      }
      return (row, fields)
    }
    return nil
  }

  /// The messages to print after the last record.
  var notes: [String] {
    [
      (skipped.count, "note: skipped titles, comments or repeated headers in \(skipped.text)"),
      (paddedCount, "warning: spaces around cells were kept in \(Measure.records(paddedCount))"),
    ].filter { $0.0 > 0 }.map(\.1)
  }

  // MARK: Rows that are no records

  /// Fails a total, a footer such as a source, and the title of a further table. Such rows have
  /// empty cells. A footer or a title precedes the end of the input or a header.
  private mutating func nextRow(_ input: inout ImportInput) throws -> Row? {
    guard ahead.isEmpty else { return ahead.removeFirst() }
    guard var row = try schema.splitter.next(&input) else { return nil }
    guard let least = earlier.leastFilledCount, !row.startsWithHash, row.filledCount < width
    else { return row }
    let first: [UInt8] = row.cells.first ?? []
    if Self.totals.contains(where: { $0.elementsEqual(first) { $0 | 32 == $1 | 32 } }) {
      row.problem = row.problem ?? Self.noteProblem
      return row
    }
    let isFooter: Bool = startsFooter(row, least: least)
    guard isFooter || least > 1 && row.hasOnlyFirstCell else { return row }
    ahead = [row]
    var following = try schema.splitter.next(&input)
    while let next = following, next.filledCount < least, ahead.count < Self.maximumFooterRows {
      ahead.append(next)
      following = try schema.splitter.next(&input)
    }
    if following.map({ kind(of: $0) != .record }) ?? isFooter {
      for at in ahead.indices where ahead[at].problem == nil {
        ahead[at].problem = Self.noteProblem
      }
    }
    if let following { ahead.append(following) }
    return ahead.removeFirst()
  }

  private func startsFooter(_ row: Row, least: Int) -> Bool {
    guard !row.text.isOversized else { return false }
    let isProse: Bool =
      row.hasOnlyFirstCell && row.cells[0].contains(.space)
      && (width > 2 || !earlier.hasSpaceInFirstCell)
    return row.filledCount < least && (isProse || row.followsBlankRow && !earlier.hasBlankRow)
  }

  private enum Kind { case record, sameHeader, otherHeader }

  private func kind(of row: Row) -> Kind {
    // This runs for every row, so it decodes no text unless a cell resembles the key's name.
    let hasKeyName: Bool = row.cells.contains { cell in
      cell.count >= keyName.count && cell.count <= keyName.count + 4
        && cell.drop { $0 == .space }.starts(with: keyName) { $0 | 32 == $1 | 32 }
    }
    guard hasKeyName || row.text.bytes == schema.header?.text.bytes, !headerNames.isEmpty else {
      return .record
    }
    let names: [String] = row.names
    if row.fits(columns: width), names.starts(with: headerNames) { return .sameHeader }
    // One name can be a value, such as a country's code, unless it would be the record's key.
    let namesKey: Bool =
      options.keys?.positions(in: schema.columns).contains {
        $0 < row.cells.count && row.cells[$0] == schema.header?.cells[$0]
      } ?? false
    let shared: Set<String> = Set(headerNames).intersection(names).subtracting([""])
    let hasOnlyNames: Bool = width > 1 && !names.contains { Double($0) != nil }
    return shared.count > 1 || namesKey && hasOnlyNames ? .otherHeader : .record
  }

  /// Sets the problem of a row that could also be a record.
  private func isSkipped(_ row: inout Row) throws(TextError) -> Bool {
    let text: [UInt8] = row.text.bytes
    if row.startsWithHash, schema.hasComments || text.starts(with: "# ".utf8) {
      if row.isComment, row.cells.count < width, !text.contains(where: \.isLineBreak) {
        return true
      }
      row.problem = "the row could be a comment or a record; remove it, or quote its first cell"
    }
    // Markdown has such a rule below its header.
    if text.starts(with: "|--".utf8), text.allSatisfy("|-:".utf8.contains) { return true }
    if schema.titles.contains(where: { $0.text.bytes == text }) { return true }
    if text.count < 8, TableSchema.declaredDelimiter(text) == schema.splitter.delimiter {
      return true
    }
    let isStated: Bool = options.hasHeader == true
    switch kind(of: row) {
    case .record: break
    case .sameHeader:
      // The words "key" and "value" make a plausible record, and so does a single name.
      let isPlausible: Bool = width == 1 || options.keys == nil && options.isHeader(row)
      if !isPlausible, row.titles.starts(with: schema.header?.titles.prefix(width) ?? []) {
        return true
      }
      if !isStated {
        row.problem = "the row repeats the header; remove it, or use --header yes to import it"
      }
    case .otherHeader:
      guard isStated else {
        throw TextError(
          "the row on line \(row.line) looks like the header of a table with other columns; import"
            + " each table separately, or use --header yes if the row is a record")
      }
    }
    return false
  }

  // MARK: Cells

  /// Whether the row would also be well-formed if its quotes were ordinary text. A stray quote in a
  /// table without quoting absorbs the cells and rows up to the next one.
  private func mayHaveStrayQuote(_ row: Row) -> Bool {
    guard row.hasQuotedCell, options.hasQuotes == nil, schema.header?.text.bytes.first != .quote,
      row.cells.count < width || row.text.bytes.contains(where: \.isLineBreak)
    else { return false }
    let delimiter: UInt8 = schema.splitter.delimiter
    let joined = row.cells.first { $0.contains(where: \.isLineBreak) && $0.contains(delimiter) }
    // Only a program that quotes cells doubles their quotes.
    if joined?.contains(.quote) == true { return false }
    // Swallowed rows would have the same line ending as this one.
    if row.endsWithReturn, joined?.contains(.carriageReturn) == false { return false }
    if joined != nil, delimiter == .tab || row.cells.count < width { return true }
    let allowsSpaces: Bool = delimiter == .tab || schema.splitter.trimsSpaces
    let areRows: [Bool] = row.text.bytes.split(whereSeparator: \.isLineBreak).map { line in
      var plain = Row(line: 0)
      for cell in line.split(separator: delimiter, omittingEmptySubsequences: false) {
        plain.add(Array(cell))
      }
      // A space after a comma is a sign of prose.
      return plain.fits(columns: width) && plain.filledCount >= min(2, width)
        && (allowsSpaces || !plain.cells.dropFirst().contains { $0.first == .space })
    }
    let rest = areRows.dropFirst()
    return areRows.first == true && (rest.isEmpty || 2 * rest.count { $0 } > rest.count)
  }

  private func checkWidth(of row: Row) throws(TextError) {
    let count: Int = row.cells.count
    guard count < width || !row.cells.dropFirst(schema.columns.count).allSatisfy(\.isEmpty) else {
      return
    }
    let problem = "expected \(count < width ? width : schema.columns.count) columns, found \(count)"
    guard count < width else {
      throw TextError("\(problem); quote cells that contain the delimiter")
    }
    guard count > 1 else {
      throw TextError("\(problem); remove the row if it is a note, or add its missing delimiters")
    }
    // A row that omits its empty last cells looks like one that has lost any other cell.
    guard allowsLoss else {
      throw .loss(
        "\(problem); the row may omit empty cells, be cut off, or be split by an unquoted line"
          + " break. Complete it",
        accepted: "read the missing cells as empty")
    }
  }

  /// An empty cell is left out if it is optional, or if its column has no name, because
  /// spreadsheets write such cells at the end of a row.
  private func fields(of row: Row) throws(TextError) -> [JSON.Member] {
    if let problem = row.problem { throw TextError(problem) }
    guard !mayHaveStrayQuote(row) else {
      let last = row.line + row.text.bytes.count { $0 == .lineFeed }
      throw TextError(
        "a quoted cell, up to line \(last), seems to contain other cells or rows; use --quotes no"
          + " if quotes are ordinary text in this file, or --quotes yes if the cell is correct")
    }
    try checkWidth(of: row)
    let isKeyed: Bool = options.keys != nil
    var fields: [JSON.Member] = []
    fields.reserveCapacity(width)
    for (at, name) in schema.columns.enumerated() {
      let cell: [UInt8] = at < row.cells.count ? row.cells[at] : []
      // This initializer is faster than the validating one, and replaces invalid bytes.
      let text = String(decoding: cell, as: UTF8.self)
      guard cell.allSatisfy({ $0 < 0x80 }) || text.utf8.elementsEqual(cell) else {
        throw .encoding(of: "the row")
      }
      if isKeyed {
        if !text.isEmpty || !schema.unnamed.contains(at) { fields.append(.init(name, .text(text))) }
      } else if name == "key" || name == "value" {
        fields.append(.init(name, .text(text)))
      } else if !text.isEmpty {
        let typed = Bool(text.lowercased()).map(JSON.bool) ?? UInt64(text).map(JSON.unsigned)
        fields.append(.init(name, typed ?? .text(text)))
      }
    }
    return fields
  }
}
