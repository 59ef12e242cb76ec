internal import KVBase
internal import KVText

/// Splits a `.env` file into `NAME=VALUE` assignments. Variables are not expanded.
enum EnvSplitter {
  struct Assignment {
    var line: Int
    /// The assignment as it is written, without a comment.
    var text = RecordText()
    var fields: Result<[JSON.Member], TextError> = .success([])
    /// Whether a shell would expand a variable or a command in the value.
    var hasVariable: Bool = false
  }

  private static let apostrophe = UInt8(ascii: "'")
  private static let backslash = UInt8(ascii: "\\")
  private static let equals = UInt8(ascii: "=")
  private static let hash = UInt8(ascii: "#")
  private static let dollar = UInt8(ascii: "$")
  /// The bytes after `$` that start a variable or a command.
  private static let expansionStarts = Set(
    "{(_ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz".utf8)
  /// The escape sequences inside double quotes. Any other backslash is part of the value.
  private static let escapes: [UInt8: UInt8] = [
    UInt8(ascii: "n"): .lineFeed, UInt8(ascii: "r"): .carriageReturn, UInt8(ascii: "t"): .tab,
    .quote: .quote, backslash: backslash, dollar: dollar,
  ]

  /// Whether `start` consists of assignments, or `path` names a `.env` file. A JSON record or a
  /// table takes precedence, because earlier releases imported such files.
  static func isRecognized(_ start: [UInt8], path: String) -> Bool {
    let hasRecord = start.split(whereSeparator: \.isLineBreak).contains { line in
      let names = line.split(separator: .quote).map { String(decoding: $0, as: UTF8.self) }
      return line.first { !$0.isWhitespace } == UInt8(ascii: "{")
        && names.contains { $0.lowercased() == "key" }
    }
    if hasRecord { return false }
    let isCut = start.count == ImportInput.lookaheadBytes
    let end = isCut ? start.lastIndex(where: \.isLineBreak) : nil
    let sample = Array(start[..<(end ?? start.count)])
    let rows = TableReader.rowValidity(sample)
    if hasOnlyAssignments(sample, isCut: isCut) {
      return rows.map { $0.isEmpty || $0.contains(false) } ?? true
    }
    return isEnvFile(path) && rows.map { !$0.isEmpty && !$0.contains(true) } ?? true
  }

  /// A row such as `YQ==,1` does not count, because its `=` is probably base64 padding.
  private static func hasOnlyAssignments(_ sample: [UInt8], isCut: Bool) -> Bool {
    var input = ImportInput(sample)
    var hasAssignment = false
    do {
      while let found = try next(&input) {
        let first = found.text.bytes.drop { $0 != equals }.dropFirst().first ?? .space
        guard case .success = found.fields, first != equals, !TableSchema.delimiters.contains(first)
        else { return false }
        hasAssignment = true
      }
      return hasAssignment
    } catch {
      // The sample ends inside a quoted value.
      return isCut
    }
  }

  /// Whether the file has a name such as `app.env`, `.env.local` or `.envrc`.
  static func isEnvFile(_ path: String) -> Bool {
    let name = path.split(separator: "/").last ?? ""
    return name.hasPrefix(".env") || name.split(separator: ".").contains("env")
  }

  /// Returns the name in the text before `=`, or `nil` if it is not valid.
  private static func name(_ text: [UInt8]) -> String? {
    var words = text.split(whereSeparator: \.isWhitespace)
    if words.count == 2, words[0].elementsEqual("export".utf8) { words.removeFirst() }
    guard words.count == 1, let name = String(validating: words[0], as: UTF8.self),
      name.allSatisfy({ $0.isLetter || $0.isNumber || "_.-/:".contains($0) })
    else { return nil }
    return name
  }

  /// Returns the next assignment, or `nil` at the end of the input.
  static func next(_ input: inout ImportInput) throws -> Assignment? {
    while let byte = try input.peek(), byte.isWhitespace || byte == hash {
      if try input.skip(.carriageReturn) {
        if try input.peek() != .lineFeed { input.line += 1 }
      } else if byte == hash {
        try input.consume(while: { !$0.isLineBreak })
      } else {
        _ = try input.skip(byte)
      }
    }
    guard try input.peek() != nil else { return nil }
    var found = Assignment(line: input.line)
    let name = Self.name(try read(&found, &input) { $0 != equals && !$0.isLineBreak })
    guard try skip(equals, &found, &input), let name else {
      _ = try read(&found, &input) { !$0.isLineBreak }
      found.fields = .failure(
        String(validating: found.text.bytes, as: UTF8.self) == nil
          ? .encoding(of: "the line")
          : TextError("expected NAME=VALUE, with letters, digits and _ . - / : in the name"))
      return found
    }
    let value = try value(&found, &input)
    found.fields = Result { () throws(TextError) in
      guard let text = String(validating: try value.get(), as: UTF8.self) else {
        throw .encoding(of: "the value")
      }
      return [.init("key", .text(name)), .init("value", .text(text))]
    }
    return found
  }

