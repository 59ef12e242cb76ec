import Foundation

/// The events of a scenario, one per line, in a readable form that a test can compare.
///
/// Recorded transcripts are text files in the `Transcripts` directory of a test target.
/// `RECORD_TRANSCRIPTS=1 swift test --filter Transcript` rewrites them. Read the difference before
/// you commit it.
package struct Transcript {
  private var lines: [String] = []

  package init() {}

  package mutating func note(milliseconds: UInt64, _ text: String) {
    let time = String(milliseconds)
    lines.append(String(repeating: " ", count: max(0, 5 - time.count)) + time + "  " + text)
  }

  package mutating func title(_ text: String) { lines.append("-- " + text) }

  /// Throws the first difference from `Transcripts/NAME.txt` next to the calling test's file. When
  /// recording, it writes that file first.
  package func check(against name: String, testFile: String = #filePath) throws {
    let url = URL(filePath: testFile).deletingLastPathComponent()
      .appending(path: "Transcripts/\(name).txt")
    let actual = lines + [""]
    if ProcessInfo.processInfo.environment["RECORD_TRANSCRIPTS"] != nil {
      try actual.joined(separator: "\n").write(to: url, atomically: true, encoding: .utf8)
    }
    let recorded = try String(contentsOf: url, encoding: .utf8).components(separatedBy: "\n")
    guard actual != recorded else { return }
    let same = zip(actual, recorded).prefix { $0 == $1 }.count
    throw Mismatch(
      description: """
        \(name).txt differs at line \(same + 1); RECORD_TRANSCRIPTS=1 records it again
        recorded: \(recorded.dropFirst(same).first ?? "")
        actual:   \(actual.dropFirst(same).first ?? "")
        """)
  }

  private struct Mismatch: Error, CustomStringConvertible {
    let description: String
  }
}
