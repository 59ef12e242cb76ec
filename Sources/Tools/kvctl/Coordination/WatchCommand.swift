internal import KVBase
internal import KVClient
internal import KVCommandLine
internal import KVJSONForms

/// The `kvctl watch` command.
enum WatchCommand {
  static let watch = Kvctl.command(
    "watch", "print the changes of a key or prefix as they happen",
    examples: [
      ("kvctl watch greeting", "print each change of one key"),
      ("kvctl watch config/ --prefix --initial", "print the records, then their changes"),
      ("kvctl watch config/ --prefix -o json", "include the resume tokens"),
      ("kvctl watch color -k config --revision 7", "start at an earlier revision"),
    ],
    positionals: [Positional("KEY", "key to watch, or a prefix with --prefix")],
    flags: [
      Flag("prefix", isSetting: false, "watch all keys that start with KEY"),
      Flag("initial", isSetting: false, "first print the existing records, and then 'listed'"),
      Flag(
        "from", value: "TOKEN", isSetting: false,
        "continue after the event with this resume token; the keys must be the same"),
      Flag("progress", isSetting: false, "print a progress mark every 5 s while nothing changes"),
      Flag(
        "revision", value: "N", isSetting: false,
        "in a history keyspace, start with the changes of revision N; 0 is the next revision."
          + " --from takes precedence"),
      Flag("previous", isSetting: false, "in a history keyspace, also print the replaced values"),
      Kvctl.keyspaceFlag, Kvctl.hexFlag,
    ],
    notes: [
      "Each line has the event (put, delete, expire or existing), the key and the value, separated"
        + " by tabs. Control characters are escaped. Only the events of one partition are ordered.",
      "With --revision or --previous, each line starts with the revision, and progress marks appear"
        + " only after changes of other keys. The replaced value is the fifth field.",
      "The command needs a cp keyspace, and continues after node failures. If it is interrupted or"
        + " fails, it prints the last resume token to standard error. The exit code is 4 if the"
        + " cluster no longer has the changes after that token.",
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key").array
    if let start = try historyStart(context) { return try await watchHistory(key, start, context) }
    let start = try start(context.settings)
    let client = context.client
    let options = context.keyspaceOptions
    // Progress marks keep the last token of an idle watch fresh.
    let interval = Duration.seconds(5)
    let watch =
      context.settings.isOn("prefix")
      ? try await client.watch(.prefix(key), from: start, progress: interval, options: options)
      : try await client.watch(key, from: start, progress: interval, options: options)
    return try await follow(watch, from: watch.startToken, context) {
      (line($0, context), $0.kind == .progress, $0.token)
    }
  }

  /// Returns `nil` unless the flags ask for a watch with revisions.
  private static func historyStart(_ context: Context) throws(UsageError) -> HistoryWatch.Start? {
    let settings = context.settings
    let revision = try context.revision()
    let token = settings.text("from").flatMap { HistoryWatch.Token($0) }
    guard token != nil || revision != nil || settings.isOn("previous") else { return nil }
    if settings.isOn("initial") {
      throw UsageError("--initial cannot be used with revisions; use 'kvctl scan --revision'")
    }
    if settings.has("from"), token == nil {
      throw settings.invalidValue("from", "a resume token printed by 'kvctl watch --revision'")
    }
    return token.map { .after($0) } ?? .revision(revision ?? 0)
  }

  private static func watchHistory(
    _ key: [UInt8], _ start: HistoryWatch.Start, _ context: Context
  ) async throws -> ExitCode {
    let withPrevious = context.settings.isOn("previous")
    let watch =
      context.settings.isOn("prefix")
      ? try await context.history.watch(.prefix(key), from: start, withPrevious: withPrevious)
      : try await context.history.watch(key, from: start, withPrevious: withPrevious)
    return try await follow(watch, from: watch.startToken, context) {
      (HistoryCommands.line($0.change, token: "\($0.token)", context), $0.change == nil, $0.token)
    }
  }

  private static func start(_ settings: Settings) throws(UsageError) -> Watch.Start {
    guard let text = settings.text("from") else {
      return settings.isOn("initial") ? .initial : .now
    }
    if settings.isOn("initial") { throw UsageError("--initial and --from cannot be used together") }
    guard let token = ResumeToken(text) else {
      throw settings.invalidValue("from", "a resume token printed by 'kvctl watch'")
    }
    return .after(token)
  }

  private static func follow<Events: AsyncSequence & Sendable, Token: Sendable>(
    _ watch: Events, from start: Token, _ context: Context,
    _ show: @escaping @Sendable (Events.Element) -> (line: String, isProgress: Bool, token: Token)
  ) async throws -> ExitCode where Events.AsyncIterator: SendableMetatype {
    try await Signals.runUntilInterrupted {
      var token = start
      var canContinue = true
      defer {
        if canContinue, !Signals.isOutputClosed { Console.err("to continue, use --from \(token)") }
      }
      let showsProgress = context.settings.isOn("progress")
      do {
        for try await event in watch {
          if Task.isCancelled { return }
          let shown = show(event)
          if !shown.isProgress || showsProgress { Console.out(shown.line + "\n") }
          token = shown.token
        }
      } catch let error as KVError {
        canContinue = error.kind != .outOfRange && error.kind != .notFound
        throw error
      }
    }
    return .ok
  }

  private static func line(_ event: WatchEvent, _ context: Context) -> String {
    if context.form == .json { return context.jsonForm.json(event).line }
    if event.kind == .progress { return "progress\t\(event.token)" }
    let key = event.key.isEmpty ? nil : Bytes(event.key)
    let value = event.value.map { context.described(Bytes($0.bytes)) }
    let fields = [key, value].compactMap { $0.map(context.cell) }
    return ([event.kind.rawValue] + fields).joined(separator: "\t")
  }
}

extension Context {
  /// The options of a call through the public API, for a command that has `--keyspace`.
  var keyspaceOptions: Options {
    var options = baseOptions
    options.keyspace = settings.text("keyspace") ?? options.keyspace
    return options
  }
}
