import Foundation
import TestSupport

/// Finds the messages in `Sources` that recommend a command or a flag. Help texts are left out.
struct AdviceMessages {
  /// `path` is relative to `Sources`. In `text`, `*` replaces each interpolated value.
  typealias Message = (path: String, text: String)

  /// The code that precedes a help text, or the parenthesis or bracket around one.
  private static let helpMarkers = [
    "Flag", "Positional", "command", "CommandSpec", "notes =", "Note =",
  ].map { Array($0.utf8) }

  static func all() throws -> [Message] {
    let sources = Repository.url(of: "Sources")
    let search = #"""
      grep -rlE --include='*.swift' --exclude-dir={Completion,Page,kvbench} \
        -e '--[a-z\\]|kv(ctl|node) | -k '
      """#
    let paths = try TestProgram.bash(["-c", search], environment: [:], in: sources.path).run().text
    let command = /(?:^ +|['(]|: )kv(?:ctl|node) [a-z-]+(?:[ ')]|$)/
    let verb = /\b(?:add|check|choose|give|kvctl|needs|omit|pass|present|raise|requires|set)\b/
    let otherVerb = /\b(?:mean|run|specify|start|use|with)\b/
    let flag = /[ (]-(?:-[a-z*]|k )/
    return try paths.split(separator: "\n").sorted().flatMap { path in
      var scanner = Self(bytes: Array(try Data(contentsOf: sources.appending(path: path))))
      return scanner.literals().filter { text in
        guard text.contains("-") || text.contains("kv") else { return false }
        if text.contains(command) || text.contains("; --") { return true }
        guard let last = text.matches(of: flag).last else { return false }
        let before = text[..<last.range.lowerBound].lowercased()
        return !before.contains("together") && (before.contains(verb) || before.contains(otherVerb))
      }.map { (String(path), AdviceScript.singleSpaced($0)) }
    }
  }

  private let bytes: [UInt8]
  private var position = 0

  /// Returns the string literals outside of help texts. Concatenated literals are joined.
  private mutating func literals() -> [String] {
    var found: [(text: String, isHelp: Bool)] = []
    // For each open parenthesis or bracket, whether it starts a help text.
    var brackets: [Bool] = []
    // The code since the last literal, without indentation and line breaks.
    var code: [UInt8] = []
    var isHelp: Bool {
      let end = code.suffix(16).dropLast(code.last == UInt8(ascii: " ") ? 1 : 0)
      return Self.helpMarkers.contains { end.suffix($0.count).elementsEqual($0) }
    }
    while position < bytes.count {
      let byte = bytes[position]
      position += 1
      switch Unicode.Scalar(byte) {
      case "/" where bytes[position] == byte:
        position = bytes[position...].firstIndex(of: UInt8(ascii: "\n")) ?? bytes.count
      case "\"":
        if code.filter({ $0 != UInt8(ascii: " ") }) == [UInt8(ascii: "+")], !found.isEmpty {
          found[found.count - 1].text += literal()
        } else {
          found.append((literal(), isHelp || brackets.contains(true)))
        }
        code = []
      case " ", "\n": if code.last != UInt8(ascii: " ") { code.append(UInt8(ascii: " ")) }
      case "(", "[":
        brackets.append(isHelp)
        code.append(byte)
      case ")", "]":
        _ = brackets.popLast()
        code.append(byte)
      default: code.append(byte)
      }
    }
    return found.filter { !$0.isHelp }.map(\.text)
  }

  /// Reads the rest of a literal, including its closing quote.
  private mutating func literal() -> String {
    var text: [UInt8] = []
    // The number of open parentheses in an interpolation.
    var depth = 0
    while position < bytes.count {
      let byte = bytes[position]
      position += 1
      switch (Unicode.Scalar(byte), depth) {
      case ("\"", 0): return String(decoding: text, as: UTF8.self)
      case ("\"", _): _ = literal()
      case ("\\", 0):
        if bytes[position] == UInt8(ascii: "(") { depth = 1 }
        text.append(depth == 1 ? UInt8(ascii: "*") : bytes[position])
        position += 1
      case (_, 0): text.append(byte)
      case ("(", _): depth += 1
      case (")", _): depth -= 1
      default: break
      }
    }
    return String(decoding: text, as: UTF8.self)
  }
}
