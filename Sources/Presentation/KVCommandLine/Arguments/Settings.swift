internal import KVBase
internal import KVText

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

    /// Names the setting and its origin in an error message.
    package var source: String { origin == .flag ? "--\(name)" : "\(name) (\(origin))" }
  }

  package let command: String
  package let positionals: [String]
  /// All settings, in the order in which the command declares its flags.
  package let all: [Setting]

  /// Resolves all settings. If `--config` or its environment variable names a config file, `read`
  /// is called to load that file.
  ///
  /// - Parameter otherFlags: The flags of the tool's other commands. The config file may set them,
  ///   so that one file serves all commands.
  package init(
    _ spec: CommandSpec, _ arguments: ParsedArguments, environmentPrefix: String,
    environment: [String: String], otherFlags: [Flag] = [],
    read: (String) throws(UsageError) -> String
  ) throws(UsageError) {
    command = spec.name
    positionals = arguments.positionals
    func resolve(_ flag: Flag, _ file: ConfigFile?) throws(UsageError) -> Setting {
      let variable = Self.variable(flag.name, prefix: environmentPrefix)
      let home = environment["HOME"]
      if let given = arguments.flags[flag.name] {
        return Setting(name: flag.name, values: given, origin: .flag)
      } else if flag.isSetting || flag.name == "config", let value = environment[variable] {
        return try Self.setting(flag, value, from: .environment(variable: variable), home: home)
      } else if flag.isSetting, let file, let entry = file.entries[flag.name] {
        let origin = Origin.file(path: file.path, line: entry.line)
        return try Self.setting(flag, entry.value, from: origin, home: home, literal: entry.literal)
      }
      return Self.byDefault(flag)
    }
    var file: ConfigFile?
    if let flag = spec.flag(named: "config"), let path = try resolve(flag, nil).values.first {
      file = try ConfigFile(try read(path), path: path, flags: spec.flags + otherFlags)
    }
    var settings: [Setting] = []
    for flag in spec.flags {
      let setting = try resolve(flag, file)
      if flag.defaultValue != nil, setting.values.allSatisfy(\.isEmpty) {
        throw UsageError("\(setting.source) is empty: give it a value, or omit it for the default")
      }
      settings.append(setting)
    }
    all = settings
  }

  /// Checks and converts a value from the environment or the config file.
  private static func setting(
    _ flag: Flag, _ value: String, from origin: Origin, home: String?, literal: String? = nil
  ) throws(UsageError) -> Setting {
    var setting = Setting(name: flag.name, values: [value], origin: origin)
    let source = setting.source
    try RawText.requireUTF8(value, for: source)
    if flag.value == nil, boolean(value) == nil {
      throw UsageError("invalid value '\(value.escaped)' for \(source): expected true or false")
    }
    if flag.isPath {
      setting.values = [try PathSetting.resolve(value, for: source, home: home, literal: literal)]
    } else if flag.repeats {
      setting.values = list(value)
    }
    return setting
  }

  private static func byDefault(_ flag: Flag) -> Setting {
    flag.defaultValue.map { Setting(name: flag.name, values: [$0], origin: .defaultValue) }
      ?? Setting(name: flag.name, values: [], origin: .unset)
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
      return stored.last { $0.name == name } ?? Self.byDefault(flag)
    }
  }

  /// Returns the environment variable for a flag, such as `KVNODE_DATA_DIR` for `data-dir`.
  package static func variable(_ name: String, prefix: String) -> String {
    prefix + name.uppercased().map { $0 == "-" ? "_" : String($0) }.joined()
  }

  package static func trim(_ text: Substring) -> Substring { text.trimmed }

  static func list(_ text: String) -> [String] {
    text.split(separator: ",").map { String(trim($0)) }.filter { !$0.isEmpty }
  }

  package static func boolean(_ text: String) -> Bool? {
    switch trim(text[...]).lowercased() {
    case "true", "yes", "on", "1": true
    case "false", "no", "off", "0": false
    default: nil
    }
  }
}

