internal import KVBase

/// The effective settings of a command. In order of precedence, a value comes from a flag, an
/// environment variable, the config file or the default.
package struct Settings: Sendable {
  package enum Origin: Hashable, Sendable, CustomStringConvertible {
    case flag
    case environment(variable: String)
    case file(path: String, line: Int)
    case defaultValue
    case unset

    package var description: String {
      switch self {
      case .flag: "flag"
      case .environment(let variable): "environment, \(variable)"
      case .file(let path, let line): "\(path), line \(line)"
      case .defaultValue: "default"
      case .unset: "not set"
      }
    }
  }

  package struct Setting: Hashable, Sendable {
    package var name: String
    /// Has more than one element only if the flag repeats.
    package var values: [String]
    package var origin: Origin

    package init(name: String, values: [String], origin: Origin) {
      self.name = name
      self.values = values
      self.origin = origin
    }
  }

  package let command: String
  package let positionals: [String]
  /// All settings, in the order in which the command declares its flags.
  package let all: [Setting]

  /// Resolves all settings. If `--config` or its environment variable names a config file, `read`
  /// is called to load that file.
  package init(
    _ spec: CommandSpec, _ arguments: ParsedArguments, environmentPrefix: String,
    environment: [String: String], read: (String) throws(UsageError) -> String
  ) throws(UsageError) {
    command = spec.name
    positionals = arguments.positionals
    var file: [String: (value: String, line: Int)] = [:]
    var path = ""
    let variable = Self.variable("config", prefix: environmentPrefix)
    if let config = arguments.flags["config"]?.first ?? environment[variable],
      spec.flag(named: "config") != nil
    {
      path = config
      file = try Self.parse(file: try read(config), path: config, spec)
    }
    var settings: [Setting] = []
    for flag in spec.flags {
      let variable = Self.variable(flag.name, prefix: environmentPrefix)
      var setting = Setting(name: flag.name, values: [], origin: .unset)
      if let given = arguments.flags[flag.name] {
        setting.values = given
        setting.origin = .flag
      } else if flag.isSetting, let value = environment[variable] {
        setting.values = flag.repeats ? Self.list(value) : [value]
        setting.origin = .environment(variable: variable)
      } else if flag.isSetting, let (value, line) = file[flag.name] {
        setting.values = flag.repeats ? Self.list(value) : [value]
        setting.origin = .file(path: path, line: line)
      } else if let defaultValue = flag.defaultValue {
        setting.values = [defaultValue]
        setting.origin = .defaultValue
      }
      if flag.value == nil, let value = setting.values.first, Self.boolean(value) == nil {
        throw UsageError(
          "invalid value '\(value)' for \(flag.name) (\(setting.origin)): expected true or false")
      }
      settings.append(setting)
    }
    all = settings
  }

  /// Resolves the settings of a command that has no environment variables. A flag that is not on
  /// the command line takes its last entry in `stored`, or otherwise its default.
  package init(_ spec: CommandSpec, _ arguments: ParsedArguments, stored: [Setting] = []) {
    command = spec.name
    positionals = arguments.positionals
    all = spec.flags.map { flag in
      let name = flag.name
      if let given = arguments.flags[name] {
        return Setting(name: name, values: given, origin: .flag)
      }
      if let setting = stored.last(where: { $0.name == name }) { return setting }
      guard let value = flag.defaultValue else {
        return Setting(name: name, values: [], origin: .unset)
      }
      return Setting(name: name, values: [value], origin: .defaultValue)
    }
  }

  /// Returns the environment variable for a flag, such as `KVNODE_DATA_DIR` for `data-dir`.
  package static func variable(_ name: String, prefix: String) -> String {
    prefix + name.uppercased().map { $0 == "-" ? "_" : String($0) }.joined()
  }

  /// Parses a config file of `flag = value` lines. A line that starts with `#` is a comment. Double
  /// quotes around a value are removed.
  private static func parse(
    file: String, path: String, _ spec: CommandSpec
  ) throws(UsageError) -> [String: (value: String, line: Int)] {
    var found: [String: (value: String, line: Int)] = [:]
    for (index, raw) in file.split(separator: "\n", omittingEmptySubsequences: false).enumerated() {
      let line = trim(raw)
      if line.isEmpty || line.hasPrefix("#") { continue }
      let source = "\(path), line \(index + 1)"
      guard let equals = line.firstIndex(of: "=") else {
        throw UsageError("\(source): invalid line '\(line)': expected 'flag = value'")
      }
      let name = String(trim(line[..<equals]))
      var value = trim(line[line.index(after: equals)...])
      if value.count >= 2, value.first == "\"", value.last == "\"" {
        value = value.dropFirst().dropLast()
      }
      guard let flag = spec.flag(named: name), flag.isSetting, name != "config" else {
        let known = spec.flags.filter(\.isSetting).map(\.name)
        throw UsageError(
          "\(source): unknown setting '\(name)'"
            + Suggestion.sentence(for: name, among: known))
      }
      if let earlier = found[name] {
        throw UsageError("\(source): '\(name)' is already set on line \(earlier.line)")
      }
      found[name] = (String(value), index + 1)
    }
    return found
  }

  package static func trim(_ text: Substring) -> Substring {
    var text = text
    while let first = text.first, first.isWhitespace { text.removeFirst() }
    while let last = text.last, last.isWhitespace { text.removeLast() }
    return text
  }

  static func list(_ text: String) -> [String] {
    text.split(separator: ",").map { String(trim($0)) }
  }

  package static func boolean(_ text: String) -> Bool? {
    switch text.lowercased() {
    case "true", "yes", "on", "1": true
    case "false", "no", "off", "0": false
    default: nil
    }
  }
}

