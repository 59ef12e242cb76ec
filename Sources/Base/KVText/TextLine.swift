/// One line of a hand-written file, such as a config file or a fault schedule.
///
/// A `#` at the start of the line or after whitespace starts a comment, unless it is inside quotes.
/// Single or double quotes count only at the start of a word or directly after `=`, so that an
/// apostrophe needs no escape. There are no escape sequences.
package struct TextLine: Hashable, Sendable {
  /// Counts from 1.
  package let number: Int
  /// The line without its comment and the surrounding whitespace. It is never empty.
  package let text: String

  /// Returns the lines that are neither blank nor comments. `text` is a result of
  /// `TextDecoder.text(of:)`.
  package static func all(in text: String) -> [TextLine] {
    text.split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" }.enumerated()
      .map { TextLine(number: $0 + 1, text: String(withoutComment($1).trimmed)) }
      .filter { !$0.text.isEmpty }
  }

  private static func withoutComment(_ line: Substring) -> Substring {
    var previous: Character = " "
    var at = line.startIndex
    // Searching for a missing quote only once keeps the time linear.
    var missing: [Character] = []
    while at < line.endIndex {
      if line[at] == "#", previous.isWhitespace { return line[..<at] }
      if previous.isWhitespace || previous == "=", let closing = quotes[line[at]],
        !missing.contains(closing)
      {
        let end = line[at...].dropFirst().firstIndex(of: closing)
        if let end { at = end } else { missing.append(closing) }
      }
      previous = line[at]
      at = line.index(after: at)
    }
    return line
  }

  /// The quotes that open a quoted text, each with the quote that closes it. Word processors
  /// replace straight quotes with typographic ones.
  private static let quotes: [Character: Character] = ["\"": "\"", "'": "'", "“": "”", "‘": "’"]

  /// The first word of `text`, for an error message. The rest may contain a password, and a
  /// word that is longer than any setting may be a token.
  package static func excerpt(of text: String) -> String {
    var word = String(text.prefix { !$0.isWhitespace && $0 != ":" })
    if word.count > 32 { word = String(word.prefix(4)) }
    return word.escaped + (word == text ? "" : "...")
  }

  /// Splits a line of the form `name = value`, and removes the quotes around the value.
  package func assignment() throws(TextError) -> (name: String, value: String) {
    guard let equals = text.firstIndex(of: "=") else {
      throw TextError("invalid line '\(Self.excerpt(of: text))': expected 'flag = value'")
    }
    let name = String(text[..<equals].trimmed)
    let value = text[equals...].dropFirst().trimmed
    guard let closing = value.first.flatMap({ Self.quotes[$0] }) else {
      return (name, String(value))
    }
    guard value.count > 1, value.last == closing else {
      throw TextError(
        "the value of '\(Self.excerpt(of: name))' starts with a quote but does not end with it")
    }
    return (name, String(value.dropFirst().dropLast()))
  }
}

extension Substring {
  /// The text without leading and trailing whitespace.
  package var trimmed: Substring {
    var text = drop(while: \.isWhitespace)
    while text.last?.isWhitespace == true { text.removeLast() }
    return text
  }
}
