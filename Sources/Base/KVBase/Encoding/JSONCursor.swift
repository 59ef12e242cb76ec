/// A JSON syntax error, or a value other than the expected one.
@usableFromInline
package struct JSONError: Error, Hashable, Sendable, CustomStringConvertible {
  /// The offset of the offending byte, or `nil` if the error has no single position.
  package let offset: Int?
  package let text: String

  @usableFromInline
  package init(at offset: Int?, text: String) {
    self.offset = offset
    self.text = text
  }

  @usableFromInline
  package var description: String {
    offset.map { "\(text) at column \($0 + 1)" } ?? text
  }
}

/// The project's only JSON lexer (RFC 8259), which reads from a range of bytes. Invalid input
/// throws a `JSONError` and never traps. Nesting is bounded, so that no input can overflow the
/// stack.
///
/// json-c 0.16 cannot replace it. That library is slower, gives no position for a value, and
/// silently clamps integers to 64 bits, drops duplicate names and cuts a name at a NUL.
@usableFromInline
package struct JSONCursor {
  @usableFromInline package let bytes: [UInt8]
  @usableFromInline package var at: Int
  @usableFromInline package let end: Int
  /// Maximum nesting depth of arrays and objects, not counting the outermost. Prevents stack
  /// overflow.
  @usableFromInline let maximumDepth: Int
  @usableFromInline var depth = 0
  /// The line of `at`, counted from 1 at the start of the range.
  @usableFromInline package var line = 1
  /// How many more elements, names and values may be read. It is negative after too many.
  @usableFromInline package var elementsLeft: Int = .max

  package init(_ bytes: [UInt8], from start: Int, to end: Int, maximumDepth: Int) {
    precondition(
      start >= 0 && start <= end && end <= bytes.count,
      "byte range \(start)..<\(end) is invalid for an input of \(bytes.count) bytes")
    self.bytes = bytes
    self.at = start
    self.end = end
    self.maximumDepth = maximumDepth
  }

  // MARK: Tokens

  /// Skips whitespace and returns the next byte without consuming it, or `nil` at the end.
  @inlinable @inline(__always)
  package mutating func peek() -> UInt8? {
    // Compact JSON has no whitespace, and then needs no call.
    at < end && bytes[at] > .space ? bytes[at] : peekAfterWhitespace()
  }

  @usableFromInline
  mutating func peekAfterWhitespace() -> UInt8? {
    while at < end {
      let byte = bytes[at]
      guard byte.isWhitespace else { return byte }
      if byte == .lineFeed { line += 1 }
      at += 1
    }
    return nil
  }

  /// Consumes `byte` if it comes next, and returns whether it did.
  @inlinable
  package mutating func skip(_ byte: UInt8) -> Bool {
    guard peek() == byte else { return false }
    at += 1
    return true
  }

  @inlinable
  package mutating func expect(_ byte: UInt8, _ what: String) throws(JSONError) {
    guard peek() == byte else { throw unexpected(what) }
    at += 1
  }

  /// Consumes the literal `null`, `true` or `false`.
  @inlinable
  package mutating func word(_ word: StaticString) throws(JSONError) {
    let length = word.utf8CodeUnitCount
    guard at + length <= end else { throw unexpected("a JSON value") }
    for offset in 0..<length {
      guard unsafe bytes[at + offset] == word.utf8Start[offset] else {
        throw unexpected("a JSON value")
      }
    }
    at += length
  }

  // MARK: Arrays and objects

  /// Reads an array, calling `element` to read each element.
  @inlinable
  package mutating func array(
    _ element: (inout JSONCursor) throws(JSONError) -> Void
  ) throws(JSONError) {
    try enter(UInt8(ascii: "["), "a JSON array")
    if !skip(UInt8(ascii: "]")) {
      while true {
        try count(1)
        try element(&self)
        if skip(UInt8(ascii: "]")) { break }
        try expect(UInt8(ascii: ","), "a comma or ]")
      }
    }
    depth -= 1
  }

  /// Reads an object, calling `member` for each member. `member` must read the name and the colon,
  /// usually with `name()`, and then the value.
  @inlinable
  package mutating func object(
    _ member: (inout JSONCursor) throws(JSONError) -> Void
  ) throws(JSONError) {
    try enter(UInt8(ascii: "{"), "a JSON object")
    if !skip(UInt8(ascii: "}")) {
      while true {
        try count(2)
        try member(&self)
        if skip(UInt8(ascii: "}")) { break }
        try expect(UInt8(ascii: ","), "a comma or }")
      }
    }
    depth -= 1
  }

  @inlinable
  package mutating func name() throws(JSONError) -> String {
    let name = try string("a field name")
    try colon()
    return name
  }

  @inlinable
  package mutating func colon() throws(JSONError) { try expect(UInt8(ascii: ":"), "a colon") }

  @inlinable
  mutating func enter(_ bracket: UInt8, _ what: String) throws(JSONError) {
    guard peek() == bracket else { throw unexpected(what) }
    guard depth <= maximumDepth else {
      throw JSONError(
        at: at, text: "arrays and objects are nested more than \(maximumDepth) levels deep")
    }
    depth += 1
    at += 1
  }

  @inlinable
  mutating func count(_ elements: Int) throws(JSONError) {
    elementsLeft -= elements
    guard elementsLeft >= 0 else { throw JSONError(at: at, text: "too many elements") }
  }

  /// Skips one value of any type.
  @usableFromInline
  package mutating func skipValue() throws(JSONError) {
    switch peek() {
    case UInt8(ascii: "\""): _ = try string("a string")
    case UInt8(ascii: "n"): try word("null")
    case UInt8(ascii: "t"): try word("true")
    case UInt8(ascii: "f"): try word("false")
    case UInt8(ascii: "["):
      try array { (cursor) throws(JSONError) in try cursor.skipValue() }
    case UInt8(ascii: "{"):
      try object { (cursor) throws(JSONError) in
        _ = try cursor.name()
        try cursor.skipValue()
      }
    case _ where isAtNumber(): _ = try number()
    default: throw unexpected("a JSON value")
    }
  }

  /// Checks that only whitespace remains.
  package mutating func finish(_ what: String) throws(JSONError) {
    guard peek() == nil else { throw unexpected(what) }
  }

  // MARK: Errors

  @usableFromInline
  package func unexpected(_ expected: String) -> JSONError {
    guard at < end else {
      return JSONError(at: at, text: "expected \(expected), found the end of the line")
    }
    return JSONError(at: at, text: "expected \(expected), found \(JSONCursor.name(bytes[at]))")
  }

  /// Formats a byte for an error message.
  package static func name(_ byte: UInt8) -> String {
    guard byte > 0x20 && byte < 0x7F else { return "byte \(byte)" }
    return String(UnicodeScalar(byte))
  }
}
