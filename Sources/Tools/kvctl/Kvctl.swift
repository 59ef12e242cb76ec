internal import KVBase
internal import KVClient
internal import KVCommandLine
internal import KVText

/// A `kvctl` subcommand.
struct Subcommand: Sendable {
  var name: String
  /// The one-line description shown in the list of commands.
  var summary: String
  var spec: CommandSpec
  var run: @Sendable (Context) async throws -> ExitCode
}

/// The `kvctl` tool: its command table, shared flags and dispatch.
enum Kvctl {
  static let environmentPrefix = "KVCTL_"

  static let commands: [Subcommand] =
    RecordCommands.all + ReadCommands.all + [ScanCommandLine.scan] + SiblingCommands.all
    + RepairCommands.all + [CompactCommand.compact]
    + SagaCommands.all + TransferCommands.all + KeyspaceCommands.all + ClusterCommands.all + [
      ExplainCommand.explain
    ]

  /// The flags that every command accepts.
  static let commonFlags: [Flag] = [
    Flag(
      "endpoints", value: "LIST", default: "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403",
      repeats: true,
      "comma-separated node addresses (host:port). An entry of the form id=host:port overrides the"
        + " address that the cluster advertises for that node"),
    Flag(
      "timeout", value: "TIME", default: "5s",
      "timeout of each call, such as 500ms, 2s or 1m; a bare number is seconds"),
    Flag(
      "output", short: "o", value: "FORM", default: "simple",
      "output format: simple, json or table; commands that have no table format print the simple"
        + " format instead"),
    Flag("config", value: "FILE", "config file with 'flag = value' lines"),
  ]

  static let keyspaceFlag = Flag(
    "keyspace", short: "k", value: "NAME", default: "default", "keyspace to use")
  static let hexFlag = Flag("hex", "take and print keys and values in hexadecimal")
  static let metaFlag = Flag(
    "meta", "also print the version, the responding node and how the call was served")
  /// The `--consistency` flag of write commands that support both keyspace modes.
  static let writeLevelFlag = levelFlag(
    "in a cp keyspace, \(cpWrites). In an ap keyspace, \(apLevels)")
  /// The `--consistency` flag of write commands that support only cp keyspaces.
  static let cpWriteLevelFlag = levelFlag(cpWrites)
  /// The `--consistency` flag of commands that support only ap keyspaces.
  static let apLevelFlag = levelFlag(apLevels)
  private static let cpWrites =
    "linearizable (the default) or quorum; both wait until a majority has the write on disk"
  private static let apLevels = "the number of replicas to wait for: one, quorum or all"
  private static func levelFlag(_ text: String) -> Flag {
    Flag("consistency", value: "LEVEL", text)
  }
  static let readFlags: [Flag] = [
    Flag(
      "consistency", value: "LEVEL",
      "consistency level of the read. In a cp keyspace: linearizable (the default), quorum, session"
        + " or stale. In an ap keyspace: one, quorum, all or session. See 'kvctl explain"
        + " consistency LEVEL'"),
    Flag(
      "after", value: "INDEX",
      "in a cp keyspace, read from a replica that has applied the log up to INDEX. A write with"
        + " --meta prints its index. Implies --consistency session"),
    Flag(
      "max-age", value: "TIME",
      "in a cp keyspace, read from a replica that lags by at most TIME, such as 500ms or 2s."
        + " Implies --consistency stale"),
  ]
  static let pendingFlag = Flag(
    "pending", isSetting: false,
    "in a cp keyspace, also show the uncommitted values that unfinished sagas have written to"
      + " locked records. These values may still be rolled back")
  static let sessionFlag = Flag(
    "session", value: "FILE",
    "keep a session token in FILE. Reads then default to --consistency session: they return"
      + " nothing older than the session has already written or read. In ap keyspaces, this holds"
      + " only for the 256 most recently used keys. The token does not replace --context, which a"
      + " put still needs to overwrite siblings")

  /// Creates a subcommand. Prefixes `name` with `kvctl` in the help text and appends `commonFlags`
  /// to `flags`.
  static func command(
    _ name: String, _ summary: String, examples: [(line: String, meaning: String)],
    positionals: [Positional] = [], flags: [Flag] = [], notes: [String] = [],
    run: @escaping @Sendable (Context) async throws -> ExitCode
  ) -> Subcommand {
    Subcommand(
      name: name, summary: summary,
      spec: CommandSpec(
        "kvctl \(name)", summary, examples: examples, positionals: positionals,
        flags: flags + commonFlags, notes: notes), run: run)
  }

