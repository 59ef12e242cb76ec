internal import KVCommandLine

/// Splits the command line in a run's metadata file into arguments.
///
/// `RunArguments.command` quotes values with `Settings.quoted`. Earlier releases wrote them without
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
    var value = ""
    while let scalar = scalars.popFirst() {
      if scalar == "\"" {
        guard scalars.isEmpty || scalars.first == " " else { return nil }
        rest = Substring(scalars)
        return value
      }
      value.unicodeScalars.append(scalar == "\\" ? scalars.popFirst() ?? scalar : scalar)
    }
    return nil
  }
}
