internal import Glibc
internal import KVText

/// Unbuffered output of the harness. Unlike `Console`, it ignores a closed pipe, so that the exit
/// code always reports the verdict.
package enum Terminal {
  /// Prints a line of results to standard output.
  package static func show(_ text: String) { _ = Scratch.write(text + "\n", to: STDOUT_FILENO) }

  /// Prints a progress or error message to standard error, with control characters escaped.
  package static func printError(_ text: String) {
    _ = Scratch.write(Escaping.printable(text.utf8, keepsLayout: true) + "\n", to: STDERR_FILENO)
  }

  /// Wraps text at spaces to 80 columns, and indents the continuation lines. Runs of spaces are
  /// preserved, and longer words are not split.
  package static func wrapped(_ text: String, indent: Int = 0) -> String {
    var lines: [String] = []
    for word in text.split(separator: " ", omittingEmptySubsequences: false) {
      if let line = lines.last, line.count + 1 + word.count <= 80 {
        lines[lines.count - 1] = "\(line) \(word)"
      } else {
        lines.append(String(repeating: " ", count: lines.isEmpty ? 0 : indent) + word)
      }
    }
    return lines.joined(separator: "\n")
  }
}
