internal import Glibc

/// Finds the records in JSON input of any size, which arrives in chunks. It follows only strings
/// and brackets, and leaves the syntax inside a record to `JSONCursor`, so that a malformed record
/// usually fails alone. It keeps one chunk and at most one incomplete record.
package struct JSONSplitter {
  package enum Layout: Hashable, Sendable {
    /// One record per line.
    case lines
    /// Records and arrays of records, with line breaks anywhere.
    case values
    /// Like `values`, but nothing may follow an array.
    case document
    /// The members of objects. The array that the names in `path` lead to yields its elements.
    case members(path: [String])
  }

  /// One record, or the value of one member.
  package struct Piece {
    /// The text is `buffer[range]`, which is empty if the piece is oversized.
    package fileprivate(set) var buffer: [UInt8] = []
    package fileprivate(set) var range: Range<Int> = 0..<0
    package fileprivate(set) var isOversized = false
    /// The name of a member as it is written, with its quotes.
    package fileprivate(set) var name: [UInt8]?
    package let line: Int
    package let column: Int

    package var bytes: [UInt8] { Array(buffer[range]) }

    /// Returns the position in the input of an offset in `buffer`.
    package func position(of offset: Int) -> (line: Int, column: Int) {
      let before = buffer[range.lowerBound..<offset]
      guard let last = before.lastIndex(of: .lineFeed) else { return (line, column + before.count) }
      return (line + before.count { $0 == .lineFeed }, offset - last)
    }
  }

  /// The start of the next record cannot be found.
  package struct Problem: Error, Sendable, CustomStringConvertible {
    package let line: Int
    package let column: Int
    package let description: String
  }

  private enum Expected { case item, comma, colon, value, end }

  package let layout: Layout
  private let hasLines: Bool
  private let maximumBytes: Int
  private var chunk: [UInt8] = []
  private var at = 0
  /// Whether the last chunk has been added.
  package private(set) var isAtEnd = false
  package private(set) var line = 1
  /// The offset in `chunk` at which the line starts. It is negative for an earlier chunk.
  private var lineStart = 0
  /// Whether an array of records has started.
  package private(set) var hasArray = false
  private var containers: [(isArray: Bool, line: Int)] = []
  private var expected: Expected = .item
  private var name: [UInt8]?
  private var current: Piece?
  private var extent = ValueExtent()

  package init(_ layout: Layout, maximumBytes: Int) {
    self.layout = layout
    hasLines = layout == .lines
    self.maximumBytes = maximumBytes
  }

  /// The part of the chunk after the last piece.
  package var unread: ArraySlice<UInt8> { chunk[at...] }

  /// Call this only after `next` has returned `nil`. `isLast` marks the end of the input.
  package mutating func add(_ bytes: [UInt8], isLast: Bool) {
    lineStart -= chunk.count
    chunk = bytes
    at = 0
    isAtEnd = isLast
  }

  /// Returns `nil` at the end of the chunk. A piece is returned as oversized as soon as it exceeds
  /// the limit, and its rest is skipped.
  package mutating func next() throws(Problem) -> Piece? {
    while true {
      var piece: Piece
      if let incomplete = current.take() {
        piece = incomplete
      } else {
        guard try skipToPiece() else { return nil }
        piece = Piece(name: name.take(), line: line, column: at - lineStart + 1)
        extent = ValueExtent()
      }
      guard try read(&piece) else {
        if current == nil { continue }
        return nil
      }
      guard expected == .colon else { return piece }
      guard !piece.isOversized else { throw problem("a field name is too long") }
      name = piece.bytes
    }
  }

  /// Returns `false` if the chunk ends first.
  private mutating func skipToPiece() throws(Problem) -> Bool {
    while at < chunk.count {
      let byte = chunk[at]
      if !byte.isWhitespace, try !consumeStructure(byte) { return true }
      at += 1
      if byte == .lineFeed {
        line += 1
        lineStart = at
      }
    }
    if isAtEnd, let open = containers.last {
      throw problem("the input is truncated: the bracket opened on line \(open.line) is not closed")
    }
    return false
  }

  /// Returns `false` if `byte` starts a piece.
  private mutating func consumeStructure(_ byte: UInt8) throws(Problem) -> Bool {
    guard let container = containers.last else { return try consumeAtTop(byte) }
    switch expected {
    case .item where byte == UInt8(ascii: container.isArray ? "]" : "}"),
      .comma where byte == UInt8(ascii: container.isArray ? "]" : "}"):
      containers.removeLast()
      expected = layout == .document ? .end : .comma
    case .comma, .end:
      guard byte == UInt8(ascii: ",") else { throw unexpected("a comma") }
      expected = .item
    case .colon:
      guard byte == UInt8(ascii: ":") else { throw unexpected("a colon") }
      expected = .value
    case .item where !container.isArray:
      guard byte == .quote else { throw unexpected("a field name") }
      expected = .colon
      return false
    case .value where continuesPath(with: byte): enter(byte)
    case .item, .value:
      guard !",]}".utf8.contains(byte) else { throw unexpected("a value") }
      expected = .comma
      return false
    }
    return true
  }

  private mutating func consumeAtTop(_ byte: UInt8) throws(Problem) -> Bool {
    if hasLines { return false }
    guard expected != .end else { throw problem("unexpected data after the end of the array") }
    switch (Unicode.Scalar(byte), layout) {
    case ("{", .members): enter(byte)
    case (_, .members(path: [])): throw unexpected("a JSON object")
    case ("[", _): enter(byte)
    case (",", _): break
    case ("]", _), ("}", _): throw unexpected("a value")
    default: return false
    }
    return true
  }

  private func continuesPath(with byte: UInt8) -> Bool {
    guard case .members(let path) = layout, containers.count <= path.count, let name else {
      return false
    }
    return byte == UInt8(ascii: containers.count == path.count ? "[" : "{")
      && (try? JSON(parsing: name)) == .text(path[containers.count - 1])
  }

  private mutating func enter(_ bracket: UInt8) {
    let isArray = bracket == UInt8(ascii: "[")
    containers.append((isArray, line))
    hasArray = hasArray || isArray
    expected = .item
    name = nil
  }

  /// Reads up to the end of the piece or of the chunk, and returns whether the piece is ready.
  private mutating func read(_ piece: inout Piece) throws(Problem) -> Bool {
    let start = at
    advance()
    let isOpen = extent.depth > 0 || extent.isInString
    let isComplete = !isOpen && (at < chunk.count || isAtEnd || extent.isClosed)
    if !piece.isOversized, piece.buffer.count + at - start > maximumBytes {
      piece.isOversized = true
      piece.buffer = []
      current = piece
      return true
    }
    if isOpen, at < chunk.count { throw problem("invalid JSON: unterminated string") }
    if isOpen, isAtEnd {
      throw problem("the input is truncated: the value on line \(piece.line) is not closed")
    }
    if isComplete, piece.isOversized { return false }
    if isComplete, piece.buffer.isEmpty {
      piece.buffer = chunk
      piece.range = start..<at
      return true
    }
    if !piece.isOversized { piece.buffer += chunk[start..<at] }
    guard isComplete else {
      current = piece
      return false
    }
    piece.range = piece.buffer.indices
    return true
  }

  private mutating func advance() {
    guard !hasLines else {
      let start = at
      at = unsafe chunk.withUnsafeBytes { bytes in
        guard let base = bytes.baseAddress,
          let end = unsafe memchr(base + start, Int32(UInt8.lineFeed), bytes.count - start)
        else { return bytes.count }
        return unsafe UnsafeRawPointer(end) - base
      }
      return
    }
    let bytes: [UInt8] = chunk
    var extent = extent
    var end = at
    while end < bytes.count, extent.includes(bytes[end]) {
      if bytes[end] == .lineFeed {
        line += 1
        lineStart = end + 1
      }
      end += 1
    }
    self.extent = extent
    at = end
  }

  private func unexpected(_ what: String) -> Problem {
    problem("invalid JSON: expected \(what), found \(JSONCursor.name(chunk[at]))")
  }

  private func problem(_ text: String) -> Problem {
    Problem(line: line, column: at - lineStart + 1, description: text)
  }
}

/// Finds the end of one JSON value.
private struct ValueExtent {
  private(set) var depth = 0
  private(set) var isInString = false
  private(set) var isClosed = false
  private var isEscaped = false

  /// Returns whether `byte`, the next byte of the input, belongs to the value.
  mutating func includes(_ byte: UInt8) -> Bool {
    if isClosed { return false }
    if isInString {
      if byte == .quote, !isEscaped {
        isInString = false
        isClosed = depth == 0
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
      isClosed = depth == 0
    default: return depth > 0 || byte != UInt8(ascii: ",") && !byte.isWhitespace
    }
    return true
  }
}