  private static func value(_ found: inout Assignment, _ input: inout ImportInput) throws
    -> Result<[UInt8], TextError>
  {
    let padding = try read(&found, &input) { $0 == .space || $0 == .tab }
    let quote = try input.peek().flatMap { "\"'`".utf8.contains($0) ? $0 : nil }
    let inside = try quote.map { try quoted(by: $0, &found, &input) }
    // A comment starts at a `#` that follows whitespace or the closing quote.
    var previous = quote == nil ? padding.last : .space
    var rest = try read(&found, &input) { byte in
      if byte.isLineBreak || byte == hash && previous?.isWhitespace == true { return false }
      previous = byte
      return true
    }
    try input.consume(while: { !$0.isLineBreak })
    while rest.last?.isWhitespace == true { rest.removeLast() }
    if inside == nil, try skipPEMBlock(startingWith: rest, &found, &input) {
      return .failure(TextError("the value starts a PEM block; put the whole block in quotes"))
    }
    guard inside == nil || rest.isEmpty else {
      return .failure(
        TextError("text follows the closing quote; put the whole value in one pair of quotes"))
    }
    // The value of a double-quoted text no longer shows which dollar signs were escaped.
    let written: [UInt8] = quote == .quote ? found.text.bytes : inside ?? rest
    var isEscaped: Bool = false
    for (byte, next) in zip(written, written.dropFirst()) where quote != apostrophe {
      if byte == dollar, !isEscaped, expansionStarts.contains(next) { found.hasVariable = true }
      isEscaped = quote == .quote && !isEscaped && byte == backslash
    }
    return .success(inside ?? rest)
  }

  /// Reads the other lines of an unquoted PEM block, if `first` starts one. Otherwise the value
  /// would be truncated, and a line with base64 padding would become a key.
  private static func skipPEMBlock(
    startingWith first: [UInt8], _ found: inout Assignment, _ input: inout ImportInput
  ) throws -> Bool {
    func isLast(_ line: [UInt8]) -> Bool {
      line.indices.contains { line[$0...].starts(with: "-----END ".utf8) }
    }
    guard first.starts(with: "-----BEGIN ".utf8), !isLast(first) else { return false }
    while try input.peek() != nil {
      let hasReturn = try skip(.carriageReturn, &found, &input)
      if try !skip(.lineFeed, &found, &input), hasReturn { input.line += 1 }
      if isLast(try read(&found, &input, while: { !$0.isLineBreak })) { break }
    }
    return true
  }

  /// Reads a value with its quotes. Each line ending inside becomes LF.
  private static func quoted(by quote: UInt8, _ found: inout Assignment, _ input: inout ImportInput)
    throws
    -> [UInt8]
  {
    var value = RecordText()
    _ = try skip(quote, &found, &input)
    while true {
      let part = try read(&found, &input) {
        $0 != quote && $0 != .carriageReturn && ($0 != backslash || quote != .quote)
      }
      value.append(part[...])
      if try skip(quote, &found, &input) { return value.bytes }
      if try skip(.carriageReturn, &found, &input) {
        if try !skip(.lineFeed, &found, &input) { input.line += 1 }
        value.append([.lineFeed])
      } else if try skip(backslash, &found, &input), let next = try input.peek() {
        value.append([escapes[next] ?? backslash])
        if escapes[next] != nil { _ = try skip(next, &found, &input) }
      } else {
        throw TextError("the input ends inside the quoted value that starts on line \(found.line)")
      }
    }
  }

  private static func read(
    _ found: inout Assignment, _ input: inout ImportInput, while predicate: (UInt8) -> Bool
  ) throws -> [UInt8] {
    var part = RecordText()
    try input.consume(while: predicate) {
      part.append($0)
      found.text.append($0)
    }
    return part.bytes
  }

  private static func skip(_ byte: UInt8, _ found: inout Assignment, _ input: inout ImportInput)
    throws
    -> Bool
  {
    guard try input.skip(byte) else { return false }
    found.text.append(byte)
    return true
  }
}