extension Settings {
  /// Builds a command line that repeats this command with different `positionals`. It includes the
  /// flags from the original command line, except those in `omitted`, after the `added` ones.
  package func command(
    again positionals: [String], adding added: [String] = [], omitting omitted: Set<String>
  ) -> String {
    let flags = all.filter { $0.origin == .flag && !omitted.contains($0.name) }.flatMap { flag in
      flag.values.map { Shell.word(RawText.bytes("--\(flag.name)=\($0)")) }
    }
    return Shell.command(command, positionals, flags: added.map(\.shellWord) + flags)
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
    guard let value = T(text[...].trimmed), range.contains(value) else {
      // The type's maximum is worth mentioning only if the value may have exceeded it.
      let isOpen = range.upperBound == T.max && text.count < String(T.max).count
      let bounds =
        isOpen
        ? "of at least \(range.lowerBound)" : "from \(range.lowerBound) to \(range.upperBound)"
      throw invalidValue(name, "an integer \(bounds)")
    }
    return value
  }

  /// Parses a duration with `Measure.duration`. The default minimum is the smallest duration that
  /// the wire protocol does not round to zero.
  ///
  /// - Parameter allowsZero: Whether 0 is accepted in addition to the range.
  package func duration(
    _ name: String, atLeast minimum: Duration = .microseconds(1), atMost maximum: Duration? = nil,
    allowsZero: Bool = false
  ) throws(UsageError) -> Duration? {
    guard let text = text(name) else { return nil }
    let maximum = maximum ?? Quantity.longestDuration
    guard let value = Measure.duration(text),
      (minimum...maximum).contains(value) || allowsZero && value == .zero
    else {
      let examples: String = maximum < .seconds(5400) ? "500ms or 2s" : "2s, 5min or 1h30m"
      throw invalidValue(
        name,
        "\(allowsZero ? "0, or " : "")a duration of at least \(Self.bound(minimum)) and at most"
          + " \(Self.bound(maximum)), such as \(examples) (a bare number is seconds)")
    }
    return value
  }

  /// Formats a bound of a range in its largest unit, rounded down.
  private static func bound(_ duration: Duration) -> String {
    let units: [(name: String, length: Duration)] = [
      ("d", .seconds(86_400)), ("s", .seconds(1)), ("ms", .milliseconds(1)),
    ]
    let unit = units.first { $0.length <= duration } ?? ("us", .microseconds(1))
    return "\(Int((duration / unit.length).nextUp))\(unit.name)"
  }

  /// Parses a size with `Measure.bytes`.
  package func bytes(_ name: String, in range: ClosedRange<Int> = 0...Int.max) throws(UsageError)
    -> Int?
  {
    guard let text = text(name) else { return nil }
    guard let value = Measure.bytes(text), range.contains(value) else {
      // Rounding can move a bound out of the range. Such a bound is shown in bytes.
      func shown(_ bound: Int) -> String {
        let rounded = Measure.show(bytes: UInt64(bound))
        return Measure.bytes(rounded).map(range.contains) == true ? rounded : "\(bound) B"
      }
      throw invalidValue(
        name,
        "a size from \(shown(range.lowerBound)) to \(shown(range.upperBound)), written"
          + " like 4096, 64KiB or 1.5GiB")
    }
    return value
  }

  /// Returns the choice that the setting names, in any letter case.
  package func choice<T>(
    _ name: String, _ choices: [(name: String, value: T)]
  ) throws(UsageError) -> T? {
    guard let text = text(name)?[...].trimmed.lowercased() else { return nil }
    if let found = choices.first(where: { $0.name.lowercased() == text }) { return found.value }
    let names = choices.map(\.name)
    throw UsageError(
      invalidValue(name, (names.count == 1 ? "" : "one of ") + names.joined(separator: ", "))
        .description
        + Suggestion.sentence(for: text, among: names))
  }

  /// Returns the error for an invalid value of the setting `name`.
  package func invalidValue(_ name: String, _ expected: String) -> UsageError {
    let setting = setting(name)
    let value = RawText.escaped(setting.values.first ?? "")
    return UsageError("invalid value '\(value)' for \(setting.source): expected \(expected)")
  }
}
