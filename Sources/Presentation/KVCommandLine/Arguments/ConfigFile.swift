internal import KVBase
internal import KVText

/// A config file of `flag = value` lines. `TextLine` defines comments and quotes.
package struct ConfigFile {
  struct Entry {
    var value: String
    var line: Int
    /// Everything after the `=`, without enclosing double quotes. See `PathSetting.resolve`.
    var literal: String
  }

  let path: String
  private(set) var entries: [String: Entry] = [:]

  /// Throws if a line is malformed, repeats a name, or names no setting among `flags`.
  init(_ text: String, path: String, flags: [Flag]) throws(UsageError) {
    self.path = path
    let written = text.split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" }
    for line in TextLine.all(in: text) {
      do throws(TextError) {
        guard !line.text.utf8.contains(0) else { throw TextError("the line contains a NUL byte") }
        let (name, value) = try line.assignment()
        try check(name, among: flags)
        entries[name] = Entry(
          value: value, line: line.number, literal: Self.literal(in: written[line.number - 1]))
      } catch {
        throw UsageError("\(path.escaped), line \(line.number): \(error)")
      }
    }
  }

  private func check(_ name: String, among flags: [Flag]) throws(TextError) {
    if let earlier = entries[name] {
      throw TextError("'\(name)' is already set on line \(earlier.line)")
    }
    let known = flags.filter { $0.isSetting && $0.name != "config" }.map(\.name)
    if known.contains(name) { return }
    if flags.contains(where: { $0.name == name }) {
      throw TextError("'\(name)' can't be set in a config file: pass --\(name) as a flag")
    }
    throw TextError(
      "unknown setting '\(TextLine.excerpt(of: name))'"
        + Suggestion.sentence(for: name, among: known))
  }

  /// Returns the value of `line` as earlier releases read it.
  package static func literal(in line: Substring) -> String {
    let value = line.drop { $0 != "=" }.dropFirst().trimmed
    let isQuoted = value.first == "\"" && value.last == "\""
    return String(isQuoted ? value.dropFirst().dropLast() : value)
  }
}
