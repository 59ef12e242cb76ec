internal import KVBase

/// The text of one record. Text beyond the size limit is discarded while it is read.
struct RecordText {
  /// Leaves room for a value of the maximum size in which every byte is a JSON escape sequence.
  static let maximumBytes = Limits.commandBytes * 4

  private(set) var bytes: [UInt8]
  private(set) var isOversized: Bool

  init(bytes: [UInt8] = [], isOversized: Bool = false) {
    self.bytes = bytes
    self.isOversized = isOversized
  }

  mutating func append(_ other: RecordText) {
    isOversized = isOversized || other.isOversized
    append(other.bytes[...])
  }

  mutating func append(_ byte: UInt8) {
    isOversized = isOversized || bytes.count == Self.maximumBytes
    if isOversized { bytes = [] } else { bytes.append(byte) }
  }

  mutating func append(_ more: ArraySlice<UInt8>) {
    isOversized = isOversized || bytes.count + more.count > Self.maximumBytes
    if isOversized { bytes = [] } else { bytes += more }
  }
}

/// The bytes of an import, read in chunks, with a limited lookahead and the current line number.
package struct ImportInput {
  /// The number of bytes from which formats and delimiters are detected.
  static let lookaheadBytes = 64 << 10

  private let read: () throws -> [UInt8]?
  private var bytes: [UInt8]
  private var at = 0
  /// Counts from 1.
  var line = 1

  /// The input is `bytes`, followed by the results of `read` until it returns `nil`.
  package init(_ bytes: [UInt8] = [], read: @escaping () throws -> [UInt8]? = { nil }) {
    self.bytes = bytes
    self.read = read
  }

  private mutating func fill() throws -> Bool {
    guard let chunk = try read() else { return false }
    if at == bytes.count {
      bytes = chunk
    } else {
      bytes.removeFirst(at)
      bytes += chunk
    }
    at = 0
    return true
  }

  /// Consumes the next bytes without counting their lines. Returns `nil` at the end of the input.
  mutating func nextChunk() throws -> [UInt8]? {
    guard try peek() != nil else { return nil }
    defer { at = bytes.count }
    return at == 0 ? bytes : Array(bytes[at...])
  }

  /// Returns the next byte without consuming it, or `nil` at the end of the input.
  mutating func peek() throws -> UInt8? {
    while at == bytes.count { guard try fill() else { return nil } }
    return bytes[at]
  }

  /// Consumes `byte` if it comes next, and returns whether it did.
  mutating func skip(_ byte: UInt8) throws -> Bool {
    guard try peek() == byte else { return false }
    if byte == .lineFeed { line += 1 }
    at += 1
    return true
  }

  /// Consumes bytes while `predicate` holds, and passes them to `body` in pieces.
  mutating func consume(
    while predicate: (UInt8) -> Bool, _ body: (ArraySlice<UInt8>) -> Void = { _ in }
  ) throws {
    repeat {
      let chunk = bytes
      var end = at
      while end < chunk.count, predicate(chunk[end]) {
        if chunk[end] == .lineFeed { line += 1 }
        end += 1
      }
      body(chunk[at..<end])
      at = end
    } while try at == bytes.count && fill()
  }

  /// Returns up to `limit` bytes without consuming them. Stops reading as soon as `isEnough`
  /// holds, so that a slow pipe does not delay its first records.
  mutating func lookahead(
    limit: Int = lookaheadBytes, until isEnough: (ArraySlice<UInt8>) -> Bool = { _ in false }
  ) throws -> [UInt8] {
    while bytes.count - at < limit, !isEnough(bytes[at...]), try fill() {}
    return Array(bytes[at...].prefix(limit))
  }
}
