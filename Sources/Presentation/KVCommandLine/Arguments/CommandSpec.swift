/// A command-line flag: `--name`, with an optional short form such as `-n`.
package struct Flag: Sendable {
  package var name: String
  package var short: Character?
  /// The placeholder for the value in the help text, in capitals. `nil` for a boolean flag.
  /// Some placeholders also determine how the value is read: see `isPath` and `takesBytes`.
  package var value: String?
  package var help: String
  /// The default value as text, or `nil` if the flag has no default.
  package var defaultValue: String?
  /// Whether a flag that takes a value may be given more than once.
  package var repeats = false
  /// Whether the flag can also be set by an environment variable or in the config file. This does
  /// not apply to `--config`, which can always come from the environment but never from the file.
  package var isSetting = true
  /// The values that shell completion offers.
  var choices: [String] = []

  /// Creates a flag that takes a value.
  package init(
    _ name: String, short: Character? = nil, value: String, default standard: String? = nil,
    repeats: Bool = false, isSetting: Bool = true, _ help: String
  ) {
    self.name = name
    self.short = short
    self.value = value
    self.help = help
    self.defaultValue = standard
    self.repeats = repeats
    self.isSetting = isSetting
  }

  /// Creates a boolean flag.
  package init(_ name: String, short: Character? = nil, isSetting: Bool = true, _ help: String) {
    self.name = name
    self.short = short
    value = nil
    self.help = help
    self.isSetting = isSetting
  }

  /// Whether the value is resolved by `PathSetting`.
  var isPath: Bool { value == "FILE" || value == "DIR" }

  /// Whether the value is a key, which need not be valid UTF-8. See `RawText`.
  var takesBytes: Bool { value == "KEY" || value == "PREFIX" }
}

/// A positional command-line argument.
package struct Positional: Sendable {
  package var name: String
  package var help: String
  package var isOptional: Bool
  /// Whether the argument takes all remaining values. Only the last positional argument may repeat.
  package var repeats: Bool
  /// The values that shell completion offers.
  var choices: [String] = []

  package init(_ name: String, optional: Bool = false, repeats: Bool = false, _ help: String) {
    self.name = name
    self.help = help
    isOptional = optional
    self.repeats = repeats
  }

  /// Whether the argument is a key or a value, which need not be valid UTF-8. See `RawText`.
  var takesBytes: Bool { ["KEY", "PREFIX", "VALUE", "EXPECTED", "NEW"].contains(name) }
}

/// The declaration of a command's arguments. It drives parsing, the help text and `Settings`.
package struct CommandSpec: Sendable {
  /// The command as the user types it, such as `kvctl put`.
  package var name: String
  package var summary: String
  /// Example command lines, each with an explanation.
  package var examples: [(line: String, meaning: String)]
  package var positionals: [Positional]
  package var flags: [Flag]
  /// Paragraphs printed at the end of the help text.
  package var notes: [String]
  /// The remedies for flags that the command lacks but that users of other tools expect, by name.
  package var advice: [String: String] = [:]

  package init(
    _ name: String, _ summary: String, examples: [(line: String, meaning: String)],
    positionals: [Positional] = [], flags: [Flag], notes: [String] = []
  ) {
    self.name = name
    self.summary = summary
    self.examples = examples
    self.positionals = positionals
    self.flags = flags
    self.notes = notes
  }

  func flag(named name: String) -> Flag? { flags.first { $0.name == name } }
}

/// An invalid command line. The description states the problem and the remedy.
package struct UsageError: Error, Hashable, Sendable, CustomStringConvertible {
  package var description: String
  package init(_ description: String) { self.description = description }
}
