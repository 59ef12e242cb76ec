/// Lines on standard error that are drawn again in place; nothing where that is no terminal.
package struct LiveText: Sendable {
  /// What has scrolled off a terminal of 24 lines can't be erased.
  private static let mostLines = 22

  private var shownLines = 0

  package init() {}

  /// Each line of `text` ends with a newline. Of too many, the first and the last are shown.
  package mutating func show(_ text: String) {
    guard Console.isErrorTerminal else { return }
    var lines = Array(text.split(separator: "\n", omittingEmptySubsequences: false).dropLast())
    let half = Self.mostLines / 2
    if lines.count > Self.mostLines { lines = lines.prefix(half) + ["…"] + lines.suffix(half - 1) }
    let erase = String(repeating: "\u{1B}[A\u{1B}[2K", count: shownLines)
    Console.show(erase + lines.map { $0 + "\n" }.joined())
    shownLines = lines.count
  }
}
