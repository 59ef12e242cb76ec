internal import KVBase
internal import KVText

/// Reads the text of each record in JSON input.
struct JSONInput {
  enum Shape: Equatable {
    /// One record per line.
    case lines
    /// Records and arrays of records, with line breaks anywhere.
    case values
    /// Range responses of etcd: objects whose member `kvs` is an array of records.
    case responses
    /// Objects in which each member is a key with its value.
    case members
    /// An object with an array of records, to which the names in `path` lead.
    case wrapped(path: [String], key: String)
  }

  let shape: Shape
  private(set) var splitter: JSONSplitter
  /// Whether an etcd response had `"more": true`.
  private(set) var isPartial = false
  private var hasRevision = false
  /// Whether a member that has become a record is an array of objects.
  private(set) var hasListMember = false

  init(_ shape: Shape) {
    self.shape = shape
    let layout: JSONSplitter.Layout =
      switch shape {
      case .lines: .lines
      case .values: .values
      case .responses: .members(path: ["kvs"])
      case .members: .members(path: [])
      case .wrapped(let path, _): .members(path: path)
      }
    splitter = JSONSplitter(layout, maximumBytes: RecordText.maximumBytes)
  }

  /// Whether the input has a member that only an etcd response has.
  var hasResponse: Bool { hasRevision || splitter.hasArray }

  /// Returns `nil` at the end of the input. Throws if the start of a record cannot be found.
  mutating func next(_ input: inout ImportInput) throws -> (RecordText, JSONSplitter.Piece)? {
    while let piece = try nextPiece(&input) {
      let text = RecordText(bytes: piece.bytes, isOversized: piece.isOversized)
      guard let name = piece.name else { return (text, piece) }
      switch shape {
      case .responses: try noteResponseMember(name, text.bytes)
      case .wrapped(let path, let key):
        let names = ObjectSurvey.namesOfFirstElement(Self.cursor(text.bytes))
        guard text.isOversized || names.contains(key.lowercased()) else { continue }
        throw Self.severalArrays(
          [path, [String(decoding: name.dropFirst().dropLast(), as: UTF8.self)]])
      case .lines, .values, .members:
        hasListMember =
          hasListMember || !ObjectSurvey.namesOfFirstElement(Self.cursor(text.bytes)).isEmpty
        // As a record, the member is decoded and saved for a retry like any other.
        var record = RecordText(bytes: #"{"key":"#.utf8 + name + #","value":"#.utf8)
        record.append(text)
        record.append(UInt8(ascii: "}"))
        return (record, piece)
      }
    }
    return nil
  }

  private mutating func nextPiece(_ input: inout ImportInput) throws -> JSONSplitter.Piece? {
    while true {
      if let piece = try splitter.next() { return piece }
      if splitter.isAtEnd { return nil }
      let chunk: [UInt8]? = try input.nextChunk()
      splitter.add(chunk ?? [], isLast: chunk == nil)
    }
  }

  private mutating func noteResponseMember(_ name: [UInt8], _ value: [UInt8]) throws {
    switch String(decoding: name, as: UTF8.self) {
    case #""key""#: throw TextError("expected an etcd response, found a record")
    case #""header""#: hasRevision = hasRevision || (try? JSON(parsing: value))?["revision"] != nil
    case #""more""#: isPartial = isPartial || value.elementsEqual("true".utf8)
    default: break
    }
  }

  // MARK: Detection

  fileprivate static func cursor(_ bytes: [UInt8]) -> JSONCursor {
    JSONCursor(bytes, from: 0, to: bytes.count, maximumDepth: 64)
  }

  private static func severalArrays(_ paths: [[String]]) -> TextError {
    TextError(
      "the object has several arrays that may hold the records:"
        + " \(RowKeys.list(paths.map { $0.joined(separator: ".") })); import one at a time, such as"
        + " the output of 'jq .NAME'")
  }

  /// Detects the shape from the start of the input. Returns `nil` if the input does not start like
  /// a record or an array of records.
  ///
  /// - Parameters:
  ///   - key: The field with the key, if each object is stored as a whole.
  ///   - mayBeWrapped: Whether the file's name allows an object around the records.
  static func shape(of input: inout ImportInput, key: String?, mayBeWrapped: Bool) throws -> Shape?
  {
    func firstLine(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
      bytes.drop(while: \.isWhitespace).prefix { $0 != .lineFeed }
    }
    let start = try input.lookahead { bytes in
      let line = firstLine(bytes)
      return line.endIndex < bytes.endIndex && ObjectSurvey(Array(line)).isComplete
    }
    var inside = cursor(start)
    if inside.skip(UInt8(ascii: "[")) {
      return inside.peek().map { "{[]\"".utf8.contains($0) } ?? true ? .values : nil
    }
    guard inside.skip(UInt8(ascii: "{")), inside.peek() == .quote else { return nil }
    let first = ObjectSurvey(start)
    let isEmptyResponse = first.isComplete && first.names.subtracting(["count"]) == ["header"]
    let hasResponse = first.names.contains("kvs") && !first.names.contains("key")
    if key == nil, isEmptyResponse || hasResponse { return .responses }
    if !first.isRecord(key: key),
      let shape = try shapeOfOneObject(&input, key: key, mayBeWrapped: mayBeWrapped)
    {
      return shape
    }
    let lineEnd = firstLine(start[...]).endIndex
    let spansLines = inside.at > lineEnd || first.isComplete && first.cursor.at > lineEnd
    let endsWithReturn = first.isComplete && start[first.cursor.at...].starts(with: "\r{".utf8)
    return spansLines || endsWithReturn ? .values : .lines
  }

  /// Returns `nil` unless the input is a single object that is not a record. An object that is too
  /// large for a record is judged by its start.
  private static func shapeOfOneObject(_ input: inout ImportInput, key: String?, mayBeWrapped: Bool)
    throws -> Shape?
  {
    let start = try input.lookahead(limit: RecordText.maximumBytes + 1)
    var object = ObjectSurvey(start)
    guard !object.isRecord(key: key), !object.isComplete || object.cursor.peek() == nil else {
      return nil
    }
    // Without `key`, an array at a deeper level is a part of a value in a flat object.
    // An array inside a record is a part of that record.
    let field: String = key?.lowercased() ?? "key"
    let paths: [[String]] = object.arrays.filter { path, names in
      names.contains(field) && (key != nil || path.count == 1)
        && !path.indices.contains { object.fields[Array(path[..<$0])]?.contains(field) == true }
    }.map(\.path)
    if let path = paths.first {
      guard mayBeWrapped else { return nil }
      guard paths.count == 1 else { throw severalArrays(paths) }
      return .wrapped(path: path, key: key ?? "key")
    }
    // After a syntax error, later lines may still be records.
    let words = start.split(separator: .quote).lazy.map { String(decoding: $0, as: UTF8.self) }
    let isCut = start.count > RecordText.maximumBytes && object.cursor.at > start.count - 8
    return object.isComplete || isCut || !words.contains { $0.lowercased() == "key" }
      ? .members : nil
  }
}

/// The names in the first JSON object of some bytes, up to its end or to the first syntax error.
private struct ObjectSurvey {
  var cursor: JSONCursor
  private(set) var isComplete = false
  private(set) var names: Set<String> = []
  /// The lowercase names in each nested object, by its path.
  private(set) var fields: [[String]: Set<String>] = [:]
  /// The arrays of objects, each with the lowercase names of its first element.
  private(set) var arrays: [(path: [String], names: Set<String>)] = []

