internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl` commands `keyspace create`, `keyspace ls` and `keyspace drop`.
enum KeyspaceCommands {
  static let all: [Subcommand] = [create, list, drop]

  static let create = Kvctl.command(
    "keyspace create", "create a keyspace",
    examples: [
      ("kvctl keyspace create accounts", "a linearizable one"),
      ("kvctl keyspace create carts --mode ap --conflict siblings", "one without a leader"),
    ],
    positionals: [Positional("NAME", "letters, digits, '-', '_' and '.'")],
    flags: [
      Flag(
        "mode", value: "MODE", default: "cp", isSetting: false,
        "cp: linearizable, a minority of the nodes refuses; ap: it goes on wherever enough replicas"
          + " for the level are reached, and they converge"),
      Flag(
        "conflict", value: "POLICY", isSetting: false,
        "ap: what becomes of concurrent writes: lww (the default: the last one wins) or siblings"
          + " (all are kept until one write has seen them)"),
      Flag(
        "level", value: "LEVEL", isSetting: false,
        "ap: replicas that take part where a request names no level: one, quorum (the default)"
          + " or all"
      ),
      Flag(
        "durability", value: "WHEN", isSetting: false,
        "ap: writes are acknowledged once synced (the default) or, with periodic, before: a loss of"
          + " power may take the last 10 ms; with lww only"),
    ],
    notes: ["None of it can be changed later."]
  ) { context in
    let name = context.positional(0) ?? ""
    let settings = context.settings
    let mode = try settings.choice("mode", [("cp", KeyspaceMode.cp), ("ap", .ap)]) ?? .cp
    if mode == .cp, let extra = ["conflict", "level", "durability"].first(where: settings.has) {
      throw UsageError("--\(extra) goes with --mode ap")
    }
    let outcome = await context.client.perform(
      .createKeyspace(name: name, mode: mode, quorum: try QuorumFlags.settings(settings)),
      try context.options())
    guard case .applied(.keyspace(let made), _) = outcome else { throw KVError(outcome) }
    Console.out(context.form == .json ? json(made).line + "\n" : "OK\n")
    return .ok
  }

  static let drop = Kvctl.command(
    "keyspace drop", "drop a keyspace and all its records",
    examples: [
      ("kvctl keyspace drop accounts", "it can't be taken back"),
      ("kvctl keyspace drop accounts --yes", "without a question"),
    ],
    positionals: [Positional("NAME", "the keyspace")],
    flags: [
      Flag(
        "yes", isSetting: false, "do not ask; where there is no terminal to ask at, it is needed")
    ]
  ) { context in
    let name = context.positional(0) ?? ""
    if !context.settings.isOn("yes") {
      guard Console.isInputTerminal else {
        throw UsageError(
          "this deletes all records of '\(name)' on all nodes, and there is no terminal to ask at:"
            + " give --yes")
      }
      Console.say("this deletes all records of '\(name)' on all nodes; type its name to go on:")
      var input = try LineReader(path: "-")
      let typed = try input.next(limit: Limits.commandBytes) ?? []
      guard String(decoding: typed, as: UTF8.self) == name else {
        Console.say("kvctl: that is not '\(name)': nothing was dropped")
        return .other
      }
    }
    try await context.client.dropKeyspace(name, options: Options(timeout: context.timeout))
    Console.out(context.form == .json ? "{\"dropped\":true}\n" : "OK\n")
    return .ok
  }

  static let list = Kvctl.command(
    "keyspace ls", "list the keyspaces", examples: [("kvctl keyspace ls", "names and modes")]
  ) { context in
    let view = try await context.client.map(try context.options())
    switch context.form {
    case .json:
      for keyspace in view.map.keyspaces { Console.out(json(keyspace).line + "\n") }
    case .simple, .table:
      var table = Table([.elastic("NAME"), .left("MODE"), .right("ID"), .left("SETTINGS")])
      for keyspace in view.map.keyspaces {
        let settings = members(keyspace).map(\.1).joined(separator: ", ")
        table.add([
          keyspace.name, keyspace.mode == .cp ? "cp" : "ap", "\(keyspace.id.rawValue)", settings,
        ])
      }
      Console.out(table.text())
    }
    return .ok
  }

  private static func json(_ keyspace: KeyspaceDescriptor) -> JSON {
    .object(
      [
        .init("name", .text(keyspace.name)),
        .init("mode", .text(keyspace.mode == .cp ? "cp" : "ap")),
        .init("id", .unsigned(UInt64(keyspace.id.rawValue))),
      ] + members(keyspace).map { .init($0.0, .text($0.1)) })
  }

  /// Returns the settings of an ap keyspace as pairs of flag name and value.
  private static func members(_ keyspace: KeyspaceDescriptor) -> [(String, String)] {
    guard keyspace.mode == .ap else { return [] }
    return [
      ("conflict", keyspace.quorum.conflict.name), ("level", keyspace.quorum.level.name),
      ("durability", keyspace.quorum.isPeriodic ? "periodic" : "synced"),
    ]
  }
}
