internal import KVBase

/// An error in a saga definition, with its location and possibly a suggested correction.
package struct SagaProblem: Error, Hashable, Sendable, CustomStringConvertible {
  /// The line of the definition that has the error, counted from 1.
  package var line: Int
  /// The JSON path, such as `steps[1].put.key`; empty for the definition as a whole.
  package var path: String
  package var text: String

  package init(line: Int, path: String, text: String) {
    self.line = line
    self.path = path
    self.text = text
  }

  package var description: String {
    path.isEmpty ? "line \(line): \(text)" : "line \(line), \(path): \(text)"
  }

  /// Returns a message suffix: `: did you mean 'value'?` if a name is similar, and otherwise the
  /// list of valid names.
  static func suggestion(for name: String, among names: [String]) -> String {
    if let near = Suggestion.nearest(to: name, among: names) { return ": did you mean '\(near)'?" }
    return names.isEmpty ? "" : ": expected one of \(names.joined(separator: ", "))"
  }
}
