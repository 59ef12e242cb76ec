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
    ],
    positionals: [Positional("KEY", "key to watch, or a prefix with --prefix")],
    flags: [
      Flag("prefix", isSetting: false, "watch all keys that start with KEY"),
      Flag("initial", isSetting: false, "first print the existing records, and then 'listed'"),
      Flag(
        "from", value: "TOKEN", isSetting: false,
        "continue after the event with this resume token; the keys must be the same"),
      Flag("progress", isSetting: false, "print a progress mark every 5 s while nothing changes"),
      Kvctl.keyspaceFlag, Kvctl.hexFlag,
    ],
    notes: [
      "Each line has the event (put, delete, expire or existing), the key and the value, separated"
        + " by tabs. Control characters are escaped. Only the events of one partition are ordered.",
      "The command needs a cp keyspace, and continues after node failures. If it is interrupted or"
        + " fails, it prints the last resume token to standard error. The exit code is 4 if the"
        + " cluster no longer has the changes after that token.",
    ]
  ) { context in
    let start = try start(context.settings)
    let key = try context.bytes(context.positional(0) ?? "", "the key").array
    let (client, options) = (context.client, context.keyspaceOptions)
    // Progress marks keep the last token of an idle watch fresh.
    let interval = Duration.seconds(5)
    let watch =
      context.settings.isOn("prefix")
      ? try await client.watch(.prefix(key), from: start, progress: interval, options: options)
      : try await client.watch(key, from: start, progress: interval, options: options)
    try await Signals.runUntilInterrupted { try await follow(watch, context) }
    return .ok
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

  private static func follow(_ watch: Watch, _ context: Context) async throws {
    var token = watch.startToken
    var canContinue = true
    defer {
      if canContinue, !Signals.isOutputClosed { Console.err("to continue, use --from \(token)") }
    }
    let showsProgress = context.settings.isOn("progress")
    do throws(KVError) {
      for try await event in watch {
        if Task.isCancelled { return }
        if event.kind != .progress || showsProgress { Console.out(line(event, context) + "\n") }
        token = event.token
      }
    } catch {
      canContinue = error.kind != .outOfRange && error.kind != .notFound
      throw error
    }
  }

  private static func line(_ event: WatchEvent, _ context: Context) -> String {
    if context.form == .json { return context.jsonForm.json(event).line }
    if event.kind == .progress { return "progress\t\(event.token)" }
    let key = event.key.isEmpty ? nil : Bytes(event.key)
    let fields = [key, event.value.map { Bytes($0.bytes) }].compactMap { $0.map(context.cell) }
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
