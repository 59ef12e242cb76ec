internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms

/// The `kvctl` commands `history`, `revision` and `revision compact`.
enum HistoryCommands {
  static let all = [history, revision, compact]

  static let revisionFlag = Flag(
    "revision", value: "N", isSetting: false,
    "in a history keyspace, read at revision N; 0 is the current revision")
  static let retainFlag = Flag(
    "retain", value: "TIME", isSetting: false,
    "how long a new history keyspace keeps replaced values, such as 1h (the default), 7d or"
      + " forever")

  private static let history = Kvctl.command(
    "history", "print the retained changes of a key, newest first",
    examples: [("kvctl history color -k config", "print each revision, event and value")],
    positionals: [Positional("KEY", "key in a history keyspace")],
    flags: [
      Flag("revision", value: "N", isSetting: false, "skip the changes after revision N"),
      Flag("limit", value: "N", isSetting: false, "print at most N changes"),
      Kvctl.keyspaceFlag, Kvctl.hexFlag,
    ],
    notes: ["Control characters are escaped. Exits with 3 if the key has no retained change."]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let limit = try context.settings.integer("limit", in: 1...Int.max) ?? .max
    let changes = context.history.changes(of: key.array, through: try context.revision())
    var printed = 0
    for try await change in changes {
      Console.out(line(change, token: nil, context) + "\n")
      printed += 1
      if printed == limit { break }
    }
    guard printed == 0 else { return .ok }
    Console.err("kvctl: key '\(context.cell(key))' has no retained change")
    return .notFound
  }

  private static let revision = Kvctl.command(
    "revision", "print a history keyspace's revision and floor",
    examples: [("kvctl revision -k config", "show which revisions can be read")],
    flags: [Kvctl.keyspaceFlag],
    notes: ["The floor is the oldest readable revision, or 0 before the first compaction."]
  ) { context in
    show(try await context.history.revisions(), context)
  }

  private static let compact = Kvctl.command(
    "revision compact", "discard the history before a revision",
    examples: [("kvctl revision compact 100 -k config", "raise the floor to revision 100")],
    positionals: [Positional("REVISION", "oldest revision to keep")], flags: [Kvctl.keyspaceFlag],
    notes: ["Exits with 4 if REVISION is in the future, or is not above the floor."]
  ) { context in
    let text = context.positional(0) ?? ""
    guard let revision = Int64(text) else {
      throw UsageError("invalid revision '\(text)': expected a positive integer")
    }
    return show(try await context.history.compact(to: revision), context)
  }

  private static func show(_ revisions: Revisions, _ context: Context) -> ExitCode {
    let text = "revision \(revisions.current), floor \(revisions.floor)"
    Console.out((context.form == .json ? revisions.json.line : text) + "\n")
    return .ok
  }

  /// Formats a change, or a watch's progress if there is none.
  static func line(_ change: HistoryChange?, token: String?, _ context: Context) -> String {
    if context.form == .json { return context.jsonForm.json(change, token: token).line }
    guard let change else { return "progress\t\(token ?? "")" }
    var fields = [change.key]
    if change.record != nil || change.previous != nil { fields.append(change.record?.value ?? []) }
    if let previous = change.previous { fields.append(previous.value) }
    let cells = fields.map { context.cell(Bytes($0)) }
    return "\(change.revision)\t\(change.kind.rawValue)\t" + cells.joined(separator: "\t")
  }
}

extension Context {
  var history: KeyspaceHistory {
    client.keyspace(keyspaceOptions.keyspace, options: baseOptions).history
  }

  /// The value of `--revision`, which cannot be used together with the switches in `excluded`.
  func revision(excluding excluded: [String] = []) throws(UsageError) -> Int64? {
    guard let revision = try settings.integer("revision", in: 0...Int64.max) else { return nil }
    guard let flag = excluded.first(where: settings.isOn) else { return revision }
    throw UsageError("--\(flag) cannot be used together with --revision")
  }

  /// The value of `--retain`, or its default.
  func retentionSeconds() throws(UsageError) -> UInt32 {
    guard let text = settings.text("retain") else { return HistoryLimits.defaultRetentionSeconds }
    guard let seconds = RetentionText.seconds(text) else {
      throw settings.invalidValue("retain", RetentionText.format)
    }
    return seconds
  }
}
