internal import KVBase

/// Splits a command that was typed as one line, with the quoting rules of `redis-cli`.
struct InlineCommand {
  private let line: Bytes
  private var index = 0

  static func split(_ line: Bytes, maximumCount: Int) throws(RESPError) -> [Bytes] {
    var command = InlineCommand(line: line)
    var words: [Bytes] = []
    while let word = try command.nextWord() {
      guard words.count < maximumCount else {
        throw RESPError(reason: "too big inline request: more than \(maximumCount) arguments")
      }
      words.append(word)
    }
    return words
  }

  private func peek(_ distance: Int = 0) -> UInt8? {
    index + distance < line.count ? line[index + distance] : nil
  }

  private mutating func nextWord() throws(RESPError) -> Bytes? {
    while let byte = peek(), ASCII.isWhitespace(byte) { index += 1 }
    guard peek() != nil else { return nil }
    var word: [UInt8] = []
    while let byte = peek(), !ASCII.isWhitespace(byte) {
      index += 1
      if byte == ASCII.doubleQuote || byte == ASCII.singleQuote {
        try appendQuoted(until: byte, to: &word)
      } else {
        word.append(byte)
      }
    }
    return Bytes(word)
  }

  private mutating func appendQuoted(
    until quote: UInt8, to word: inout [UInt8]
  ) throws(RESPError) {
    while let byte = peek() {
      index += 1
      if byte == quote { return }
      word.append(byte == ASCII.backslash ? takeEscape(inside: quote) : byte)
    }
    throw RESPError(reason: "unbalanced quotes in request")
  }

  /// Reads the bytes after a backslash. Inside single quotes, only the quote can be escaped.
  private mutating func takeEscape(inside quote: UInt8) -> UInt8 {
    guard let byte = peek(), quote == ASCII.doubleQuote || byte == quote else {
      return ASCII.backslash
    }
    index += 1
    switch Unicode.Scalar(byte) {
    case "n": return ASCII.lineFeed
    case "r": return ASCII.carriageReturn
    case "t": return 9
    case "b": return 8
    case "a": return 7
    case "x":
      guard let high = peek().flatMap(Encodings.hexDigit),
        let low = peek(1).flatMap(Encodings.hexDigit)
      else { return byte }
      index += 2
      return high << 4 | low
    default: return byte
    }
  }
}
