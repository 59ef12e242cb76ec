internal import KVBase
internal import KVText

/// Finds the records in JSON input of any size. It follows only strings and brackets, and leaves
/// the syntax inside a record to `JSON`, so that a malformed record usually fails alone.
struct JSONSplitter {
  enum Layout {
    /// One record per line.
    case lines
    /// Records and arrays of records, with line breaks anywhere.
    case values
    /// Range responses of etcd: objects whose member `kvs` is an array of records.
    case responses
    /// Objects in which each member is a key with its value.
    case members
  }

  private enum Container { case object, array }

  let layout: Layout
  /// Whether an etcd response had `"more": true`.
  private(set) var isPartial = false
  /// Whether the input has a member that only an etcd response has.
  private(set) var hasResponse: Bool = false
  private var containers: [Container] = []
  private var needsComma = false

  init(_ layout: Layout) { self.layout = layout }

  /// Returns the next record and its first line, or `nil` at the end of the input. Throws if the
  /// start of the next record cannot be found.
  mutating func next(_ input: inout ImportInput) throws -> (text: RecordText, line: Int)? {
    if layout == .lines { return try Self.nextLine(&input) }
    while true {
      try input.consume(while: \.isWhitespace)
      guard let container = containers.last else {
        guard try input.peek() != nil else { return nil }
        if layout != .members, try enter(.array, &input) { continue }
        if layout != .values, try enter(.object, &input) { continue }
        if layout == .members { throw try Self.expected("a JSON object", &input) }
        return try Self.value(&input)
      }
      if try input.skip(UInt8(ascii: container == .array ? "]" : "}")) {
        containers.removeLast()
        needsComma = true
      } else if needsComma {
        guard try input.skip(UInt8(ascii: ",")) else { throw try Self.expected("a comma", &input) }
        needsComma = false
      } else if container == .array {
        needsComma = true
        return try Self.value(&input)
      } else if layout == .members {
        needsComma = true
        return try Self.recordOfMember(&input)
      } else {
        try readMember(&input)
      }
    }
  }

  private static func nextLine(_ input: inout ImportInput) throws -> (RecordText, Int)? {
    while try input.peek() != nil {
      var text = RecordText()
      let line = input.line
      try input.consume(while: { $0 != .lineFeed }, { text.append($0) })
      _ = try input.skip(.lineFeed)
      if text.isOversized || !text.bytes.allSatisfy(\.isWhitespace) { return (text, line) }
    }
    return nil
  }

  private mutating func enter(_ container: Container, _ input: inout ImportInput) throws -> Bool {
    guard try input.skip(UInt8(ascii: container == .array ? "[" : "{")) else { return false }
    containers.append(container)
    needsComma = false
    return true
  }

