internal import KVBase
internal import KVCommandLine
internal import KVText

/// One record of an import, valid or not.
struct ImportRecord: Sendable {
  var line: Int
  /// The record's position among all records, if the line alone does not identify it.
  var ordinal: Int?
  /// The record as it is written, or `nil` if it is too large to keep.
  var text: [UInt8]?
  /// `nil` if not even the key is valid.
  var key: Bytes?
  var content: Result<TransferLine, TextError>

  var valueBytes: Int { (try? content.get())?.value.count ?? 0 }
  var place: String { Self.place(line: line, ordinal: ordinal) }

  static func place(line: Int, ordinal: Int?) -> String {
    "line \(line)" + (ordinal.map { ", record \($0)" } ?? "")
  }
}

/// Reads the records of an import in any `ImportFormat`. Its memory is bounded, whatever the size
/// of the input.
struct ImportReader {
  private var input: ImportInput
  private var splitter = JSONSplitter(.lines)
  /// `nil` for the JSON formats.
  private var table: TableSchema?
  private var decoder: RecordDecoder
  /// If set, each row becomes the value of its key.
  private var rowKeys: RowKeys?
  private let isDetected: Bool
  /// The format that the input may have instead of the one in which it is read.
  private var alternative: ImportFormat?
  private var count = 0
  private var hasObjects = false
  /// Whether a line that is not a JSON object has a more likely cause than a wrong format.
  private var hasDamagedJSON = false
  private var paddedCount = 0

  /// Whether to import what can be stored of a record, instead of failing the record.
  var allowsLoss: Bool {
    get { decoder.allowsLoss }
    set {
      decoder.allowsLoss = newValue
      rowKeys?.allowsLoss = newValue
    }
  }
  var format: ImportFormat { decoder.format }
  /// The format of a file of failed records.
  var retryFormat: ImportFormat { format == .object ? .json : format }
  var line: Int { input.line }

  /// Detects the format unless `format` is given. The content takes precedence over the extension
  /// of `path`, because `export` writes JSON lines under any name.
  init(_ source: ImportInput, path: String, format: ImportFormat?, hasHeader: Bool?) throws {
    var input = source
    isDetected = format == nil
    var layout: JSONSplitter.Layout?
    if format == .object {
      layout = .members
    } else if ![.jsonl, .csv, .tsv, .env].contains(format) {
      layout = try .detect(&input)
    }
    var format = format
    let name = path.lowercased()
    if layout == .members {
      // A pipe can carry the error response of a failed command, and a file of failed records can
      // consist of one object that lacks the fields of a record.
      if format == .object || format == nil && !Self.isPipe(name) && !Self.isForRecords(name) {
        format = .object
      } else {
        layout = .values
        format = format ?? .json
        alternative = .object
      }
    } else if format == nil, let layout {
      format = layout == .lines ? .jsonl : layout == .values ? .json : .etcd
    } else if format == nil {
      format = try Self.textFormat(&input, name: name, hasHeader: hasHeader)
      let isTableByContent = format == .csv && hasHeader == nil && !name.hasSuffix(".csv")
      if isTableByContent, EnvSplitter.isEnvFile(name) { alternative = .env }
    }
    decoder = RecordDecoder(format: format ?? .jsonl)
    if format == .csv || format == .tsv {
      table = try TableSchema(&input, isTabSeparated: format == .tsv, hasHeader: hasHeader)
      if table?.isHeaderUnknown == true {
        throw TextError(
          "the first row could be a header or a record; name the columns key and value, or use"
            + " --header yes or --header no. To store each row as a JSON object, use --key COLUMN")
      }
    } else if hasHeader != nil {
      throw UsageError("--header applies only to the formats csv and tsv")
    } else if layout == .responses, format != .etcd {
      throw UsageError("the input is the output of etcdctl; use --format etcd")
    }
    splitter = JSONSplitter(layout ?? .lines)
    self.input = input
  }