  /// The help note for commands that are not idempotent.
  static let unknownNote =
    "Exit code 6 means that the outcome is unknown: the write may have taken effect or may still do"
    + " so. Read the key before you run the command again, or the write may be applied twice."

  static func run(_ arguments: [String]) async -> ExitCode {
    do {
      return try await dispatch(arguments)
    } catch let error as UsageError {
      Console.reportError("kvctl", "\(error)")
      return .usage
    } catch let error as KVError {
      // A read changes nothing, so omit the "outcome unknown" prefix for `get`, `scan` and
      // `export`. They are recognized by their `--after` flag.
      let isRead = find(split(arguments).words)?.spec.flags.contains { $0.name == "after" } ?? false
      let prefix = error.outcome == .unknown && !isRead ? "outcome unknown: " : ""
      Console.reportError("kvctl", "\(prefix)\(error.message.escaped)")
      return ExitCode(error)
    } catch {
      Console.reportError("kvctl", "\(error)")
      return .other
    }
  }

  private static func dispatch(_ arguments: [String]) async throws -> ExitCode {
    let (words, all) = split(arguments)
    guard let first = words.first else {
      if all.contains("--help") || all.contains("-h") {
        Console.out(overview)
        return .ok
      }
      if all.contains("--version") {
        Console.out("kvctl \(ToolVersion.current)\n")
        return .ok
      }
      Console.err(overview)
      return .usage
    }
    if first == "help" {
      guard words.count > 1 else {
        Console.out(overview)
        return .ok
      }
      guard let command = find(Array(words.dropFirst())) else {
        if let overview = overview(of: Array(words.dropFirst())) {
          Console.out(overview)
          return .ok
        }
        throw unknown(Array(words.dropFirst()))
      }
      Console.out(command.spec.help(environmentPrefix: environmentPrefix))
      return .ok
    }
    guard let command = find(words) else {
      guard let overview = overview(of: words) else { throw unknown(words) }
      guard !all.contains("--help"), !all.contains("-h") else {
        Console.out(overview)
        return .ok
      }
      Console.err(overview)
      return .usage
    }
    let parsed = try command.spec.parse(try Self.arguments(of: command, in: all))
    if parsed.helpRequested {
      Console.out(command.spec.help(environmentPrefix: environmentPrefix))
      return .ok
    }
    let settings = try Settings(
      command.spec, parsed, environmentPrefix: environmentPrefix,
      environment: Console.environment, otherFlags: commands.flatMap(\.spec.flags),
      read: Console.readText)
    let context = try Context(settings)
    let exitCode: ExitCode
    do {
      exitCode = try await command.run(context)
    } catch {
      await context.client.close()
      throw error
    }
    // Closing the client releases the retry deduplication state that the partitions keep for it.
    // Otherwise every run of kvctl would leave such state behind.
    await context.client.close()
    return exitCode
  }

  /// Returns the arguments without the words that name the command. For a command such as `moves`,
  /// which prints a list and also has subcommands, a trailing `ls` or `list` is removed too.
  private static func arguments(of command: Subcommand, in all: [String]) throws(UsageError)
    -> [String]
  {
    var own = all
    var end = 0
    for _ in command.name.split(separator: " ") {
      guard let at = firstWord(in: own) else { continue }
      own.remove(at: at)
      end = at
    }
    guard firstWord(in: own) == end, command.spec.positionals.isEmpty,
      commands.contains(where: { $0.name.hasPrefix(command.name + " ") })
    else { return own }
    guard ["ls", "list"].contains(own[end]) else { throw unknown([command.name, own[end]]) }
    own.remove(at: end)
    return own
  }

  /// Returns the help text for a command group such as `kvctl saga`, with one line per subcommand.
  /// Returns `nil` unless `words` is a single word that names such a group.
  static func overview(of words: [String]) -> String? {
    let parts = commands.filter { $0.name.hasPrefix(words[0] + " ") }
    guard words.count == 1, !parts.isEmpty else { return nil }
    let width = (parts.map(\.name.count).max() ?? 0) + 4
    return parts.map { command in
      let head = "  \(command.name)"
      return head + String(repeating: " ", count: width - head.count) + command.summary
    }.joined(separator: "\n") + "\n"
  }

