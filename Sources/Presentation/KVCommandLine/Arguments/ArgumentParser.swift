internal import KVBase

/// The flags and positional arguments of a command line, before environment variables and defaults
/// are applied.
package struct ParsedArguments: Sendable, Equatable {
  /// The values by flag name. A boolean flag that is present without a value maps to `true`.
  package var flags: [String: [String]] = [:]
  package var positionals: [String] = []
  /// Whether `--help` or `-h` was given. If so, the remaining arguments were not checked.
  package var helpRequested = false
}

extension CommandSpec {
  /// Parses a command line. Flags may be written as `--name value`, `--name=value`, `-n value` or
  /// `-nvalue`. Everything after `--` is positional. A negative number is not treated as a flag.
  /// Only keys and values may contain invalid UTF-8.
  ///
  /// - Parameter lastValueWins: Whether a flag that does not repeat may be given again, which
  ///   replaces its value.
  package func parse(_ arguments: [String], lastValueWins: Bool = false) throws(UsageError)
    -> ParsedArguments
  {
    var parsed = ParsedArguments()
    var remaining = arguments[...]
    while let argument = remaining.popFirst() {
      if argument == "--" {
        parsed.positionals += remaining
        break
      }
      if argument == "--help" || argument == "-h" {
        parsed.helpRequested = true
        return parsed
      }
      guard Self.looksLikeFlag(argument) else {
        if argument == "-" { try checkDash(at: parsed.positionals.count) }
        parsed.positionals.append(argument)
        continue
      }
      try apply(argument, &remaining, lastValueWins, into: &parsed)
    }
    try check(parsed)
    return parsed
  }

  /// Returns the positions of the arguments that are neither flags nor the values of flags. The
  /// first of them name the command. A flag that `flags` lacks is assumed to take no value.
  package static func wordPositions(in arguments: [String], flags: [Flag]) -> [Int] {
    var positions: [Int] = []
    var remaining = arguments.indices[...]
    while let at = remaining.popFirst() {
      let argument = arguments[at]
      if argument == "--" { return positions + remaining }
      if !looksLikeFlag(argument) { positions.append(at) }
      if flag(writtenAs: argument, among: flags)?.value != nil { _ = remaining.popFirst() }
    }
    return positions
  }

  /// Builds no string per flag, because every start of kvctl searches the flags of all commands.
  private static func flag(writtenAs argument: String, among flags: [Flag]) -> Flag? {
    if argument.hasPrefix("--") {
      let name = String(argument.dropFirst(2))
      return flags.first { $0.name == name }
    }
    guard argument.hasPrefix("-"), argument.count == 2, let letter = argument.last else {
      return nil
    }
    return flags.first { $0.short == letter }
  }

  /// Refuses a lone `-` as a key or a value, because many programs take it for standard input.
  private func checkDash(at index: Int) throws(UsageError) {
    guard let positional = positionals.prefix(index + 1).last, positional.takesBytes else { return }
    let input =
      positional.help.contains("standard input") ? "omit it to read standard input, or " : ""
    throw UsageError(
      "ambiguous argument '-' for \(positional.name): \(input)put -- before it to pass the dash")
  }

  private static func looksLikeFlag(_ argument: String) -> Bool {
    guard argument.hasPrefix("-"), argument.count > 1 else { return false }
    return argument.dropFirst().first.map { !$0.isNumber } ?? false
  }

