internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVWire

/// The `kvctl` commands `keyspace create`, `keyspace ls` and `keyspace drop`.
enum KeyspaceCommands {
  static let all: [Subcommand] = [create, list, KeyspaceSetCommand.command, drop]

  static let create = Kvctl.command(
    "keyspace create", "create a keyspace",
    examples: [
      ("kvctl keyspace create accounts", "create a linearizable (cp) keyspace"),
      ("kvctl keyspace create config --pinned", "keep all keys in one partition"),
      ("kvctl keyspace create audit --history", "keep replaced values for an hour"),
      (
        "kvctl keyspace create carts --mode ap --conflict siblings",
        "create a leaderless (ap) keyspace that keeps concurrent writes"
      ),
      ("kvctl keyspace create likes --mode ap --conflict counter", "create one for 'kvctl incr'"),
      ("kvctl keyspace create tags --mode ap --conflict set", "create one for 'kvctl set'"),
    ],
    positionals: [Positional("NAME", "keyspace name: letters, digits, '-', '_' and '.'")],
    flags: [
      Flag(
        "mode", value: "MODE", default: "cp", isSetting: false,
        "cp (linearizable; needs a majority of the replicas) or ap (leaderless; needs only as many"
          + " replicas as the request's consistency level, and the others catch up later)"
      ).offering(["cp", "ap"]),
      Flag(
        "pinned", isSetting: false,
        "keep all keys of a cp keyspace in one partition, so that its writes have one order and a"
          + " transaction takes one log entry"),
      Flag(
        "history", isSetting: false,
        "number the changes with revisions and keep replaced values, for reads and watches at a"
          + " revision. Implies --pinned"),
      HistoryCommands.retainFlag,
      Flag(
        "conflict", value: "POLICY", isSetting: false,
        "with --mode ap, how to handle concurrent writes: lww (last write wins, the default),"
          + " siblings (keep all values until a write supersedes them), counter (each key is a"
          + " counter, and increments add up) or set (each key is a set, and additions merge)"
      ).offering(ConflictPolicy.allCases.map(\.name)),
      Flag(
        "level", value: "LEVEL", isSetting: false,
        "with --mode ap, the consistency level of requests that do not specify a level: one, quorum"
          + " (the default) or all"
      ).offering(APFlags.levels.map(\.name)),
      Flag(
        "durability", value: "WHEN", isSetting: false,
        "with --mode ap, when writes are acknowledged: synced (after fsync, the default) or"
          + " periodic (before fsync). Periodic durability requires --conflict lww, and a power"
          + " failure can lose the last 10 ms of writes"
      ).offering(["synced", "periodic"]),
      Flag(
        "sloppy", isSetting: false,
        "with --mode ap, let any node hold a write at level one until it reaches a replica"),
      KeyspaceSetCommand.waitFlag,
    ],
    notes: [
      "Only --level and --sloppy can be changed later, with 'kvctl keyspace set'.",
      KeyspaceSetCommand.sloppyNote, "A counter or a set keyspace cannot be sloppy.",
    ]
  ) { context in
    let name = context.positional(0) ?? ""
    let settings = context.settings
    let mode = try settings.choice("mode", [("cp", KeyspaceMode.cp), ("ap", .ap)]) ?? .cp
    if mode == .cp,
      let extra = ["conflict", "level", "durability", "sloppy"].first(where: settings.has)
    {
      throw UsageError("--\(extra) requires --mode ap")
    }
    if mode == .ap, let extra = ["pinned", "history"].first(where: settings.isOn) {
      throw UsageError("--\(extra) requires --mode cp")
    }
    let wait = try settings.duration("wait") ?? .zero
    var apSettings = try APFlags.settings(settings)
    apSettings.isSloppy = settings.isOn("sloppy")
    if let problem: String = apSettings.problem { throw UsageError(problem) }
    var operation: ClientOperation =
      settings.isOn("pinned")
      ? .createPinnedKeyspace(name: name)
      : .createKeyspace(name: name, mode: mode, quorum: apSettings)
    if settings.isOn("history") {
      let seconds = try context.retentionSeconds()
      operation = .createHistoryKeyspace(name: name, retentionSeconds: seconds)
    } else if settings.has("retain") {
      throw UsageError("--retain requires --history")
    }
    let outcome = await context.client.perform(operation, try context.options())
    guard case .applied(.keyspace(let created), _) = outcome else { throw KVError(outcome) }
    if apSettings.isSloppy,
      try await !KeyspaceSetCommand.awaitHolders(of: created, Administration(context), for: wait)
    {
      return .unknown
    }
    Console.out(context.form == .json ? JSON.object(created.jsonMembers).line + "\n" : "OK\n")
    return .ok
  }