  /// Returns the error for an unknown command, with a suggestion if possible. `words` must not be
  /// empty.
  static func unknown(_ words: [String]) -> UsageError {
    let first = words[0]
    let parts = commands.map(\.name).filter { $0.hasPrefix(first + " ") }
    if !parts.isEmpty, let second = words.dropFirst().first {
      let list = parts.map { "'kvctl \($0)'" }.joined(separator: ", ")
      // Map verbs that other tools use to the `kvctl` equivalents.
      let drop = first == "members" ? "remove" : "drop"
      let aliases = ["list": "ls", "delete": drop, "rm": drop, "del": drop, "add": "create"]
      let nearest =
        aliases[second].map { "\(first) \($0)" }.flatMap { parts.contains($0) ? $0 : nil }
        ?? Suggestion.nearest(to: "\(first) \(second)", among: parts)
      let problem = "unknown command '\(first) \(second)'"
      guard let nearest else { return UsageError("\(problem); the subcommands are \(list)") }
      return UsageError("\(problem): did you mean 'kvctl \(nearest)'? The subcommands are \(list)")
    }
    let known = commands.map(\.name) + ["help"]
    let typed = words.prefix(2).joined(separator: " ")
    // Map command names that other tools use to the `kvctl` equivalents.
    let aliases = ["set": "put", "delete": "del", "rm": "del", "ls": "keyspace ls"]
    let nearest =
      aliases[first] ?? Suggestion.nearest(to: first, among: known)
      ?? Suggestion.nearest(to: typed, among: known)
    let problem = "unknown command '\(first)'"
    guard let nearest else { return UsageError("\(problem); 'kvctl help' lists the commands") }
    return UsageError("\(problem): did you mean '\(nearest)'? 'kvctl help' lists the commands")
  }

  /// Extracts the words that may name a command (see `firstWord`). `all` is the unchanged argument
  /// list.
  private static func split(_ arguments: [String]) -> (words: [String], all: [String]) {
    var words: [String] = []
    var all = arguments[...]
    while let at = firstWord(in: Array(all)) {
      words.append(all[all.startIndex + at])
      all = all[(all.startIndex + at + 1)...]
    }
    return (words, arguments)
  }

  /// Returns the index of the first argument that is neither a flag nor the value of a common flag
  /// or of `--keyspace`.
  private static func firstWord(in arguments: [String]) -> Int? {
    var index = 0
    while index < arguments.count {
      let argument = arguments[index]
      if argument == "--" { return index + 1 < arguments.count ? index + 1 : nil }
      guard CommandSpec.looksLikeFlag(argument) else { return index }
      let takesValue = commonFlags.contains { flag in
        flag.value != nil
          && (argument == "--\(flag.name)" || flag.short.map { argument == "-\($0)" } ?? false)
      }
      index += takesValue || argument == "-k" || argument == "--keyspace" ? 2 : 1
    }
    return nil
  }

  /// Returns the command with the longest name that is a prefix of `words`.
  private static func find(_ words: [String]) -> Subcommand? {
    commands.filter { words.starts(with: $0.name.split(separator: " ").map(String.init)) }
      .max { $0.name.count < $1.name.count }
  }

  static let exitCodes =
    "Exit codes: 0 success, 1 other error, 2 usage error, 3 not found, 4 precondition failed or"
    + " conflict, 5 unavailable (the failed request changed nothing), 6 timeout or outcome"
    + " unknown, 7 permission denied, 8 saga compensated, 9 saga needs an operator or was resolved"
    + " by one."

  static var overview: String {
    var lines = [
      "kvctl: command-line client for a kvstore cluster", "",
      "  kvctl put greeting hello               set a key",
      "  kvctl get greeting                     read a key",
      "  kvctl status                           show the status of the nodes",
      "", "commands:",
    ]
    let indent = (commands.map(\.name.count).max() ?? 0) + 4
    for command in commands {
      let name = "  \(command.name)"
      let head = name + String(repeating: " ", count: indent - name.count)
      let wrapped = TextLayout.wrapped(command.summary, width: 80, indent: indent)
      lines += wrapped.enumerated().map {
        $0.offset == 0 ? head + $0.element.dropFirst(indent) : $0.element
      }
    }
    lines += ["", "Run 'kvctl COMMAND --help' for a command's arguments and examples."]
    lines += ["kvctl connects to 127.0.0.1:7401, 7402 and 7403 unless --endpoints or"]
    lines += ["KVCTL_ENDPOINTS is set.", ""]
    lines += TextLayout.wrapped(exitCodes, width: 80)
    return lines.joined(separator: "\n") + "\n"
  }
}
