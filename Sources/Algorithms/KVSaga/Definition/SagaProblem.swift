internal import KVBase

/// What is wrong with the definition of a saga, where, and what was probably meant.
package struct SagaProblem: Error, Hashable, Sendable, CustomStringConvertible {
  /// Counted from 1.
  package var line: Int
  /// `steps[1].put.key`; empty: the whole.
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

  /// `: did you mean 'value'?`, or the names that there are.
  static func suggestion(for name: String, among names: [String]) -> String {
    if let near = Suggestion.nearest(to: name, among: names) { return ": did you mean '\(near)'?" }
    return names.isEmpty ? "" : ": choose among \(names.joined(separator: ", "))"
  }
}
