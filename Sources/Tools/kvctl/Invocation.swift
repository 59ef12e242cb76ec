internal import KVCommandLine

/// A command line, divided into the command and its arguments. Flags may precede the command or
/// stand between its words.
struct Invocation {
  let command: Subcommand
  let arguments: [String]
  /// The first argument after the command's name that is neither a flag nor the value of one.
  private let nextWord: String?
  /// The command that the line names if this command's name is read as the value of a flag.
  private var alternative: String?

  /// Throws if the line has a second reading.
  func checkAmbiguity() throws(UsageError) {
    if arguments.contains(where: { $0.hasSuffix(",") }),
      CommandSpec.joiningLists(in: arguments, flags: Kvctl.commonFlags) != arguments
    {
      throw UsageError(
        "ambiguous command line: the word after the last comma of --endpoints can be an address or"
          + " an argument. Write the list without spaces and without a final comma")
    }
    guard let alternative else { return }
    throw UsageError(
      "ambiguous command line: it can be read as the command '\(command.name)' or as"
        + " '\(alternative)'. Put the command before its flags")
  }

  /// The flags that take a value in every command that has them.
  private static let valueFlags: [Flag] = {
    let all = Kvctl.commands.flatMap(\.spec.flags)
    let booleans = Set(all.filter { $0.value == nil }.map(\.name))
    return all.filter { !booleans.contains($0.name) }
  }()

  /// Returns `nil` if the arguments name no command.
  ///
  /// Whether `--prefix` takes a value depends on the command, so each command reads the line with
  /// its own flags. Earlier releases knew only the common flags at this point. Their reading has
  /// priority if it is valid.
  init?(_ arguments: [String]) {
    let common = Kvctl.commonFlags + [Kvctl.keyspaceFlag]
    let earlier = Self.readings(of: arguments) { _ in common }.prefix(1)
    let own = Self.readings(of: arguments) { $0.spec.flags + Self.valueFlags }
    let valid = (Array(earlier) + own).first(where: \.isValid)
    guard let best = valid ?? own.first ?? earlier.first else { return nil }
    self = best
    let withValues = Kvctl.commands.flatMap(\.spec.flags).filter { $0.value != nil }
    let others = Self.readings(of: arguments) { _ in withValues }.map(\.command)
    alternative = others.first { $0.words[0] != best.command.words[0] }?.name
  }

  private init?(_ command: Subcommand, in all: [String], flags: [Flag]) {
    let positions = CommandSpec.wordPositions(in: all, flags: flags)
    let words = positions.map { all[$0] }
    guard let name = command.spellings.first(where: { words.starts(with: $0) }) else { return nil }
    self.command = command
    let removed = positions.prefix(name.count)
    arguments = all.indices.filter { !removed.contains($0) }.map { all[$0] }
    nextWord = words.dropFirst(name.count).first
  }

  /// Returns the possible readings. A subcommand precedes its parent.
  private static func readings(
    of arguments: [String], flags: (Subcommand) -> [Flag]
  ) -> [Invocation] {
    let given = Set(arguments)
    return Kvctl.commands.filter { given.contains($0.words[0]) }
      .compactMap { Invocation($0, in: arguments, flags: flags($0)) }
      .sorted { $0.command.words.count > $1.command.words.count }
  }

  /// Joins the address lists that the shell has split. A line that is also valid as it stands is
  /// left to `checkAmbiguity`, because a key such as `user:42` looks like an address.
  static func joiningLists(in arguments: [String]) -> [String] {
    guard arguments.contains(where: { $0.hasSuffix(",") || $0.hasPrefix(",") }),
      Invocation(arguments)?.isValid != true
    else { return arguments }
    return CommandSpec.joiningLists(in: arguments, flags: valueFlags)
  }

  /// Returns the words of a command line whose command is not known.
  static func words(in arguments: [String]) -> [String] {
    CommandSpec.wordPositions(in: arguments, flags: valueFlags).map { arguments[$0] }
  }

  private var isValid: Bool { (try? parse()) != nil }

  func parse() throws(UsageError) -> ParsedArguments {
    let wantsHelp = arguments.prefix { $0 != nextWord }.contains { $0 == "--help" || $0 == "-h" }
    if let nextWord, !wantsHelp, command.spec.positionals.isEmpty,
      Kvctl.commands.contains(where: { $0.name.hasPrefix(command.name + " ") })
    {
      throw Overview.unknown([command.name, nextWord])
    }
    return try command.spec.parse(arguments)
  }
}

extension Subcommand {
  fileprivate var words: [String] { name.split(separator: " ").map(String.init) }

  /// The word sequences that name the command, longest first. `ls` and `list` are synonyms, and
  /// either may follow a command such as `moves`, which prints a list.
  fileprivate var spellings: [[String]] {
    let verbs = ["ls", "list"]
    if ["members", "moves", "leader", "hints", "ring"].contains(name) {
      return verbs.map { words + [$0] } + [words]
    }
    guard let last = words.last, verbs.contains(last) else { return [words] }
    return verbs.map { words.dropLast() + [$0] }
  }
}
