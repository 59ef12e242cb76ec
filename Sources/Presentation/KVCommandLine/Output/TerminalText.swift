internal import KVBase
internal import KVText

/// The filter for all data that a tool writes to a terminal.
enum TerminalText {
  /// Escapes invalid UTF-8 and all control characters except line feeds and tabs. JSON stays valid
  /// and keeps its meaning, because the controls that it may contain are escaped in its own syntax.
  static func printable(_ bytes: [UInt8]) -> [UInt8] {
    var result: [UInt8] = []
    Escaping.forEachScalar(in: bytes) { scalar in
      let shown = Escaping.printable(scalar.utf8, keepsLayout: true)
      guard !scalar.isASCII, shown.utf8.first == UInt8(ascii: "\\") else {
        return result += shown.utf8
      }
      result += ("\\u" + Encodings.hexadecimal(UInt64(scalar.value)).suffix(4)).utf8
    } invalid: {
      result += Escaping.printable([$0]).utf8
    }
    return result
  }
}
