internal import KVText

/// Several lines of text on standard error that are redrawn in place. Prints nothing if standard
/// error is not a terminal.
package struct LiveText: Sendable {
  /// The maximum height. Lines that have scrolled off a 24-line terminal cannot be erased.
  private static let maximumLines = 22

  private var shownLines = 0

  package init() {}

  /// Replaces the displayed text. Each line of `text` must end with a newline. If the text is too
  /// tall, the middle lines are omitted.
  package mutating func show(_ text: String) {
    guard Console.isErrorTerminal else { return }
    var lines = Array(text.split(separator: "\n", omittingEmptySubsequences: false).dropLast())
    let half = Self.maximumLines / 2
    if lines.count > Self.maximumLines {
      lines = lines.prefix(half) + ["…"] + lines.suffix(half - 1)
    }
    let erase = String(repeating: "\u{1B}[A\u{1B}[2K", count: shownLines)
    Console.errRaw(erase + lines.map { $0.escaped + "\n" }.joined())
    shownLines = lines.count
  }
}