  /// Reads an ordinary table, whose rows need no fields named key and value.
  init(_ source: ImportInput, path: String, format: ImportFormat?, hasHeader: Bool?, keys: RowKeys)
    throws
  {
    guard [nil, .csv, .tsv, .json, .jsonl].contains(format) else {
      throw UsageError("--key applies only to the formats csv, tsv, json and jsonl")
    }
    guard hasHeader != false else { throw UsageError("--key needs a header with the column names") }
    var input: ImportInput = source
    let name: String = path.lowercased()
    let layout: JSONSplitter.Layout? = [nil, .json].contains(format) ? try .detect(&input) : nil
    let isNamedForLines: Bool = name.hasSuffix(".jsonl") || name.hasSuffix(".ndjson")
    let isJSON: Bool =
      format.map { $0 == .json || $0 == .jsonl }
      ?? (layout != nil || isNamedForLines || name.hasSuffix(".json"))
    if isJSON {
      // A damaged first line looks like the start of one large object, so the name decides.
      let hasLines: Bool = layout != .values && isNamedForLines
      splitter = JSONSplitter(layout == nil || layout == .lines || hasLines ? .lines : .values)
      decoder = RecordDecoder(format: splitter.layout == .lines ? .jsonl : .json)
    } else {
      let isTabSeparated: Bool = format == .tsv || format == nil && name.hasSuffix(".tsv")
      table = try TableSchema(
        &input, isTabSeparated: isTabSeparated, hasHeader: hasHeader, keys: keys)
      decoder = RecordDecoder(format: isTabSeparated ? .tsv : .csv)
    }
    isDetected = false
    rowKeys = keys
    self.input = input
  }

  /// Whether `name` is standard input or a shell's process substitution.
  private static func isPipe(_ name: String) -> Bool {
    name == "-" || ["/dev/stdin", "/dev/fd/", "/proc/"].contains { name.hasPrefix($0) }
  }

  /// Whether the file's name rules out the formats `object` and `env`.
  private static func isForRecords(_ name: String) -> Bool {
    let suffixes = (name.split(separator: "/").last ?? "").split(separator: ".").dropFirst()
    return suffixes.contains("jsonl")
      || suffixes.contains { $0.hasPrefix("failed") } && !EnvSplitter.isEnvFile(name)
  }

  /// Returns the format of input that does not start like JSON.
  private static func textFormat(_ input: inout ImportInput, name: String, hasHeader: Bool?) throws
    -> ImportFormat
  {
    if name.hasSuffix(".tsv") { return .tsv }
    if name.hasSuffix(".csv") || hasHeader != nil { return .csv }
    let start = try input.lookahead()
    if !isForRecords(name), EnvSplitter.isRecognized(start, path: name) { return .env }
    return TableSchema.isRecognized(start) || TableSchema.isWide(start) ? .csv : .jsonl
  }

  /// Returns the next record, or `nil` at the end of the input. After an error, the rest of the
  /// input cannot be read.
  mutating func next() throws -> ImportRecord? {
    while let (text, line, fields) = try nextFields() {
      if let record: ImportRecord = record(text, line: line, fields) { return record }
    }
    if splitter.layout == .responses, !splitter.hasResponse, !hasObjects {
      throw TextError("no record was found; if each field is a key, use --format object")
    }
    if splitter.isPartial, !allowsLoss {
      throw TextError.loss(
        "the etcd response has \"more\": true, so it lacks keys; run etcdctl without --limit",
        accepted: "accept a part of the keys")
    }
    return nil
  }

  private typealias Fields = Result<[JSON.Member], TextError>

