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
    notes: [
      "Also prints the context for 'kvctl resolve', on standard error or in each line of JSON."
        + " Exits with 3 if the key does not exist."
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let found = try await readValues(key, try context.options(), context)
    let records = ShownRecord.all(key, found)
    let token = found.context.isEmpty ? nil : Encodings.base64(found.context.array)
    let more = token.map { [JSON.Member("context", .text($0))] } ?? []
    switch context.form {
    case .simple: for record in records { Console.out(record.sibling(context)) }
    case .json:
      for record in records {
        let members = context.members("key", key) + context.members("value", record.value)
        Console.out(JSON.object(members + record.versionMembers(context) + more).line + "\n")
      }
    case .table: Console.out(ShownRecord.table(records, context))
    }
    if let token, context.form != .json { Console.err("context: \(token)") }
    return .ok
  }

  static let resolve = Kvctl.command(
    "resolve", "replace the siblings of a key with a single value",
    examples: [
      ("kvctl resolve cart 'tea,milk' -k carts --context $c", "replace the siblings of a read"),
      (
        "kvctl resolve cart --pick 1760000000000.0@r2 -k carts --context $c",
        "keep only this version's value"
      ),
    ],
    positionals: [
      Positional("KEY", "key to resolve"), Positional("VALUE", optional: true, "new value"),
    ],
    flags: [
      Flag(
        "context", value: "CONTEXT", isSetting: false,
        "the token that 'kvctl siblings' or 'kvctl get --context' printed with the siblings to"
          + " replace; required"),
      Flag(
        "pick", value: "VERSION", isSetting: false,
        "keep the sibling with this version, as printed by 'kvctl siblings'"),
      Flag(
        "ttl", value: "TIME", isSetting: false,
        "the result's time to live, such as 30s or 1h. Without it, VALUE expires with the last"
          + " sibling that it replaces, and a picked sibling keeps its expiry time"),
      Kvctl.keyspaceFlag, Kvctl.apLevelFlag, Kvctl.hexFlag, Kvctl.metaFlag,
    ],
    notes: [
      "A value that another client has written since your read is kept as a sibling. Exits with 3"
        + " if the key does not exist, and with 4 if a sibling of your read has been replaced."
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    var options = try context.options()
    let picked = context.settings.text("pick")
    guard (picked == nil) != (context.positional(1) == nil) else {
      throw UsageError("specify either VALUE or --pick VERSION")
    }
    let timeToLive = try RecordCommands.timeToLive(context)
    guard let token = try RecordCommands.versionContext(context) else {
      throw UsageError(
        "missing --context, which identifies the siblings that you have merged: pass the token"
          + " that 'kvctl siblings' prints")
    }
    var found = try await readValues(key, options, context)
    found.values = try await siblings(of: key, found, namedBy: token, context)
    let value: Bytes
    var expiry = found.latestExpiry.map(Expiry.init(milliseconds:))
    if let picked {
      guard let match = found.values.first(where: { "\($0.version)" == picked }) else {
        throw UsageError(
          "key '\(context.cell(key))' has no version \(picked) in this context; its versions are "
            + found.values.map { "\($0.version)" }.joined(separator: ", "))
      }
      value = match.value ?? Bytes()
      expiry = Expiry(match)
    } else {
      value = try context.bytes(context.positional(1) ?? "", "the value")
    }
    options.timeToLive = timeToLive ?? expiry?.timeToLive(at: SystemClock.wallMilliseconds())
    options.context = token
    return try await RecordCommands.write(
      .mutate(key: key, .put(value: value)), key, options, context)
  }

  /// Returns the values of `found` that the user's read returned too. Throws if one of that read's
  /// values is gone, because its expiry time is then unknown.
  private static func siblings(
    of key: Bytes, _ found: FoundValues, namedBy token: Bytes, _ context: Context
  ) async throws -> [VersionedValue] {
    guard let keyspace = try await context.keyspaceDescriptor(), keyspace.keepsSiblings else {
      throw UsageError("the keyspace keeps no siblings, so there is nothing to resolve")
    }
    let name = KeyName(keyspace.id, key)
    guard let earlier = try? VersionContext(decoding: token, for: name) else {
      throw context.settings.invalidValue("context", "the token of a read of this key")
    }
    let current = try VersionContext(decoding: found.context, for: name)
    let values = found.values.filter { earlier.live.contains($0.version) }
    guard !values.isEmpty, earlier.live.allSatisfy(current.live.contains) else {
      throw KVError(
        .rejected, .conditionFailed,
        "the siblings of key '\(context.cell(key))' have changed since your read; read them again")
    }
    return values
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
