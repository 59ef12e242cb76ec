internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVLeaderless
internal import KVLoop
internal import KVWire

/// The `kvctl siblings` and `kvctl resolve` commands, which list and resolve concurrent values in
/// ap keyspaces.
enum SiblingCommands {
  static let all: [Subcommand] = [siblings, resolve]

  static let siblings = Kvctl.command(
    "siblings", "list all values of a key in an ap keyspace, with their versions",
    examples: [
      ("kvctl siblings cart -k carts", "list versions and values, oldest first")
    ],
    positionals: [Positional("KEY", "key to read")],
    flags: [Kvctl.keyspaceFlag, Kvctl.apLevelFlag, Kvctl.hexFlag],
    notes: ["Exits with 3 if the key does not exist."]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let found = try await readValues(key, try context.options(), context)
    let records = ShownRecord.all(key, found)
    switch context.form {
    case .simple: for record in records { Console.out(record.sibling(context)) }
    case .json: for record in records { Console.out(record.line(context)) }
    case .table: Console.out(ShownRecord.table(records, context))
    }
    return .ok
  }

  static let resolve = Kvctl.command(
    "resolve", "replace the siblings of a key with a single value",
    examples: [
      ("kvctl resolve cart 'tea,milk' -k carts", "replace all siblings with this value"),
      ("kvctl resolve cart --pick 1760000000000.0@r2 -k carts", "keep only this version's value"),
    ],
    positionals: [
      Positional("KEY", "key to resolve"), Positional("VALUE", optional: true, "new value"),
    ],
    flags: [
      Flag(
        "pick", value: "VERSION", isSetting: false,
        "keep the sibling with this version, as printed by 'kvctl siblings'"),
      Flag(
        "ttl", value: "TIME", isSetting: false,
        "the result's time to live, such as 30s or 1h. Without it, VALUE is permanent, and a picked"
          + " sibling keeps its expiry time"),
      Kvctl.keyspaceFlag, Kvctl.apLevelFlag, Kvctl.hexFlag, Kvctl.metaFlag,
    ],
    notes: [
      "The command reads the key and replaces the values that it read. A value that another client"
        + " writes in the meantime is kept as a sibling. Exits with 3 if the key does not exist."
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    var options = try context.options()
    let picked = context.settings.text("pick")
    guard (picked == nil) != (context.positional(1) == nil) else {
      throw UsageError("specify either VALUE or --pick VERSION")
    }
    let timeToLive = try RecordCommands.timeToLive(context)
    let found = try await readValues(key, options, context)
    let value: Bytes
    if let picked {
      guard let match = found.values.first(where: { "\($0.version)" == picked }) else {
        throw UsageError(
          "key '\(context.cell(key))' has no version \(picked); its versions are "
            + found.values.map { "\($0.version)" }.joined(separator: ", "))
      }
      value = match.value ?? Bytes()
      options.timeToLive = Expiry(match)?.timeToLive(at: SystemClock.wallMilliseconds())
    } else {
      value = try context.bytes(context.positional(1) ?? "", "the value")
    }
    options.timeToLive = timeToLive ?? options.timeToLive
    options.context = found.context
    if options.timeToLive == nil, let expiry = Expiry(ofKey: found) {
      Console.err(
        "kvctl: warning: key '\(context.cell(key))'"
          + " \(expiry.text(at: SystemClock.wallMilliseconds())), but the new value is permanent;"
          + " pass --ttl to let it expire")
    }
    return try await RecordCommands.write(
      .mutate(key: key, .put(value: value)), key, options, context)
  }

  /// Reads all values of the key. Throws `notFound` if the key has none.
  private static func readValues(
    _ key: Bytes, _ options: CallOptions, _ context: Context
  ) async throws -> FoundValues {
    let found = try await read(key, options, context)
    guard !found.values.isEmpty else {
      throw KVError(.rejected, .notFound, "key '\(context.cell(key))' not found")
    }
    return found
  }

  /// Reads all values of the key, along with the context for a write that supersedes them.
  static func read(
    _ key: Bytes, _ options: CallOptions, _ context: Context
  ) async throws -> FoundValues {
    var options = options
    // When `del` deletes several keys, `options` still holds the previous key's context.
    options.context = nil
    switch await context.client.perform(.get(key: key), options) {
    case .values(let found, _): return found
    case .record:
      throw UsageError(
        "'\(options.keyspace)' is a cp keyspace and has no siblings; choose an ap keyspace with -k")
    case let outcome: throw KVError(outcome)
    }
  }
}