  init(_ bytes: [UInt8]) {
    var cursor = JSONInput.cursor(bytes)
    self.cursor = cursor
    isComplete = (try? read(&cursor, at: [])) != nil
    self.cursor = cursor
  }

  func isRecord(key: String?) -> Bool {
    let fields: [String] = key.map { [$0.lowercased()] } ?? ["key", "value"]
    return names.contains { fields.contains($0.lowercased()) }
  }

  private mutating func read(_ cursor: inout JSONCursor, at path: [String]) throws(JSONError) {
    try cursor.object { (cursor) throws(JSONError) in
      let name = try cursor.name()
      if path.isEmpty {
        names.insert(name)
      } else {
        fields[path, default: []].insert(name.lowercased())
      }
      guard cursor.peek() != UInt8(ascii: "{") else { return try read(&cursor, at: path + [name]) }
      let inner = Self.namesOfFirstElement(cursor)
      if !inner.isEmpty { arrays.append((path + [name], inner)) }
      try cursor.skipValue()
    }
  }

  static func namesOfFirstElement(_ start: JSONCursor) -> Set<String> {
    var cursor = start
    var names: Set<String> = []
    guard cursor.skip(UInt8(ascii: "[")) else { return names }
    try? cursor.object { (cursor) throws(JSONError) in
      names.insert(try cursor.name().lowercased())
      try cursor.skipValue()
    }
    return names
  }
}
