/// Makes users' text safe to show. Unescaped control characters could add lines to a log or a
/// report, move a terminal's cursor, or reverse the direction of the surrounding text.
package enum Escaping {
  /// Returns `bytes` as one line of printable text. Control characters become `\n`, `\r`, `\t`,
  /// `\x1b` or `\u{202e}`, and bytes that are not valid UTF-8 become `\xf6`. A backslash stays as
  /// it is, so escaping twice changes nothing.
  ///
  /// - Parameter keepsLayout: Whether line feeds and tabs stay as they are.
  package static func printable(_ bytes: some Collection<UInt8>, keepsLayout: Bool = false)
    -> String
  {
    var text = ""
    forEachScalar(in: bytes) { scalar in
      switch scalar {
      case "\n": text += keepsLayout ? "\n" : "\\n"
      case "\t": text += keepsLayout ? "\t" : "\\t"
      case "\r": text += "\\r"
      case "\0"..<" ", "\u{7F}": text += escape(UInt8(scalar.value))
      case "\u{80}"..."\u{9F}", "\u{2028}"..."\u{202E}", "\u{2066}"..."\u{2069}":
        text += "\\u{\(String(scalar.value, radix: 16))}"
      default: text.unicodeScalars.append(scalar)
      }
    } invalid: {
      text += escape($0)
    }
    return text
  }

  static func escape(_ byte: UInt8) -> String {
    (byte < 16 ? "\\x0" : "\\x") + String(byte, radix: 16)
  }

  /// Decodes UTF-8, and calls `invalid` for each byte that is not part of a valid sequence.
  package static func forEachScalar(
    in bytes: some Collection<UInt8>, _ valid: (Unicode.Scalar) -> Void, invalid: (UInt8) -> Void
  ) {
    var parser = UTF8.ForwardParser()
    var iterator = bytes.makeIterator()
    var rest = bytes[...]
    while true {
      switch parser.parseScalar(from: &iterator) {
      case .valid(let encoded):
        valid(UTF8.decode(encoded))
        rest = rest.dropFirst(encoded.count)
      case .error(let length):
        for byte in rest.prefix(length) { invalid(byte) }
        rest = rest.dropFirst(length)
      case .emptyInput: return
      }
    }
  }
}

extension StringProtocol {
  /// The text as one printable line. See `Escaping.printable`.
  package var escaped: String {
    utf8.allSatisfy { (0x20..<0x7F).contains($0) } ? String(self) : Escaping.printable(utf8)
  }
}