extension Settings {
  /// Builds a command line that repeats this command with different `positionals`. It includes the
  /// flags from the original command line, except those in `omitted`.
  package func command(again positionals: [String], omitting omitted: Set<String>) -> String {
    var words = command.split(separator: " ").map(String.init) + positionals
    for setting in all where setting.origin == .flag && !omitted.contains(setting.name) {
      for value in setting.values { words.append("--\(setting.name)=\(value)") }
    }
    return words.map { Self.quoted($0) }.joined(separator: " ")
  }

  /// Quotes `word` if necessary, so that a shell reads it as a single argument.
  package static func quoted(_ word: String) -> String {
    let isPlain = word.allSatisfy { character in
      character.isASCII
        && (character.isLetter || character.isNumber || "-_./:,=@%+".contains(character))
    }
    if isPlain, !word.isEmpty { return word }
    return "\"" + word.map { "\"\\$`".contains($0) ? "\\\($0)" : "\($0)" }.joined() + "\""
  }
}

/// Typed access to settings. Asking for a flag that the command does not declare is a programming
/// error.
extension Settings {
  package func setting(_ name: String) -> Setting {
    guard let setting = all.first(where: { $0.name == name }) else {
      preconditionFailure("\(command) has no flag '\(name)'; its flags are \(all.map(\.name))")
    }
    return setting
  }

  package func has(_ name: String) -> Bool { !setting(name).values.isEmpty }

  /// Whether the user set the value by a flag, an environment variable or the config file.
  package func isExplicit(_ name: String) -> Bool {
    let origin = setting(name).origin
    return origin != .defaultValue && origin != .unset
  }

  package func isOn(_ name: String) -> Bool {
    setting(name).values.first.flatMap { Self.boolean($0) } ?? false
  }

  package func text(_ name: String) -> String? { setting(name).values.first }

  /// Returns all values of a flag, splitting each value at commas.
  package func texts(_ name: String) -> [String] { setting(name).values.flatMap { Self.list($0) } }

  package func integer<T: FixedWidthInteger>(
    _ name: String, in range: ClosedRange<T>
  ) throws(UsageError) -> T? {
    guard let text = text(name) else { return nil }
    guard let value = T(text), range.contains(value) else {
      let bounds =
        range.upperBound == T.max
        ? "of at least \(range.lowerBound)" : "from \(range.lowerBound) to \(range.upperBound)"
      throw invalidValue(name, "an integer \(bounds)")
    }
    return value
  }

  /// Parses a positive duration such as `500ms`, `2s`, `1m` or `1h`. A bare number means seconds.
  package func duration(_ name: String) throws(UsageError) -> Duration? {
    guard let text = text(name) else { return nil }
    guard let value = Measure.duration(text), value > .zero else {
      throw invalidValue(
        name, "a positive duration such as 500ms, 2s or 1m (a bare number is seconds)")
    }
    return value
  }

  /// Parses a size in bytes such as `64MiB`, `1GB` or `4096`.
  package func bytes(_ name: String) throws(UsageError) -> Int? {
    guard let text = text(name) else { return nil }
    guard let value = Measure.bytes(text) else {
      throw invalidValue(name, "a size in bytes such as 4096, 64KiB or 1GiB")
    }
    return value
  }

  package func choice<T>(
    _ name: String, _ choices: [(name: String, value: T)]
  ) throws(UsageError) -> T? {
    guard let text = text(name) else { return nil }
    if let found = choices.first(where: { $0.name == text }) { return found.value }
    let names = choices.map(\.name)
    throw UsageError(
      invalidValue(name, (names.count == 1 ? "" : "one of ") + names.joined(separator: ", "))
        .description
        + Suggestion.sentence(for: text, among: names))
  }

  /// Returns the error for an invalid value of the setting `name`.
  package func invalidValue(_ name: String, _ expected: String) -> UsageError {
    let setting = setting(name)
    let source = setting.origin == .flag ? "--\(name)" : "\(name) (\(setting.origin))"
    return UsageError(
      "invalid value '\(setting.values.first ?? "")' for \(source): expected \(expected)")
  }
}
