internal import KVBase
internal import KVCommandLine
internal import KVText

/// Reads the records of an import in any `ImportFormat`. Its memory is bounded, whatever the size
/// of the input.
package struct ImportReader {
  typealias Fields = Result<[JSON.Member], TextError>

  private var input: ImportInput
  /// At most one of these is set, and neither for a `.env` file.
  private var json: JSONInput?
  private var table: TableReader?
  private var decoder = RecordDecoder(format: .jsonl)
  /// If set, each row becomes the value of its key.
  private var rowKeys: RowKeys?
  private let isDetected: Bool
  /// The format that the input may have instead of the one in which it is read.
  private var alternative: ImportFormat?
  /// Whether a line can have several records.
  private var hasOrdinals = false
  private var count = 0
  private var hasObjects = false
  /// Whether a line that is not a JSON object has a more likely cause than a wrong format.
  private var hasDamagedJSON = false

  /// Whether to import what can be stored of a record, instead of failing the record.
  package var allowsLoss: Bool {
    get { decoder.allowsLoss }
    set {
      decoder.allowsLoss = newValue
      rowKeys?.allowsLoss = newValue
      table?.allowsLoss = newValue
    }
  }
  package var format: ImportFormat { decoder.format }
  /// The format of a file of failed records.
  package var retryFormat: ImportFormat { format == .object ? .json : format }
  package var line: Int { json?.splitter.line ?? input.line }

  /// Detects the format unless `format` is given. The content takes precedence over the extension
  /// of `path`, because `export` writes JSON lines under any name.
  ///
  /// - Parameter keys: If it is given, the rows need no fields named key and value.
  package init(
    _ source: ImportInput, path: String, format given: ImportFormat?, hasHeader: Bool?,
    hasQuotes: Bool? = nil, keys: RowKeys? = nil
  ) throws {
    input = source
    rowKeys = keys
    isDetected = given == nil && keys == nil
    let name: String = path.lowercased()
    if let keys {
      guard hasHeader != false else {
        throw UsageError("--key needs a header with the column names")
      }
      try chooseFormat(given, name: name, key: keys.column)
    } else {
      try chooseFormat(given, name: name, hasHeader: hasHeader)
    }
    hasOrdinals = json != nil && json?.shape != .lines
    guard format == .csv || format == .tsv else {
      guard hasQuotes == nil, hasHeader == nil || keys != nil else {
        throw UsageError("--header and --quotes apply only to the formats csv and tsv")
      }
      guard json?.shape != .responses || format == .etcd else {
        throw UsageError("the input is the output of etcdctl; use --format etcd")
      }
      return
    }
    let options = TableOptions(
      isTabSeparated: format == .tsv, hasHeader: hasHeader, hasQuotes: hasQuotes, keys: keys)
    let table = try TableReader(&input, options)
    guard hasHeader != nil || table.schema.header != nil || !table.schema.hasRows else {
      throw TextError(
        "the first row could be a header or a record; name the columns key and value, or use"
          + " --header yes or --header no. To store each row as a JSON object, use --key COLUMN")
    }
    self.table = table
  }

  private mutating func chooseFormat(_ given: ImportFormat?, name: String, hasHeader: Bool?) throws
  {
    var shape: JSONInput.Shape? = given == .object ? .members : nil
    if [nil, .json, .etcd, .consul].contains(given) {
      shape = try JSONInput.shape(of: &input, key: nil, mayBeWrapped: !Self.isForRecords(name))
    }
    // A pipe can carry the error response of a failed command, and a file of failed records can
    // consist of one object that lacks the fields of a record.
    if shape == .members, given != .object,
      given != nil || Self.isPipe(name) || Self.isForRecords(name)
    {
      shape = .values
      alternative = .object
    }
    switch (given, shape) {
    case (let given?, _): decoder.format = given
    case (nil, .lines?): decoder.format = .jsonl
    case (nil, .values?), (nil, .wrapped?): decoder.format = .json
    case (nil, .responses?): decoder.format = .etcd
    case (nil, .members?): decoder.format = .object
    case (nil, nil):
      decoder.format = try Self.textFormat(&input, name: name, hasHeader: hasHeader)
      let isTableByContent = format == .csv && hasHeader == nil && !name.hasSuffix(".csv")
      if isTableByContent, EnvSplitter.isEnvFile(name) { alternative = .env }
    }
    if ![.csv, .tsv, .env].contains(format) { json = JSONInput(shape ?? .lines) }
  }

  private mutating func chooseFormat(_ given: ImportFormat?, name: String, key: String) throws {
    guard [nil, .csv, .tsv, .json, .jsonl].contains(given) else {
      throw UsageError("--key applies only to the formats csv, tsv, json and jsonl")
    }
    let isNamedForLines: Bool = name.hasSuffix(".jsonl") || name.hasSuffix(".ndjson")
    var shape: JSONInput.Shape?
    if given == nil || given == .json {
      let mayBeWrapped: Bool = !isNamedForLines && !Self.isForRecords(name)
      shape = try JSONInput.shape(of: &input, key: key, mayBeWrapped: mayBeWrapped)
    }
    let isJSON: Bool =
      given.map { $0 == .json || $0 == .jsonl }
      ?? (shape != nil || isNamedForLines || name.hasSuffix(".json"))
    guard isJSON else {
      decoder.format = given ?? (name.hasSuffix(".tsv") ? .tsv : .csv)
      return
    }
    // A damaged first line looks like the start of one large object, so the name decides.
    if shape == .members { shape = isNamedForLines ? .lines : .values }
    json = JSONInput(shape ?? .lines)
    decoder.format = json?.shape == .lines ? .jsonl : .json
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
  package mutating func next() throws -> ImportRecord? {
    while let (text, line, fields) = try nextFields() {
      if let record: ImportRecord = record(text, line: line, fields) { return record }
    }
    if json?.shape == .responses, json?.hasResponse == false, !hasObjects {
      throw TextError("no record was found; if each field is a key, use --format object")
    }
    if json?.isPartial == true, !allowsLoss {
      throw TextError.loss(
        "the etcd response has \"more\": true, so it lacks keys; run etcdctl without --limit",
        accepted: "accept a part of the keys")
    }
    return nil
  }

  private mutating func nextFields() throws -> (RecordText, line: Int, Fields)? {
    count += 1
    if format == .csv || format == .tsv {
      guard let (row, fields) = try table?.next(&input) else { return nil }
      return (row.text, row.line, fields)
    }
    if format == .env {
      guard let found = try EnvSplitter.next(&input) else { return nil }
      guard found.hasVariable, !allowsLoss else { return (found.text, found.line, found.fields) }
      let problem: TextError = .loss(
        "the value has a variable or a command, which an import does not expand; put a literal"
          + " value in single quotes", accepted: "store the text as it is")
      return (found.text, found.line, .failure(problem))
    }
    guard let (text, piece) = try json?.next(&input) else { return nil }
    let fields = Result { () throws(TextError) in
      try self.fields(of: text.bytes, column: piece.column)
    }
    if case .failure = fields {
      let startsObject = text.bytes.first { !$0.isWhitespace } == UInt8(ascii: "{")
      if startsObject || text.bytes.contains(0) { hasDamagedJSON = true }
    }
    if !hasObjects, case .success(let first) = fields {
      hasObjects = true
      if isDetected, format == .json { decoder.format = .of(firstRecord: first) }
      if format == .etcd, !first.contains(where: { $0.name == "value" }) {
        // etcd omits an empty value, and only a later value tells that from `--keys-only`.
        let unread = Array((json?.splitter.unread ?? []).prefix(RecordText.maximumBytes))
        let rest = try unread + input.lookahead(limit: RecordText.maximumBytes - unread.count)
        decoder.hasValues = rest.indices.contains { rest[$0...].starts(with: #""value":"#.utf8) }
      }
    }
    return (text, piece.line, fields)
  }

  private var isJSON: Bool { format == .json || format == .jsonl }

  /// Returns `nil` for a record that is skipped.
  private mutating func record(_ text: RecordText, line: Int, _ fields: Fields) -> ImportRecord? {
    var key: Bytes?
    let ordinal: Int? = hasOrdinals ? count : nil
    let decoded = Result { () throws(TextError) -> ImportLine? in
      guard !text.isOversized else {
        throw TextError(
          "the record is longer than \(Measure.grouped(RecordText.maximumBytes)) bytes; it was"
            + " skipped and is not saved for a retry"
            + (table == nil ? "" : ". A stray quote can join many rows"))
      }
      let members: [JSON.Member] = try fields.get()
      guard
        let own = try rowKeys?.key(of: members, source: text.bytes, line: line, ordinal: ordinal)
      else { return try decoder.decode(members, source: text.bytes, key: &key) }
      key = own
      var value: [UInt8] = []
      if isJSON {
        value = RecordDecoder.withoutWhitespace(text.bytes[...])
      } else {
        JSON.object(members).write(into: &value)
      }
      return ImportLine(key: own, value: Bytes(value), expiryMilliseconds: nil)
    }
    let content: Result<ImportLine, TextError>
    switch decoded {
    case .success(nil): return nil
    case .success(let line?): content = .success(line)
    case .failure(let error): content = .failure(error)
    }
    return ImportRecord(
      line: line, ordinal: ordinal,
      text: text.isOversized ? nil : text.bytes, key: key, content: content)
  }

  private func fields(of text: [UInt8], column: Int) throws(TextError) -> [JSON.Member] {
    let json: JSON
    do {
      json = try JSON(parsing: text)
    } catch {
      let place = error.offset.map {
        hasOrdinals ? "byte \($0 + 1) of the record: " : "column \($0 + column): "
      }
      let cause = "; the record contains zero bytes, so it may be UTF-16: save the file as UTF-8"
      guard text.contains(0) || String(validating: text, as: UTF8.self) != nil else {
        throw .encoding(of: "the record")
      }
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
  package var framing: RecordFraming {
    if let table { return .init(prologue: table.schema.prologue) }
    guard hasOrdinals else { return .init() }
    return .init(prologue: [Array("[".utf8)], separator: Array(",".utf8), epilogue: Array("]".utf8))
  }

  /// The messages to print after the last record.
  package var warnings: [String] {
    var warnings: [String] = []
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
    if isDetected, json?.hasListMember == true {
      warnings.append("an array of objects became one value; to store each object, use --key FIELD")
    }
    return notes + warnings.map { "warning: \($0)" }
  }

  /// How the input was understood, if that is not obvious.
  private var notes: [String] {
    var notes: [String] = table?.notes ?? []
    if case .wrapped(let path, _)? = json?.shape {
      let name: String = RowKeys.list([path.joined(separator: ".")])
      notes.append("note: read the records in the array \(name), and ignored the fields around it")
    }
    let source = decoder.hasConsulResponse ? .consul : format
    let isEncoded = source == .etcd || source == .consul
    guard isDetected, isEncoded || source == .env || source == .object else { return notes }
    let decoding: String = isEncoded ? " and decoded its base64 text" : ""
    return notes + ["read the input as the format \(source)\(decoding)"]
  }
}