  private mutating func nextFields() throws -> (RecordText, line: Int, Fields)? {
    count += 1
    if let table {
      guard let row = try table.splitter.next(&input) else { return nil }
      if row.isPadded { paddedCount += 1 }
      return (row.text, row.line, Result { () throws(TextError) in try table.fields(of: row) })
    }
    if format == .env {
      guard let found = try EnvSplitter.next(&input) else { return nil }
      guard found.hasVariable, !allowsLoss else { return (found.text, found.line, found.fields) }
      let problem: TextError = .loss(
        "the value has a variable or a command, which an import does not expand; put a literal"
          + " value in single quotes", accepted: "store the text as it is")
      return (found.text, found.line, .failure(problem))
    }
    guard let (text, line) = try splitter.next(&input) else { return nil }
    let fields = Result { () throws(TextError) in try self.fields(of: text.bytes) }
    if case .failure = fields {
      let startsObject = text.bytes.first { !$0.isWhitespace } == UInt8(ascii: "{")
      if startsObject || text.bytes.contains(0) { hasDamagedJSON = true }
    }
    if !hasObjects, case .success(let first) = fields {
      hasObjects = true
      if isDetected, format == .json { decoder.format = .of(firstRecord: first) }
      if format == .etcd, !first.contains(where: { $0.name == "value" }) {
        // etcd omits an empty value, and only a later value tells that from `--keys-only`.
        let rest: [UInt8] = try input.lookahead(limit: RecordText.maximumBytes)
        decoder.hasValues = rest.indices.contains { rest[$0...].starts(with: #""value":"#.utf8) }
      }
    }
    return (text, line, fields)
  }

  /// Returns `nil` for a record that is skipped.
  private mutating func record(_ text: RecordText, line: Int, _ fields: Fields) -> ImportRecord? {
    var key: Bytes?
    let ordinal: Int? = splitter.layout == .lines ? nil : count
    let decoded = Result { () throws(TextError) -> TransferLine? in
      guard !text.isOversized else {
        throw TextError(
          "the record is longer than \(Measure.grouped(RecordText.maximumBytes)) bytes; it was"
            + " skipped and is not saved for a retry")
      }
      let members: [JSON.Member] = try fields.get()
      guard
        let own = try rowKeys?.key(of: members, source: text.bytes, line: line, ordinal: ordinal)
      else { return try decoder.decode(members, source: text.bytes, key: &key) }
      key = own
      var value: [UInt8] = []
      if table == nil {
        value = RecordDecoder.withoutWhitespace(text.bytes.drop { $0 != UInt8(ascii: "{") })
      } else {
        JSON.object(members).write(into: &value)
      }
      return TransferLine(key: own, value: Bytes(value), expiry: nil)
    }
    let content: Result<TransferLine, TextError>
    switch decoded {
    case .success(nil): return nil
    case .success(let line?): content = .success(line)
    case .failure(let error): content = .failure(error)
    }
    return ImportRecord(
      line: line, ordinal: ordinal,
      text: text.isOversized ? nil : text.bytes, key: key, content: content)
  }

  private func fields(of text: [UInt8]) throws(TextError) -> [JSON.Member] {
    let json: JSON
    do {
      // Concatenated files can have a byte-order mark on any line.
      json = try JSON(parsing: text.starts(with: "\u{FEFF}".utf8) ? Array(text[3...]) : text)
    } catch {
      let place = error.offset.map {
        splitter.layout == .lines ? "column \($0 + 1): " : "byte \($0 + 1) of the record: "
      }
      let cause = "; the record contains zero bytes, so it may be UTF-16: save the file as UTF-8"
      throw TextError(
        "invalid JSON (\(place ?? "")\(error.text))" + (text.contains(0) ? cause : ""))
    }
    guard case .object(let fields) = json else {
      let fields: String = rowKeys == nil ? " with the fields \"key\" and \"value\"" : ""
      throw TextError("a record must be a JSON object\(fields)")
    }
    return fields
  }

  /// The lines around the records in a file of failed records. They give it the input's format.
  var framing: RetryFile.Framing {
    if let table { return .init(prologue: table.prologue) }
    guard splitter.layout != .lines else { return .init() }
    return .init(prologue: [Array("[".utf8)], separator: Array(",".utf8), epilogue: Array("]".utf8))
  }

  /// The messages to print after the last record.
  var warnings: [String] {
    var warnings: [String] = []
    if paddedCount > 0 {
      warnings.append("spaces around cells were kept in \(Measure.records(paddedCount))")
    }
    if isDetected, format == .jsonl, !hasObjects, !hasDamagedJSON, count > 1 {
      warnings.append("no line is a JSON object; use --format csv, --format tsv or --format env")
    }
    if alternative == .env {
      warnings.append("the file was read as a table; for NAME=VALUE lines, use --format env")
    }
    let lacksRecord = [.json, .jsonl].contains(format) && count == 2 && hasObjects
    if alternative == .object || isDetected && lacksRecord && !decoder.hasValues {
      warnings.append("no record was found; if each field is a key, use --format object")
    }
    let source = decoder.hasConsulResponse ? .consul : format
    let isEncoded = source == .etcd || source == .consul
    let note =
      "read the input as the format \(source)" + (isEncoded ? " and decoded its base64 text" : "")
    return (isDetected && (isEncoded || source == .env || source == .object) ? [note] : [])
      + warnings.map { "warning: \($0)" }
  }
}
