internal import KVBase
internal import KVClient
internal import KVCommandLine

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
    + RepairCommands.all
    + SagaCommands.all + TransferCommands.all + KeyspaceCommands.all + ClusterCommands.all + [
      ExplainCommand.explain
    ]

  /// The flags that every command accepts.
  static let commonFlags: [Flag] = [
    Flag(
      "endpoints", value: "LIST", default: "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403",
      repeats: true,
      "where to find nodes: host:port, or id=host:port to use that address for the node"),
    Flag(
      "timeout", value: "TIME", default: "5s",
      "how long a call may take: 500ms, 2s, 1m, or 2 for 2 seconds"),
    Flag(
      "output", short: "o", value: "FORM", default: "simple",
      "simple, json or table; a table where records, nodes or keyspaces are printed, elsewhere the"
        + " same as simple"),
    Flag("config", value: "FILE", "a file of 'flag = value' lines"),
  ]

  static let keyspaceFlag = Flag(
    "keyspace", short: "k", value: "NAME", default: "default", "the keyspace")
  static let hexFlag = Flag("hex", "keys and values are written in hexadecimal, in and out")
  static let metaFlag = Flag("meta", "also say who answered, how, and at which version")
  /// The `--consistency` flags for commands that support both keyspace modes, only cp, and only ap.
  static let writeLevelFlag = levelFlag("in cp keyspaces \(cpWrites); in ap keyspaces \(apLevels)")
  static let cpWriteLevelFlag = levelFlag(cpWrites)
  static let apLevelFlag = levelFlag(apLevels)
  private static let cpWrites =
    "linearizable (the default) or quorum, which is the same: a majority has it on disk"
  private static let apLevels = "one, quorum or all replicas"
  private static func levelFlag(_ text: String) -> Flag {
    Flag("consistency", value: "LEVEL", text)
  }
  static let readFlags: [Flag] = [
    Flag(
      "consistency", value: "LEVEL",
      "in cp keyspaces linearizable (the default), quorum (the same, by asking a majority in any"
        + " case), session or stale; in ap keyspaces one, quorum, all or session: 'kvctl explain"
        + " consistency LEVEL'"),
    Flag(
      "after", value: "INDEX",
      "with session, in cp keyspaces: not older than this index, as a write's --meta shows it"),
    Flag(
      "max-age", value: "TIME",
      "with stale: not further behind than this: 500ms, 2s, 1m"),
  ]
  static let pendingFlag = Flag(
    "pending", isSetting: false,
    "in cp keyspaces: also what sagas have written under their locks, which may yet be undone")
  static let sessionFlag = Flag(
    "session", value: "FILE",
    "keep in FILE what was written and read; a read with it is at level session and not older,"
      + " unless --consistency says otherwise. It is no --context: a put still adds a sibling")

  /// Creates a subcommand, adding the `kvctl` prefix to its name and the common flags to its own.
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
    "Where it exits with 6 it is not known whether it was done, and it may yet be: read the key"
    + " first. To run kvctl again is a new request, which may do it a second time."

  static func run(_ arguments: [String]) async -> ExitCode {
    do {
      return try await dispatch(arguments)
    } catch let error as UsageError {
      Console.complain("kvctl", "\(error)")
      return .usage
    } catch let error as KVError {
      // A read has no effect, so its outcome is never reported as unknown. Only read commands have
      // an `--after` flag.
      let isRead = find(split(arguments).words)?.spec.flags.contains { $0.name == "after" } ?? false
      let prefix = error.outcome == .unknown && !isRead ? "outcome unknown: " : ""
      Console.complain("kvctl", "\(prefix)\(error.message)")
      return ExitCode(error)
    } catch {
      Console.complain("kvctl", "\(error)")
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
      Console.say(overview)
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
      Console.say(overview)
      return .usage
    }
    let parsed = try command.spec.parse(try Self.arguments(of: command, in: all))
    if parsed.asksForHelp {
      Console.out(command.spec.help(environmentPrefix: environmentPrefix))
      return .ok
    }
    let settings = try Settings(
      command.spec, parsed, environmentPrefix: environmentPrefix,
      environment: Console.environment, read: Console.readText)
    let context = try Context(settings)
    let ending: ExitCode
    do {
      ending = try await command.run(context)
    } catch {
      await context.client.close()
      throw error
    }
    // Close the client to end its sessions in the partitions. Otherwise thousands of runs would
    // leave as many sessions in use.
    await context.client.close()
    return ending
  }

  /// Returns the arguments without the words that name the command. A listing command that has
  /// subcommands, such as `moves`, also accepts a trailing `ls` or `list`.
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

  /// Lists the subcommands that start with `words[0]`. Returns `nil` if there are none or `words`
  /// has more than one element.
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
      let hint = nearest.map { ": did you mean 'kvctl \($0)'?" } ?? ";"
      return UsageError("there is no command '\(first) \(second)'\(hint) there are \(list)")
    }
    let known = commands.map(\.name) + ["help"]
    let typed = words.prefix(2).joined(separator: " ")
    // Map command names that other tools use to the `kvctl` equivalents.
    let aliases = ["set": "put", "delete": "del", "rm": "del", "ls": "keyspace ls"]
    let nearest =
      aliases[first] ?? Suggestion.nearest(to: first, among: known)
      ?? Suggestion.nearest(to: typed, among: known)
    let hint = nearest.map { ": did you mean '\($0)'?" } ?? ";"
    return UsageError("there is no command '\(first)'\(hint) 'kvctl help' lists the commands")
  }

  /// Returns the arguments that are neither flags nor values of common flags, along with the
  /// unchanged argument list.
  private static func split(_ arguments: [String]) -> (words: [String], all: [String]) {
    var words: [String] = []
    var all = arguments[...]
    while let at = firstWord(in: Array(all)) {
      words.append(all[all.startIndex + at])
      all = all[(all.startIndex + at + 1)...]
    }
    return (words, arguments)
  }

  /// Returns the index of the first argument that is neither a flag nor the value of a common flag.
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

  private static let exitCodes =
    "It exits with 0 ok, 1 other, 2 wrong usage, 3 not found, 4 precondition failed, 5 unavailable"
    + " (nothing was done), 6 deadline or outcome unknown; of a saga 8 undone, 9 a person has to"
    + " decide."

  static var overview: String {
    var lines = [
      "kvctl: talk to a cluster of kvnode", "",
      "  kvctl put greeting hello               set a key",
      "  kvctl get greeting                     read it",
      "  kvctl status                           see how the nodes are",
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
    lines += ["", "'kvctl COMMAND --help' shows its arguments, with examples."]
    lines += ["Nodes are looked for at 127.0.0.1:7401, 7402 and 7403 unless --endpoints or"]
    lines += ["KVCTL_ENDPOINTS say otherwise.", ""]
    lines += TextLayout.wrapped(exitCodes, width: 80)
    return lines.joined(separator: "\n") + "\n"
  }
}
