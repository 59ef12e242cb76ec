/// Formats the commands that messages suggest, so that they work as printed.
package enum Shell {
  /// Returns `bytes` as one printable word that a shell reads as a single argument.
  ///
  /// The quotes are double quotes, because messages put whole commands in single quotes. They are
  /// interrupted for `!`, which an interactive shell expands, and for unprintable bytes.
  package static func word(_ bytes: some Collection<UInt8>) -> String {
    let isPlain = bytes.allSatisfy { byte in
      let character = Character(Unicode.Scalar(byte))
      return character.isASCII
        && (character.isLetter || character.isNumber || "-_./:,=@%+".contains(character))
    }
    if isPlain, !bytes.isEmpty { return String(decoding: bytes, as: UTF8.self) }
    func coded(_ byte: UInt8) -> String { "\"$'\(Escaping.escape(byte))'\"" }
    var text = "\""
    Escaping.forEachScalar(in: bytes) { scalar in
      let own = String(scalar)
      switch scalar {
      case "\"", "\\", "$", "`": text += "\\" + own
      case "!": text += #""\!""#
      default: text += own.escaped == own ? own : own.utf8.map(coded).joined()
      }
    } invalid: {
      text += coded($0)
    }
    return text + "\""
  }

  /// Returns a command line. If an argument starts with a dash, the arguments follow a `--`.
  ///
  /// - Parameters:
  ///   - name: The program and its subcommand, such as `kvctl saga get`.
  ///   - flags: Flags that are already quoted.
  package static func command(_ name: String, _ arguments: [String], flags: [String] = [])
    -> String
  {
    let words = arguments.map(\.shellWord)
    let hasDash = arguments.contains(where: startsWithDash)
    return ([name] + (hasDash ? flags + ["--"] + words : words + flags)).joined(separator: " ")
  }

  /// Returns `--name VALUE`, or `--name=VALUE` if the value could be mistaken for a flag.
  package static func flag(_ name: String, _ value: String) -> String {
    "--\(name)\(startsWithDash(value) ? "=" : " ")\(value.shellWord)"
  }

  private static func startsWithDash(_ text: String) -> Bool {
    text.utf8.first == UInt8(ascii: "-")
  }
}

extension StringProtocol {
  /// The text as one argument of a shell command. See `Shell.word`.
  package var shellWord: String { Shell.word(utf8) }
}