  static let drop = Kvctl.command(
    "keyspace drop", "drop a keyspace and all its records",
    examples: [
      ("kvctl keyspace drop accounts", "drop the keyspace permanently"),
      ("kvctl keyspace drop accounts --yes", "skip the confirmation prompt"),
    ],
    positionals: [Positional("NAME", "keyspace to drop")],
    flags: [
      Flag(
        "yes", isSetting: false,
        "skip the confirmation, which is requested only if standard input is a terminal")
    ],
    notes: ["The nodes also discard the writes that they hold for the keyspace."]
  ) { context in
    let name = context.positional(0) ?? ""
    if Console.isInputTerminal, !context.settings.isOn("yes") {
      Console.err("this deletes all records of '\(name)' on all nodes; type its name to confirm:")
      var input = try LineReader(path: "-")
      let typed = try input.next(limit: Limits.commandBytes) ?? []
      guard String(decoding: typed, as: UTF8.self) == name else {
        Console.err("kvctl: the input does not match '\(name)'; nothing was changed")
        return .other
      }
    }
    try await context.client.dropKeyspace(name, options: context.baseOptions)
    Console.out(context.form == .json ? "{\"dropped\":true}\n" : "OK\n")
    return .ok
  }

  static let list = Kvctl.command(
    "keyspace ls", "list the keyspaces",
    examples: [("kvctl keyspace ls", "show names, modes and estimated sizes")],
    notes: [
      "A size is unknown if you may neither monitor the cluster nor read the whole keyspace, or if"
        + " a partition's leader does not report it within 2 s. Set --timeout if a large"
        + " cluster needs longer.", "In a set keyspace, each member counts as a key.",
    ]
  ) { context in
    let view = try await context.client.map(try context.options())
    if view.map.hasUnknownKeyspaces {
      Console.err("warning: the list omits keyspaces of an unknown mode; upgrade this program")
    }
    let wait: Duration = context.settings.isExplicit("timeout") ? context.timeout : .seconds(2)
    let sizes = await KeyspaceSizes.fetch(view, context.client, timeout: wait)
    switch context.form {
    case .json:
      for keyspace in view.map.keyspaces {
        let members = keyspace.jsonMembers + sizes.jsonMembers(of: keyspace.id)
        Console.out(JSON.object(members).line + "\n")
      }
    case .simple, .table:
      var table = Table([
        .elastic("NAME"), .left("MODE"), .right("ID"), .left("SETTINGS"), .right("KEYS"),
        .right("BYTES"),
      ])
      // The sizes must not take room from the names.
      table.width += 24
      for keyspace in view.map.keyspaces {
        let history = keyspace.retentionText.map { ", history retained \($0)" } ?? ""
        let sloppy = keyspace.apSettings.isSloppy ? ", sloppy" : ""
        let settings =
          keyspace.pinnedPartition.map { "pinned to partition \($0.rawValue)\(history)" }
          ?? keyspace.settings.map(\.value).joined(separator: ", ")
        let cells = [keyspace.name, keyspace.mode == .cp ? "cp" : "ap", "\(keyspace.id.rawValue)"]
        table.add(cells + [settings + sloppy] + sizes.cells(of: keyspace.id))
      }
      Console.out(table.text())
    }
    return .ok
  }
}