  /// Rewrites a member as a record, so that it is decoded and saved for a retry like any other.
  private static func recordOfMember(_ input: inout ImportInput) throws -> (RecordText, Int) {
    var text = RecordText()
    let line = input.line
    text.append(ArraySlice(#"{"key":"#.utf8))
    text.append(try name(&input))
    text.append(ArraySlice(#","value":"#.utf8))
    text.append(try value(&input).text)
    text.append([UInt8(ascii: "}")])
    return (text, line)
  }

  /// Reads the name of a member, and the colon.
  private static func name(_ input: inout ImportInput) throws -> RecordText {
    guard try input.peek() == .quote else { throw try expected("a field name", &input) }
    let name = try value(&input).text
    try input.consume(while: \.isWhitespace)
    guard try input.skip(UInt8(ascii: ":")) else { throw try expected("a colon", &input) }
    try input.consume(while: \.isWhitespace)
    return name
  }

  /// Reads a member of an etcd response, or only its start if it holds the records.
  private mutating func readMember(_ input: inout ImportInput) throws {
    let name = String(decoding: try Self.name(&input).bytes, as: UTF8.self)
    guard name != #""key""# else { throw TextError("expected an etcd response, found a record") }
    if name == #""kvs""#, try enter(.array, &input) {
      hasResponse = true
      return
    }
    let value = try Self.value(&input).text.bytes
    if name == #""header""#, case .object(let fields)? = try? JSON(parsing: value) {
      hasResponse = hasResponse || fields.contains { $0.name == "revision" }
    }
    if name == #""more""#, value.elementsEqual("true".utf8) { isPartial = true }
    needsComma = true
  }

  private static func value(_ input: inout ImportInput) throws -> (text: RecordText, line: Int) {
    let line = input.line
    var text = RecordText()
    var extent = ValueExtent()
    try input.consume(while: { extent.includes($0) }, { text.append($0) })
    guard extent.depth == 0, !extent.isInString else {
      guard try input.peek() == nil else { throw TextError("invalid JSON: unterminated string") }
      throw TextError(
        "the input is truncated: it ends inside the JSON value that starts on line \(line)")
    }
    guard text.isOversized || !text.bytes.isEmpty else { throw try expected("a value", &input) }
    return (text, line)
  }

  private static func expected(_ what: String, _ input: inout ImportInput) throws -> TextError {
    guard let byte = try input.peek() else {
      return TextError("the input is truncated: it ends before the closing bracket")
    }
    return TextError("invalid JSON: expected \(what), found \(JSONCursor.name(byte))")
  }
}

/// Finds the end of one JSON value.
private struct ValueExtent {
  private(set) var depth = 0
  private(set) var isInString = false
  private var isEscaped = false
  private var isComplete = false

  /// Returns whether `byte`, the next byte of the input, belongs to the value.
  mutating func includes(_ byte: UInt8) -> Bool {
    if isComplete { return false }
    if isInString {
      if byte == .quote, !isEscaped {
        isInString = false
        isComplete = depth == 0
      }
      isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
      return byte != .lineFeed
    }
    switch byte {
    case .quote: isInString = true
    case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
    case UInt8(ascii: "}"), UInt8(ascii: "]"):
      guard depth > 0 else { return false }
      depth -= 1
      isComplete = depth == 0
    default: return depth > 0 || byte != UInt8(ascii: ",") && !byte.isWhitespace
    }
    return true
  }
}

extension JSONSplitter.Layout {
  /// Detects the layout from the start of the input. Returns `nil` if the input does not start like
  /// a record or an array of records.
  static func detect(_ input: inout ImportInput) throws -> Self? {
    func firstLine(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
      bytes.drop(while: \.isWhitespace).prefix { $0 != .lineFeed }
    }
    let start = try input.lookahead { bytes in
      let line = firstLine(bytes)
      return line.endIndex < bytes.endIndex && line.last { !$0.isWhitespace } == UInt8(ascii: "}")
    }
    let line = firstLine(start[...])
    var cursor = JSONCursor(start, from: 0, to: start.count, maximumDepth: 64)
    var inside = cursor
    if inside.skip(UInt8(ascii: "[")) {
      return inside.peek().map { "{[]\"".utf8.contains($0) } ?? true ? .values : nil
    }
    guard inside.skip(UInt8(ascii: "{")), inside.peek() == .quote else { return nil }
    var names: Set<String> = []
    // The lookahead can end inside the object. The names before that point are enough.
    let end: Void? = try? cursor.object { (cursor) throws(JSONError) in
      names.insert(try cursor.name())
      try cursor.skipValue()
    }
    let isEmptyResponse = end != nil && names.subtracting(["count"]) == ["header"]
    if isEmptyResponse || names.contains("kvs") && !names.contains("key") { return .responses }
    if !names.contains(where: isRecordField), try isOneFlatObject(&input) { return .members }
    let spansLines = inside.at > line.endIndex || end != nil && cursor.at > line.endIndex
    let endsWithReturn = end != nil && start[cursor.at...].starts(with: "\r{".utf8)
    return spansLines || endsWithReturn ? .values : .lines
  }

  private static func isRecordField(_ name: String) -> Bool {
    ["key", "value"].contains(name.lowercased())
  }

  /// Whether the input is a single object that neither resembles a record nor wraps an array of
  /// records. An object that is too large for a record is judged by its start.
  private static func isOneFlatObject(_ input: inout ImportInput) throws -> Bool {
    let start = try input.lookahead(limit: RecordText.maximumBytes + 1)
    var cursor = JSONCursor(start, from: 0, to: start.count, maximumDepth: 64)
    var hasRecord = false
    let end: Void? = try? cursor.object { (cursor) throws(JSONError) in
      if isRecordField(try cursor.name()) { hasRecord = true }
      var inside = cursor
      if inside.skip(UInt8(ascii: "[")) {
        try? inside.object { (inside) throws(JSONError) in
          if try inside.name().lowercased() == "key" { hasRecord = true }
          try inside.skipValue()
        }
      }
      try cursor.skipValue()
    }
    guard !hasRecord else { return false }
    if end != nil { return cursor.peek() == nil }
    // After a syntax error, later lines may still be records.
    let words = start.split(separator: .quote).lazy.map { String(decoding: $0, as: UTF8.self) }
    return !words.contains { $0.lowercased() == "key" }
      || start.count > RecordText.maximumBytes && cursor.at > start.count - 8
  }
}
