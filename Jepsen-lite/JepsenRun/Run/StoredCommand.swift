internal import KVCommandLine

/// Splits the command line in a run's metadata file into arguments.
///
/// `RunArguments.command` quotes values with `Shell.word`. Earlier releases wrote them without
/// quotes, so an unquoted value extends to the next flag, including any spaces.
enum StoredCommand {
  /// - Parameter line: The text after `jepsen-lite run`.
  static func arguments(_ line: Substring) -> [String] {
    var rest = line
    var arguments: [String] = []
    while let start = rest.firstIndex(where: { $0 != " " }) {
      let word = rest[start...].prefix { $0 != " " }
      rest = rest[word.endIndex...]
      arguments.append(String(word))
      guard flag(word)?.value != nil, !word.contains("="), !rest.isEmpty else { continue }
      rest = rest.drop { $0 == " " }
      arguments[arguments.count - 1] += "=" + (quotedValue(&rest) ?? plainValue(&rest))
    }
    return arguments
  }

  private static func flag(_ word: Substring) -> Flag? {
    let name = word.prefix { $0 != "=" }
    return RunCommand.spec.flags.first { "--\($0.name)" == name }
  }

  private static func plainValue(_ rest: inout Substring) -> String {
    let words = rest.split(separator: " ")
    let value = words.prefix(1) + words.dropFirst().prefix { flag($0) == nil }
    let end = value.last?.endIndex ?? rest.endIndex
    defer { rest = rest[end...] }
    return String(rest[..<end])
  }

  /// Returns `nil` and consumes nothing unless `rest` starts with a complete quoted word.
  private static func quotedValue(_ rest: inout Substring) -> String? {
    var scalars = rest.unicodeScalars[...]
    guard scalars.popFirst() == "\"" else { return nil }
    var value: [UInt8] = []
    while let scalar = scalars.popFirst() {
      if scalar != "\"" {
        value += (scalar == "\\" ? scalars.popFirst() ?? scalar : scalar).utf8
      } else if let byte = interruption(&scalars) {
        value.append(byte)
      } else {
        guard scalars.isEmpty || scalars.first == " " else { return nil }
        rest = Substring(scalars)
        return String(decoding: value, as: UTF8.self)
      }
    }
    return nil
  }

  /// Consumes `\!"` or `$'\xNN'"`, for which `Shell.word` interrupts the quotes.
  private static func interruption(_ rest: inout Substring.UnicodeScalarView) -> UInt8? {
    if rest.starts(with: #"\!""#.unicodeScalars) {
      rest.removeFirst(3)
      return UInt8(ascii: "!")
    }
    guard rest.starts(with: #"$'\x"#.unicodeScalars),
      let byte = UInt8(Substring(rest.dropFirst(4).prefix(2)), radix: 16)
    else { return nil }
    rest = rest.dropFirst(8)
    return byte
  }
}
