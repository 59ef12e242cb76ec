internal import KVBase

/// Parses EDN forms from a byte buffer. Malformed input throws a `ByteProblem` and never traps. If
/// the buffer ends within a form and more input may follow, the problem has `isIncomplete` set.
struct EDNCursor {
  let bytes: [UInt8]
  var at: Int
  let maximumDepth: Int
  /// True if `bytes` is the last chunk of the input.
  let isLast: Bool

  init(_ bytes: [UInt8], from start: Int, maximumDepth: Int, isLast: Bool) {
    precondition(start <= bytes.count, "start offset \(start) exceeds buffer size \(bytes.count)")
    self.bytes = bytes
    self.at = start
    self.maximumDepth = maximumDepth
    self.isLast = isLast
  }

  private static func isSpace(_ byte: UInt8) -> Bool { byte <= 0x20 || byte == UInt8(ascii: ",") }

  /// Returns whether `byte` terminates a symbol, a keyword or a number.
  private static func isDelimiter(_ byte: UInt8) -> Bool {
    if isSpace(byte) { return true }
    switch byte {
    case UInt8(ascii: "("), UInt8(ascii: ")"), UInt8(ascii: "["), UInt8(ascii: "]"),
      UInt8(ascii: "{"), UInt8(ascii: "}"), UInt8(ascii: "\""), UInt8(ascii: ";"):
      return true
    default: return false
    }
  }

  /// Skips whitespace and comments and returns the next byte, or `nil` at the end of the buffer.
  mutating func peek() -> UInt8? {
    while at < bytes.count {
      if bytes[at] == UInt8(ascii: ";") {
        let start = at
        while at < bytes.count, bytes[at] != 0x0A, bytes[at] != 0x0D { at += 1 }
        if at == bytes.count && !isLast {
          // The comment continues in the next chunk of input. Rewind to its `;`, so that the rest
          // is not mistaken for data.
          at = start
          return nil
        }
      } else if Self.isSpace(bytes[at]) {
        at += 1
      } else {
        return bytes[at]
      }
    }
    return nil
  }

  private func unexpectedEnd(_ what: String) -> ByteProblem {
    ByteProblem(at: at, text: "unexpected end of history in \(what)", isIncomplete: !isLast)
  }

  /// Parses the next form, skipping any discarded forms (`#_`) before it.
  mutating func form(depth: Int = 0) throws(ByteProblem) -> EDNForm {
    guard depth <= maximumDepth else {
      throw ByteProblem(
        at: at, text: "brackets are nested more than \(maximumDepth) levels deep")
    }
    while true {
      guard let byte = peek() else { throw unexpectedEnd("an EDN form") }
      switch byte {
      case UInt8(ascii: "{"): return .map(try pairs(depth))
      case UInt8(ascii: "["): return .sequence(try elements(UInt8(ascii: "]"), depth))
      case UInt8(ascii: "("): return .sequence(try elements(UInt8(ascii: ")"), depth))
      case UInt8(ascii: "\""): return .string(try string())
      case UInt8(ascii: "\\"): return .string(try character())
      case UInt8(ascii: "#"):
        if let form = try dispatch(depth) { return form }
      case UInt8(ascii: "}"), UInt8(ascii: "]"), UInt8(ascii: ")"):
        throw ByteProblem(
          at: at, text: "expected an EDN form, found \(JSONCursor.name(byte))")
      default: return try atom()
      }
    }
  }

  /// Parses forms up to the closing bracket. `at` must point to the opening bracket.
  private mutating func elements(
    _ closing: UInt8, _ depth: Int
  ) throws(ByteProblem) -> [EDNForm] {
    at += 1
    var elements: [EDNForm] = []
    while true {
      guard let byte = try peekPastDiscarded(depth) else { throw unexpectedEnd("brackets") }
      if byte == closing {
        at += 1
        return elements
      }
      elements.append(try form(depth: depth + 1))
    }
  }

  /// Like `peek()`, but also skips forms discarded with `#_`. `form` cannot do this before a
  /// closing bracket, because it requires another form to follow the discarded one.
  mutating func peekPastDiscarded(_ depth: Int = 0) throws(ByteProblem) -> UInt8? {
    while let byte = peek() {
      guard byte == UInt8(ascii: "#") else { return byte }
      guard at + 1 < bytes.count else { throw unexpectedEnd("a tag") }
      guard bytes[at + 1] == UInt8(ascii: "_") else { return byte }
      at += 2
      _ = try form(depth: depth + 1)
    }
    return nil
  }

  private mutating func pairs(_ depth: Int) throws(ByteProblem) -> [EDNPair] {
    let start = at
    let forms = try elements(UInt8(ascii: "}"), depth)
    guard forms.count.isMultiple(of: 2) else {
      throw ByteProblem(at: start, text: "a map has a key without a value")
    }
    return stride(from: 0, to: forms.count, by: 2).map {
      EDNPair(key: forms[$0], value: forms[$0 + 1])
    }
  }

