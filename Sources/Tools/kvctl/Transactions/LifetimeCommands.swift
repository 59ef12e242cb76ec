internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVLoop
internal import KVText
internal import KVWire

/// The `kvctl` commands `ttl`, `expire` and `persist`.
enum LifetimeCommands {
  static let all: [Subcommand] = [timeToLive, expire, persist]

  private static let key = Positional("KEY", "key, 1 to 4,096 bytes")
  private static let writeNote =
    "The value and the version do not change. Exits with 3 if the key does not exist. For cp"
    + " keyspaces only."

  static let timeToLive = Kvctl.command(
    "ttl", "print the seconds until a key expires",
    examples: [("kvctl ttl code", "print the seconds, rounded up")], positionals: [key],
    flags: [Kvctl.keyspaceFlag] + Kvctl.readFlags + [Kvctl.sessionFlag, Kvctl.hexFlag],
    notes: [
      "Prints 'permanent' if the key does not expire, and 'leased' if it ends with a lease. JSON"
        + " output has milliseconds in \"ttl_ms\". Exits with 3 if the key does not exist.",
      "A key with siblings expires when its last sibling does.",
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let options = try context.options()
    let (latest, outcome) = try await context.client.timeToLive(of: key, options)
    if case .applied(_, let receipt) = outcome { try context.remember(receipt) }
    if case .values(_, let receipt) = outcome { try context.remember(receipt, key, options) }
    guard let found = latest else { return notFound(key, context) }
    var line = found == .leased ? "leased" : "permanent"
    var milliseconds = JSON.null
    if case .remaining(let duration) = found {
      let remaining = TimeAmount(duration).milliseconds
      line = "\((remaining + 999) / 1000)"
      milliseconds = .unsigned(remaining)
    }
    let more: [JSON.Member] = [
      .init("ttl_ms", milliseconds), .init("leased", .bool(found == .leased)),
    ]
    return report(key, line, more, context)
  }

  static let expire = Kvctl.command(
    "expire", "set the time to live of a key",
    examples: [("kvctl expire code 10m", "delete the key in 10 minutes")],
    positionals: [key, Positional("TIME", "time to live, such as 30s, 10m or 1h")],
    flags: RecordCommands.cpWriteFlags, notes: [writeNote]
  ) { context in
    let text = context.positional(1) ?? ""
    guard let milliseconds = TimeToLiveText.milliseconds(text) else {
      throw UsageError("invalid TIME '\(text)': expected \(TimeToLiveText.format)")
    }
    return try await set(.timeToLive(milliseconds: milliseconds), context)
  }

  static let persist = Kvctl.command(
    "persist", "remove the time to live of a key",
    examples: [("kvctl persist code", "keep the key until it is deleted")], positionals: [key],
    flags: RecordCommands.cpWriteFlags, notes: [writeNote]
  ) { context in
    try await set(.permanent, context)
  }

  private static func set(_ lifetime: Lifetime, _ context: Context) async throws -> ExitCode {
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let outcome = await context.client.perform(
      .transaction(Transaction(then: [.setLifetime(key, lifetime)])), try context.options())
    guard case .applied(.transaction(let result), let receipt) = outcome,
      case .count(let count)? = result.results?.first
    else { throw KVError(outcome) }
    context.printReceipt(receipt, version: nil)
    try RecordCommands.afterWrite { try context.remember(receipt) }
    guard count > 0 else { return notFound(key, context) }
    return report(key, "OK", context.showsMeta ? context.members(receipt) : [], context)
  }

  private static func report(
    _ key: Bytes, _ line: String, _ more: [JSON.Member], _ context: Context
  ) -> ExitCode {
    let members = context.members("key", key) + [.init("exists", .bool(true))] + more
    Console.out((context.form == .json ? JSON.object(members).line : line) + "\n")
    return .ok
  }

  private static func notFound(_ key: Bytes, _ context: Context) -> ExitCode {
    let members = context.members("key", key) + [.init("exists", .bool(false))]
    if context.form == .json { Console.out(JSON.object(members).line + "\n") }
    Console.err("kvctl: key '\(context.cell(key))' not found")
    return .notFound
  }
}
