internal import KVBase
internal import KVText

/// Splits a `.env` file into `NAME=VALUE` assignments. Variables are not expanded.
struct EnvSplitter {
  struct Assignment {
    var line: Int
    /// The assignment as it is written, without a comment.
    var text = RecordText()
    var fields: Result<[JSON.Member], TextError> = .success([])
  }

  /// The number of values in which a shell would have expanded a variable.
  private(set) var unexpandedCount = 0

  private static let (apostrophe, backslash) = (UInt8(ascii: "'"), UInt8(ascii: "\\"))
  private static let (equals, hash, dollar) = (
    UInt8(ascii: "="), UInt8(ascii: "#"), UInt8(ascii: "$")
  )
  /// The escape sequences inside double quotes. Any other backslash is part of the value.
  private static let escapes: [UInt8: UInt8] = [
    UInt8(ascii: "n"): .lineFeed, UInt8(ascii: "r"): .carriageReturn, UInt8(ascii: "t"): .tab,
    .quote: .quote, backslash: backslash, dollar: dollar,
  ]

  /// Whether `start` begins with an assignment, or `path` names a `.env` file. A JSON record or a
  /// leading table header takes precedence, because earlier releases imported such files.
  static func isRecognized(_ start: [UInt8], path: String) -> Bool {
    let lines = start.split(whereSeparator: \.isLineBreak).map { $0.drop(while: \.isWhitespace) }
      .filter { !$0.isEmpty }
    let hasRecord = lines.contains { line in
      let names = line.split(separator: .quote).map { String(decoding: $0, as: UTF8.self) }
      return line.first == UInt8(ascii: "{") && names.contains { $0.lowercased() == "key" }
    }
    guard !hasRecord, let first = lines.first(where: { $0.first != hash }) else {
      return !hasRecord && isEnvFile(path)
    }
    guard !TableSchema.isRecognized(Array(first)), !TableSchema.isRecognized(Array(lines[0])) else {
      return false
    }
    if first.contains(equals), name(Array(first.prefix { $0 != equals })) != nil { return true }
    return isEnvFile(path) && !TableSchema.isRecognized(start)
  }

  /// Whether the file has a name such as `app.env` or `.env.local`.
  static func isEnvFile(_ path: String) -> Bool {
    let parts = path.split(separator: "/").last?.split(separator: ".")
    return parts?.contains("env") == true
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
  mutating func next(_ input: inout ImportInput) throws -> Assignment? {
    while let byte = try input.peek(), byte.isWhitespace || byte == Self.hash {
      if try input.skip(.carriageReturn) {
        if try input.peek() != .lineFeed { input.line += 1 }
      } else if byte == Self.hash {
        try input.consume(while: { !$0.isLineBreak })
      } else {
        _ = try input.skip(byte)
      }
    }
    guard try input.peek() != nil else { return nil }
    var found = Assignment(line: input.line)
    let name = Self.name(try read(&found, &input) { $0 != Self.equals && !$0.isLineBreak })
    guard try skip(Self.equals, &found, &input), let name else {
      _ = try read(&found, &input) { !$0.isLineBreak }
      found.fields = .failure(
        TextError("expected NAME=VALUE, with letters, digits and _ . - / : in the name"))
      return found
    }
    let value = try value(&found, &input)
    found.fields = Result { () throws(TextError) in
      guard let value else {
        throw TextError("text follows the closing quote; put the whole value in one pair of quotes")
      }
      guard let text = String(validating: value, as: UTF8.self) else {
        throw TextError("the value is not valid UTF-8; save the file as UTF-8")
      }
      return [.init("key", .text(name)), .init("value", .text(text))]
    }
    return found
  }

  /// Returns `nil` if more than a comment follows a quoted value.
  private mutating func value(_ found: inout Assignment, _ input: inout ImportInput) throws
    -> [UInt8]?
  {
    let padding = try read(&found, &input) { $0 == .space || $0 == .tab }
    let quote = try input.peek().flatMap { $0 == .quote || $0 == Self.apostrophe ? $0 : nil }
    let inside = try quote.map { try quoted(by: $0, &found, &input) }
    // A comment starts at a `#` that follows whitespace or the closing quote.
    var previous = quote == nil ? padding.last : .space
    var rest = try read(&found, &input) { byte in
      if byte.isLineBreak || byte == Self.hash && previous?.isWhitespace == true { return false }
      previous = byte
      return true
    }
    try input.consume(while: { !$0.isLineBreak })
    while rest.last?.isWhitespace == true { rest.removeLast() }
    let value = inside ?? rest
    let hasVariable = zip(value, value.dropFirst()).contains {
      $0 == Self.dollar && ($1 == UInt8(ascii: "{") || (65...90).contains($1))
    }
    if hasVariable, quote != Self.apostrophe { unexpandedCount += 1 }
    return inside == nil || rest.isEmpty ? value : nil
  }

  /// Reads a value with its quotes. Each line ending inside becomes LF.
  private func quoted(by quote: UInt8, _ found: inout Assignment, _ input: inout ImportInput) throws
    -> [UInt8]
  {
    var value = RecordText()
    _ = try skip(quote, &found, &input)
    while true {
      let part = try read(&found, &input) {
        $0 != quote && $0 != .carriageReturn && ($0 != Self.backslash || quote != .quote)
      }
      value.append(part[...])
      if try skip(quote, &found, &input) { return value.bytes }
      if try skip(.carriageReturn, &found, &input) {
        if try !skip(.lineFeed, &found, &input) { input.line += 1 }
        value.append([.lineFeed])
      } else if try skip(Self.backslash, &found, &input), let next = try input.peek() {
        value.append([Self.escapes[next] ?? Self.backslash])
        if Self.escapes[next] != nil { _ = try skip(next, &found, &input) }
      } else {
        throw TextError("the input ends inside the quoted value that starts on line \(found.line)")
      }
    }
  }

  private func read(
    _ found: inout Assignment, _ input: inout ImportInput, while predicate: (UInt8) -> Bool
  ) throws -> [UInt8] {
    var part = RecordText()
    try input.consume(while: predicate) {
      part.append($0)
      found.text.append($0)
    }
    return part.bytes
  }

  private func skip(_ byte: UInt8, _ found: inout Assignment, _ input: inout ImportInput) throws
    -> Bool
  {
    guard try input.skip(byte) else { return false }
    found.text.append([byte])
    return true
  }
}