  /// Parses a form that starts with `#`. Returns `nil` for a form discarded with `#_`.
  private mutating func dispatch(_ depth: Int) throws(ByteProblem) -> EDNForm? {
    guard at + 1 < bytes.count else { throw unexpectedEnd("a tag") }
    switch bytes[at + 1] {
    case UInt8(ascii: "{"):
      at += 1
      return .set(try elements(UInt8(ascii: "}"), depth))
    case UInt8(ascii: "_"):
      at += 2
      _ = try form(depth: depth + 1)
      return nil
    case UInt8(ascii: "#"):
      at += 2
      return .otherNumber("##" + (try token()))
    default:
      at += 1
      let start = at
      let tag = try token()
      guard !tag.isEmpty else { throw ByteProblem(at: start, text: "a tag has no name") }
      return .tagged(tag, try form(depth: depth + 1))
    }
  }

  /// Consumes and returns the text up to the next delimiter.
  private mutating func token() throws(ByteProblem) -> String {
    let start = at
    while at < bytes.count, !Self.isDelimiter(bytes[at]) { at += 1 }
    guard at < bytes.count || isLast else { throw unexpectedEnd("a token") }
    guard let text = String(validating: bytes[start..<at], as: UTF8.self) else {
      throw ByteProblem(at: start, text: "a token is not valid UTF-8")
    }
    return text
  }

  private mutating func atom() throws(ByteProblem) -> EDNForm {
    let start = at
    let first = bytes[at]
    let isSigned = first == UInt8(ascii: "-") || first == UInt8(ascii: "+")
    let word = try token()
    if (0x30...0x39).contains(first) || (isSigned && word.dropFirst().first?.isNumber == true) {
      if let number = Int64(word.last == "N" ? word.dropLast() : word[...]) {
        return .integer(number)
      }
      return .otherNumber(word)
    }
    if first == UInt8(ascii: ":") {
      guard word.utf8.count > 1 else {
        throw ByteProblem(at: start, text: "expected a keyword name after the colon")
      }
      return .keyword(String(word.dropFirst()))
    }
    switch word {
    case "nil": return .none
    case "true": return .boolean(true)
    case "false": return .boolean(false)
    case "":
      // An empty token should be impossible here. Throw so that the parser cannot loop forever.
      throw ByteProblem(at: start, text: "an EDN form cannot start with \(JSONCursor.name(first))")
    default: return .symbol(word)
    }
  }

  private mutating func character() throws(ByteProblem) -> String {
    at += 1
    guard at < bytes.count else { throw unexpectedEnd("a character") }
    let start = at
    at += 1
    while at < bytes.count, !Self.isDelimiter(bytes[at]) { at += 1 }
    guard at < bytes.count || isLast else { throw unexpectedEnd("a character") }
    guard let text = String(validating: bytes[start..<at], as: UTF8.self) else {
      throw ByteProblem(at: start, text: "a character is not valid UTF-8")
    }
    return text
  }

  private mutating func string() throws(ByteProblem) -> String {
    at += 1
    let start = at
    var escaped: [UInt8]?
    while at < bytes.count {
      let byte = bytes[at]
      switch byte {
      case UInt8(ascii: "\""):
        let content = escaped.map { $0[...] } ?? bytes[start..<at]
        at += 1
        guard let text = String(validating: content, as: UTF8.self) else {
          throw ByteProblem(at: start, text: "a string is not valid UTF-8")
        }
        return text
      case UInt8(ascii: "\\"):
        var text = escaped ?? Array(bytes[start..<at])
        text.append(contentsOf: try escape())
        escaped = text
      default:
        escaped?.append(byte)
        at += 1
      }
    }
    throw unexpectedEnd("a string")
  }

  private mutating func escape() throws(ByteProblem) -> [UInt8] {
    guard at + 1 < bytes.count else { throw unexpectedEnd("a string") }
    let start = at
    at += 2
    switch bytes[start + 1] {
    case UInt8(ascii: "n"): return [0x0A]
    case UInt8(ascii: "t"): return [0x09]
    case UInt8(ascii: "r"): return [0x0D]
    case UInt8(ascii: "b"): return [0x08]
    case UInt8(ascii: "f"): return [0x0C]
    case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"), UInt8(ascii: "'"):
      return [bytes[start + 1]]
    case UInt8(ascii: "u"):
      var code = try codeUnit()
      if (0xD800..<0xDC00).contains(code) {
        guard at + 1 < bytes.count else { throw unexpectedEnd("a string") }
        if bytes[at...].starts(with: "\\u".utf8) {
          at += 2
          let low = try codeUnit()
          if (0xDC00..<0xE000).contains(low) {
            code = 0x10000 + (code - 0xD800) << 10 + low - 0xDC00
          }
        }
      }
      guard let scalar = UnicodeScalar(code) else {
        throw ByteProblem(at: start, text: "unpaired surrogate in a Unicode escape")
      }
      return Array(scalar.utf8)
    default: throw ByteProblem(at: start, text: "invalid escape sequence in an EDN string")
    }
  }

  private mutating func codeUnit() throws(ByteProblem) -> UInt32 {
    var code: UInt32 = 0
    for _ in 0..<4 {
      guard at < bytes.count else { throw unexpectedEnd("a string") }
      guard let digit = Encodings.hexDigit(bytes[at]) else {
        throw ByteProblem(at: at, text: "a Unicode escape needs four hexadecimal digits")
      }
      code = code << 4 | UInt32(digit)
      at += 1
    }
    return code
  }
}