  private func apply(
    _ argument: String, _ remaining: inout ArraySlice<String>, _ lastValueWins: Bool,
    into parsed: inout ParsedArguments
  ) throws(UsageError) {
    let (flag, attached) = try split(argument)
    guard let value = flag.value else {
      if let attached {
        guard let isOn = Settings.boolean(attached) else {
          throw UsageError(
            "invalid value '\(RawText.escaped(attached))' for --\(flag.name): expected true or"
              + " false")
        }
        parsed.flags[flag.name] = [isOn ? "true" : "false"]
      } else {
        parsed.flags[flag.name] = ["true"]
      }
      return
    }
    let source = "--\(flag.name)"
    let isNextAFlag = !flag.takesBytes && flags.contains { remaining.first == "--\($0.name)" }
    guard var given = attached ?? (isNextAFlag ? nil : remaining.popFirst()) else {
      throw UsageError("\(source) needs a value: \(source) \(value)")
    }
    if !flag.takesBytes { try RawText.requireUTF8(given, for: source) }
    if flag.isPath {
      given = try PathSetting.resolve(given, for: source, home: Console.environment["HOME"])
    }
    if parsed.flags[flag.name] != nil, !flag.repeats {
      guard lastValueWins else { throw UsageError("--\(flag.name) may be given only once") }
      parsed.flags[flag.name] = nil
    }
    parsed.flags[flag.name, default: []].append(given)
  }

  /// Returns the flag that `argument` names, and the value that is attached to it.
  private func split(_ argument: String) throws(UsageError) -> (Flag, attached: String?) {
    let assignment = RawText.assignment(argument)
    let written = assignment?.name ?? argument
    let name = written.unicodeScalars.dropFirst()
    // `-keyspace` is a mistake for `--keyspace`, not `-k eyspace`.
    if name.count > 1, flag(named: String(name)) == nil, let letter = name.first,
      let flag = flags.first(where: { $0.short == Character(letter) && $0.value != nil })
    {
      return (flag, String(argument.unicodeScalars.dropFirst(2)))
    }
    return (try find(written), assignment?.value)
  }

  private func find(_ written: String) throws(UsageError) -> Flag {
    if written.hasPrefix("--") {
      let name = String(written.dropFirst(2))
      if let flag = flag(named: name) { return flag }
      throw unknown("--\(name)", name)
    }
    let short = written.dropFirst()
    if short.count == 1, let flag = flags.first(where: { $0.short == short.first }) { return flag }
    throw unknown(written, String(short))
  }

  /// Flags that are easily confused, or that have another name in other tools.
  private static let synonyms: [String: String] = [
    "level": "consistency", "consistency": "level", "write-out": "output", "w": "output",
    "format": "output", "count-only": "count", "prefix": "key-prefix",
    "incremental": "base",
  ]

  private func unknown(_ written: String, _ name: String) -> UsageError {
    // A value can be mistaken for a flag, as in `--json`.
    let meant: String? =
      Self.synonyms[name].flatMap { flag(named: $0)?.name }
      ?? flags.first { $0.choices.contains(name) }.map { "\($0.name) \(name)" }
    let hint: String =
      advice[name].map { ": \($0)." } ?? meant.map { ": did you mean --\($0)?" }
      ?? Suggestion.sentence(for: name, among: flags.map(\.name), prefix: "--")
    let dashes =
      positionals.isEmpty ? "" : ". To pass an argument that starts with a dash, put -- before it"
    return UsageError(
      "unknown flag \(RawText.escaped(written)) for \(self.name)\(hint.isEmpty ? "." : hint) Run "
        + "'\(self.name) --help' to list the flags\(dashes)")
  }

  private func check(_ parsed: ParsedArguments) throws(UsageError) {
    let given = parsed.positionals
    let required = positionals.filter { !$0.isOptional }
    if given.count < required.count {
      throw UsageError("missing argument \(required[given.count].name); \(usageLine)")
    }
    let takesAll = positionals.last?.repeats ?? false
    if given.count > positionals.count, !takesAll {
      let extra = RawText.escaped(given[positionals.count])
      let split = flags.first { parsed.flags[$0.name]?.last?.hasSuffix(",") == true }
      let hint = split.map { ": write the list of --\($0.name) without spaces, or quote it" }
      throw UsageError("unexpected argument '\(extra)'\(hint ?? ""); \(usageLine)")
    }
    for (index, text) in given.enumerated() {
      let positional = positionals[min(index, positionals.count - 1)]
      if !positional.takesBytes { try RawText.requireUTF8(text, for: positional.name) }
    }
  }
}
