/// The candidates for every place in a program's command lines. Each shell's script contains this
/// table, and code that finds the key for the cursor's position.
///
/// A key is a command such as `kvctl saga run`, a colon, and one of these:
/// - `flags`, which exists for every command and every group of commands.
/// - A flag such as `--output` or `-o`, which exists only if the flag takes a value.
/// - The index of a positional argument, or `rest` for all further ones.
struct CompletionTable {
  struct Word: Hashable {
    var text: String
    var help = ""
  }

  enum Candidates: Hashable {
    case words([Word])
    case files
  }

  /// Keys with equal candidates share a row.
  private(set) var rows: [(keys: [String], candidates: Candidates)] = []

  init(_ specs: [CommandSpec], leadingFlags: [Flag]) {
    var commands: [String] = []
    var subcommands: [String: [Word]] = [:]
    for spec in specs {
      var command = ""
      for word in spec.name.split(separator: " ") {
        let parent = command
        command += parent.isEmpty ? word : " " + word
        guard !commands.contains(command) else { continue }
        commands.append(command)
        let help = specs.first { $0.name == command }?.summary ?? "\(word) commands"
        subcommands[parent, default: []].append(Word(text: String(word), help: help))
      }
    }
    for command in commands {
      let spec = specs.first { $0.name == command }
      add(spec?.flags ?? leadingFlags, of: command)
      if let words = subcommands[command] { add("\(command):0", .words(words)) }
      for (index, positional) in (spec?.positionals ?? []).enumerated() {
        let candidates = Self.candidates(positional.name, positional.choices)
        add("\(command):\(positional.repeats ? "rest" : "\(index)")", candidates)
      }
    }
  }

  private mutating func add(_ flags: [Flag], of command: String) {
    let words = flags.map { Word(text: "--\($0.name)", help: Self.firstClause(of: $0.help)) }
    add("\(command):flags", .words(words + [Word(text: "--help", help: "show the help")]))
    for flag in flags {
      guard let placeholder = flag.value else { continue }
      let candidates = Self.candidates(placeholder, flag.choices)
      add("\(command):--\(flag.name)", candidates)
      if let short = flag.short { add("\(command):-\(short)", candidates) }
    }
  }

  private mutating func add(_ key: String, _ candidates: Candidates) {
    if let row = rows.firstIndex(where: { $0.candidates == candidates }) {
      rows[row].keys.append(key)
    } else {
      rows.append(([key], candidates))
    }
  }

  private static func candidates(_ placeholder: String, _ choices: [String]) -> Candidates {
    if ["FILE", "DIR", "PATH"].contains(placeholder) { return .files }
    return .words(choices.map { Word(text: $0) })
  }

  private static func firstClause(of help: String) -> String {
    let words = help.split(separator: " ")
    guard let end = words.firstIndex(where: { $0.last.map(".;:".contains) ?? false }) else {
      return help
    }
    return String(words[...end].joined(separator: " ").dropLast())
  }
}

extension Flag {
  /// Returns the flag with the values that shell completion offers for it.
  package func offering(_ choices: [String]) -> Flag {
    var flag = self
    flag.choices = choices
    return flag
  }
}

extension Positional {
  /// Returns the argument with the values that shell completion offers for it.
  package func offering(_ choices: [String]) -> Positional {
    var positional = self
    positional.choices = choices
    return positional
  }
}
