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

  /// The commands, grouped as the overview lists them. The rarest ones are last.
  static let topics: [(title: String, commands: [Subcommand])] = [
    ("Records", ReadCommands.all + [ScanCommandLine.scan] + RecordCommands.all),
    ("Keyspaces", KeyspaceCommands.all + TransferCommands.all),
    (
      "Cluster state",
      [ClusterCommands.status, ClusterCommands.health, TopCommand.command, WhereCommand.command]
    ),
    ("Transactions and expiry", [TransactionCommand.command] + LifetimeCommands.all),
    ("Watches, leases and locks", [WatchCommand.watch] + LeaseCommands.all + LockCommands.all),
    ("Sets (ap keyspaces)", SetCommands.all),
    ("Sagas", SagaCommands.all),
    ("Tasks of sagas", TaskCommands.all),
    ("Backups", BackupCommands.all + [RestoreCommand.restore]),
    ("Users and roles", UserCommands.all + RoleCommands.all + GrantCommands.all + AuthCommands.all),
    ("History keyspaces", HistoryCommands.all),
    ("Siblings and repair (ap keyspaces)", SiblingCommands.all + RepairCommands.all),
    ("Membership", MembersCommand.all + PlanCommands.all),
    ("Replicas and leaders", ReplicationCommands.all + MoveCommands.all + LeaderCommands.all),
    ("Certificates", CertificateCommands.all),
    ("Maintenance", [VerifyCommand.command, CompactCommand.compact] + UpgradeCommands.all),
    ("Migration from other stores", [RedisImportCommand.command, EtcdImportCommand.command]),
    ("Other", [ExplainCommand.explain, CompletionCommand.completion, ClusterCommands.version]),
  ]
  static let commands = topics.flatMap(\.commands)

  /// The flags that every command accepts.
  static let commonFlags: [Flag] =
    [
      Flag(
        "endpoints", value: "LIST", default: "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403",
        repeats: true,
        "comma-separated node addresses (host:port). An entry of the form id=host:port overrides"
          + " the address that the cluster advertises for that node"),
      Flag(
        "timeout", value: "TIME", default: "5s",
        "timeout of each call, such as 500ms, 2s or 1m; a bare number is seconds"),
      Flag(
        "output", short: "o", value: "FORM", default: "simple",
        "output format: simple, json or table; commands that have no table format print the simple"
          + " format instead"
      ).offering(Context.formats.map(\.name)),
      Flag(
        "traceparent", value: "VALUE",
        "W3C traceparent to send with the requests (default: the variable TRACEPARENT)"),
      Flag("config", value: "FILE", "config file with 'flag = value' lines"),
    ] + SecurityFlags.client

  static let keyspaceFlag = Flag(
    "keyspace", short: "k", value: "NAME", default: "default", "keyspace to use")
  static let hexFlag = Flag("hex", "take and print keys and values in hexadecimal")
  static let metaFlag = Flag(
    "meta", "also print the version, the responding node and how the call was served")
  /// The `--consistency` flag of write commands that support both keyspace modes.
  static let writeLevelFlag = levelFlag(
    "in a cp keyspace, \(cpWrites). In an ap keyspace, \(apLevels)", Levels.writes.map(\.name))
  /// The `--consistency` flag of write commands that support only cp keyspaces.
  static let cpWriteLevelFlag = levelFlag(cpWrites, ["linearizable", "quorum"])
  /// The `--consistency` flag of commands that support only ap keyspaces.
  static let apLevelFlag = levelFlag(apLevels, APFlags.levels.map(\.name))
  private static let cpWrites =
    "linearizable (the default) or quorum; both wait until a majority has the write on disk"
  private static let apLevels = "the number of replicas to wait for: one, quorum or all"
  private static func levelFlag(_ text: String, _ levels: [String]) -> Flag {
    Flag("consistency", value: "LEVEL", text).offering(levels)
  }
  static let readFlags: [Flag] = [
    Flag(
      "consistency", value: "LEVEL",
      "consistency level of the read. In a cp keyspace: linearizable (the default), quorum, session"
        + " or stale. In an ap keyspace: one, quorum, all or session. See 'kvctl explain"
        + " consistency LEVEL'"
    ).offering(Levels.reads.map(\.name)),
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
      + " nothing older than the session has already written or read. In ap keyspaces, it reads"
      + " all but its last 256 keys at quorum or all. The token does not replace --context, which a"
      + " put still needs to overwrite siblings. Parallel commands can share FILE")

  /// Creates a subcommand. Prefixes `name` with `kvctl` in the help text and appends `commonFlags`
  /// to `flags`.
  static func command(
    _ name: String, _ summary: String, examples: [(line: String, meaning: String)],
    positionals: [Positional] = [], flags: [Flag] = [], notes: [String] = [],
    advice: [String: String] = [:], run: @escaping @Sendable (Context) async throws -> ExitCode
  ) -> Subcommand {
    var spec = CommandSpec(
      "kvctl \(name)", summary, examples: examples, positionals: positionals,
      flags: flags + commonFlags, notes: notes)
    spec.advice = advice
    return Subcommand(name: name, summary: summary, spec: spec, run: run)
  }

  /// The help note for commands that are not idempotent.
  static let unknownNote =
    "Exit code 6 means that the outcome is unknown: the write may have taken effect or may still do"
    + " so. Read the key before you run the command again, or the write may be applied twice."

  static func run(_ arguments: [String]) async -> ExitCode {
    let arguments = Invocation.joiningLists(in: arguments)
    do {
      return try await dispatch(arguments)
    } catch let error as UsageError {
      Console.reportError("kvctl", "\(error)".escaped)
      return .usage
    } catch let error as KVError {
      // A read changes nothing, so omit the "outcome unknown" prefix for `get`, `scan` and
      // `export`. They are recognized by their `--after` flag, which `txn` has too.
      let command = Invocation(arguments)?.command
      let hasAfter = command?.spec.flags.contains { $0.name == "after" } ?? false
      let isRead = hasAfter && command?.name != TransactionCommand.command.name
      let prefix = error.outcome == .unknown && !isRead ? "outcome unknown: " : ""
      let levels = command.map { Levels.names(acceptedBy: $0.spec) } ?? []
      let message = error.message(forLevels: levels)
      Console.reportError("kvctl", "\(prefix)\(message.escaped)")
      return ExitCode(error)
    } catch {
      Console.reportError("kvctl", "\(error)".escaped)
      return .other
    }
  }

  /// Handles a command line that names no command.
  private static func showHelp(_ arguments: [String]) throws(UsageError) -> ExitCode {
    var words = Invocation.words(in: arguments)
    let wantsHelp = words.first == "help" || arguments.contains { $0 == "--help" || $0 == "-h" }
    if words.first == "help" { words.removeFirst() }
    if words.isEmpty, !wantsHelp, arguments.contains("--version") {
      IgnoredInput.report(extra: arguments.dropFirst(), after: "kvctl --version")
      Console.out("kvctl \(ToolVersion.current)\n")
      return .ok
    }
    let text: String
    if wantsHelp, let topic = Invocation(words) {
      IgnoredInput.report(extra: topic.arguments, after: "kvctl help \(topic.command.name)")
      text = topic.command.spec.help(environmentPrefix: environmentPrefix)
    } else if let overview = words.isEmpty ? Overview.text : Overview.text(ofGroup: words) {
      text = overview
    } else {
      throw Overview.unknown(words)
    }
    if wantsHelp { Console.out(text) } else { Console.err(text) }
    return wantsHelp ? .ok : .usage
  }

  private static func dispatch(_ arguments: [String]) async throws -> ExitCode {
    guard let invocation = Invocation(arguments) else { return try showHelp(arguments) }
    let command = invocation.command
    let parsed = try invocation.parse()
    if parsed.helpRequested {
      Console.out(command.spec.help(environmentPrefix: environmentPrefix))
      return .ok
    }
    try invocation.checkAmbiguity()
    let settings = try Settings(
      command.spec, parsed, environmentPrefix: environmentPrefix,
      environment: Console.environment, otherFlags: commands.flatMap(\.spec.flags),
      read: Console.readText)
    let context = try Context(settings)
    for warning in try UnusedFlags.check(command, context, environment: Console.environment) {
      Console.reportError("kvctl", warning)
    }
    let exitCode: ExitCode
    do {
      exitCode = try await command.run(context)
    } catch {
      await context.client.close()
      guard var denial = error as? KVError, denial.kind == .permissionDenied,
        needsReadAndWrite(command, settings)
      else { throw error }
      denial.message += ". Conditions, counters, appends and sagas need both read and write"
      throw denial
    }
    // Closing the client releases the retry deduplication state that the partitions keep for it.
    // Otherwise every run of kvctl would leave such state behind.
    await context.client.close()
    return exitCode
  }

  private static func needsReadAndWrite(_ command: Subcommand, _ settings: Settings) -> Bool {
    ["cas", "incr", "append", "txn", "saga run", "saga start"].contains(command.name)
      || settings.all.contains { $0.name.hasPrefix("if-") && $0.origin == .flag }
  }
}
