internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl` write commands `put`, `del`, `cas`, `incr` and `append`.
enum RecordCommands {
  static let all: [Subcommand] = [put, delete, compareAndSet, increment, append]

  private static let conditionFlags: [Flag] = [
    Flag("if-absent", isSetting: false, "only where there is no record"),
    Flag("if-version", value: "N", isSetting: false, "only where the record has this version"),
  ]
  private static let writeFlags = flags(Kvctl.writeLevelFlag)
  private static let cpWriteFlags = flags(Kvctl.cpWriteLevelFlag)
  private static func flags(_ level: Flag) -> [Flag] {
    [Kvctl.keyspaceFlag, level, Kvctl.sessionFlag, Kvctl.hexFlag, Kvctl.metaFlag]
  }
  private static let contextFlag = Flag(
    "context", value: "CONTEXT", isSetting: false,
    "in ap keyspaces: supersede what a 'get --context' saw that printed this")

  static let put = Kvctl.command(
    "put", "set a key to a value",
    examples: [
      ("kvctl put greeting hello", "set it"),
      ("kvctl put picture < cat.png", "the value from standard input"),
      ("kvctl put lock me --if-absent", "only if nobody has it"),
      ("kvctl put code 1234 --ttl 10m -k codes", "in an ap keyspace: gone after 10 minutes"),
    ],
    positionals: [
      Positional("KEY", "1 to 4,096 bytes"),
      Positional(
        "VALUE", optional: true, "up to 1 MiB; without it, standard input up to its end"),
    ],
    flags: conditionFlags + [
      contextFlag,
      Flag(
        "ttl", value: "TIME", isSetting: false,
        "in ap keyspaces: how long the value lives: 30s, 10m, 1h"),
    ] + writeFlags
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let value = try value(context)
    var options = try context.options()
    options.context = try versionContext(context)
    options.timeToLive = try context.settings.duration("ttl").map { TimeAmount($0) }
    return try await write(
      .mutate(key: key, .put(value: value, condition: try condition(context) ?? .always)), key,
      options, context)
  }

  static let delete = Kvctl.command(
    "del", "delete keys",
    examples: [
      ("kvctl del greeting", "delete one"),
      ("kvctl del a b c", "delete three, one after the other"),
    ],
    positionals: [Positional("KEY", repeats: true, "what to delete")],
    flags: [
      Flag("if-version", value: "N", isSetting: false, "only where the record has this version"),
      contextFlag,
    ] + writeFlags,
    notes: [
      "Where an ap keyspace keeps siblings it reads the key first, and deletes what it has read: a"
        + " value that somebody writes meanwhile stays."
    ]
  ) { context in
    var code = ExitCode.ok
    var options = try context.options()
    options.context = try versionContext(context)
    if options.context != nil, context.settings.positionals.count > 1 {
      throw UsageError("--context goes with one key")
    }
    let readsFirst = options.context == nil ? try await context.keepsSiblings() : false
    for typed in context.settings.positionals {
      let key = try context.bytes(typed, "the key")
      var condition = KVCommand.Condition.always
      if let version = try context.settings.integer("if-version", in: 0...UInt64.max) {
        condition = .ifVersion(LogIndex(version))
      }
      if readsFirst {
        let found = try await SiblingCommands.read(key, options, context)
        if found.values.isEmpty { Console.say("there was no record '\(context.cell(key))'") }
        options.context = found.context
      }
      let result = try await write(
        .mutate(key: key, .delete(condition: condition)), key, options, context)
      if result != .ok { code = result }
    }
    return code
  }

  static let compareAndSet = Kvctl.command(
    "cas", "set a key if it is as expected",
    examples: [
      ("kvctl cas state open closed", "only if it is 'open'"),
      ("kvctl cas state closed --if-version 7", "only if it has version 7"),
      ("kvctl cas state open --if-absent", "only if there is none"),
    ],
    positionals: [
      Positional("KEY", "the key"),
      Positional("EXPECTED", "the value that it must have; left out with --if-…"),
      Positional("NEW", optional: true, "the new value"),
    ], flags: conditionFlags + cpWriteFlags,
    notes: ["It exits with 4 and changes nothing where the key is not as expected."]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let given = context.settings.positionals.count
    if let condition = try condition(context) {
      guard given == 2, let new = context.positional(1) else {
        throw UsageError("with --if-absent or --if-version it is: kvctl cas KEY NEW")
      }
      let value = try context.bytes(new, "the value")
      return try await write(
        .mutate(key: key, .put(value: value, condition: condition)), key, context)
    }
    guard given == 3, let expected = context.positional(1), let new = context.positional(2) else {
      throw UsageError("NEW is missing: kvctl cas KEY EXPECTED NEW")
    }
    let condition = KVCommand.Condition.ifValue(try context.bytes(expected, "the expected value"))
    let value = try context.bytes(new, "the value")
    return try await write(
      .mutate(key: key, .put(value: value, condition: condition)), key, context)
  }

  static let increment = Kvctl.command(
    "incr", "add to a counter and print the sum",
    examples: [
      ("kvctl incr visits", "add 1"),
      ("kvctl incr stock -3 --min 0", "subtract 3, but not below 0"),
    ],
    positionals: [
      Positional("KEY", "the counter: decimal text; begins at 0"),
      Positional("DELTA", optional: true, "what to add; 1 where left out"),
    ],
    flags: [
      Flag("min", value: "N", isSetting: false, "refuse what would go below"),
      Flag("max", value: "N", isSetting: false, "refuse what would go above"),
    ] + cpWriteFlags,
    notes: [
      "It exits with 4 and changes nothing where the sum would leave the bounds.",
      Kvctl.unknownNote,
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    guard let delta = Int64(context.positional(1) ?? "1") else {
      throw UsageError("DELTA is '\(context.positional(1) ?? "")': it must be a whole number")
    }
    let everything = Int64.min...Int64.max
    return try await write(
      .mutate(
        key: key,
        .add(
          delta: delta, minimum: try context.settings.integer("min", in: everything) ?? .min,
          maximum: try context.settings.integer("max", in: everything) ?? .max)), key, context)
  }

  static let append = Kvctl.command(
    "append", "put bytes after the end of a value and print its new length",
    examples: [
      ("kvctl append visitors 'ann;'", "the value begins empty"),
      ("kvctl append notes < line.txt", "the bytes from standard input"),
    ],
    positionals: [
      Positional("KEY", "1 to 4,096 bytes"),
      Positional(
        "VALUE", optional: true,
        "what to append, up to 1 MiB; without it, standard input up to its end"),
    ], flags: cpWriteFlags,
    notes: [
      "For small values: each append writes the whole value again. It exits with 4 and changes"
        + " nothing where the value would grow longer than 1 MiB.", Kvctl.unknownNote,
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let suffix = try value(context)
    return try await write(.mutate(key: key, .append(suffix: suffix)), key, context)
  }

  /// Returns the VALUE argument, or all of standard input if the argument is omitted.
  private static func value(_ context: Context) throws -> Bytes {
    if let typed = context.positional(1) { return try context.bytes(typed, "the value") }
    if Console.isInputTerminal { Console.say("type the value; Ctrl-D ends it") }
    var input = try LineReader(path: "-")
    do throws(FileError) {
      return Bytes(try input.readAll(limit: Limits.valueBytes))
    } catch {
      // Report a usage error, so that the exit code is the same as when a node rejects an oversized
      // value.
      guard error.isTooLong else { throw error }
      let limit = Measure.grouped(Limits.valueBytes)
      throw UsageError("standard input is longer than \(limit) bytes, the limit of a value")
    }
  }

  /// Decodes `--context`, which identifies the values that a write to an ap keyspace supersedes.
  private static func versionContext(_ context: Context) throws(UsageError) -> Bytes? {
    guard let token = context.settings.text("context") else { return nil }
    guard let bytes = Encodings.bytes(base64: token), !bytes.isEmpty else {
      throw context.settings.wrong("context", "what 'kvctl get --context' printed")
    }
    return Bytes(bytes)
  }

  private static func condition(
    _ context: Context
  ) throws(UsageError) -> KVCommand.Condition? {
    let version = try context.settings.integer("if-version", in: 0...UInt64.max)
    if context.settings.isOn("if-absent") {
      guard version == nil else {
        throw UsageError("--if-absent and --if-version exclude each other: give one")
      }
      return .ifAbsent
    }
    return version.map { .ifVersion(LogIndex($0)) }
  }

  // MARK: Writing

  private static func write(
    _ operation: ClientOperation, _ key: Bytes, _ context: Context
  ) async throws -> ExitCode {
    try await write(operation, key, try context.options(), context)
  }

  static func write(
    _ operation: ClientOperation, _ key: Bytes, _ options: CallOptions, _ context: Context
  ) async throws -> ExitCode {
    let outcome = await context.client.perform(operation, options)
    if case .stored(let receipt) = outcome { return try stored(receipt, key, options, context) }
    guard case .applied(let result, let receipt) = outcome else { throw KVError(outcome) }
    var members = context.members("key", key)
    let version: LogIndex
    var line = "OK"
    switch result {
    case .written(let written):
      version = written
    case .deleted(let existed, let deleted):
      version = deleted
      members.append(.init("existed", .bool(existed)))
      if !existed { Console.say("there was no record '\(context.cell(key))'") }
    case .added(let sum, let added):
      version = added
      members.append(.init("value", .integer(sum)))
      line = "\(sum)"
    case .appended(let length, let appended):
      version = appended
      members.append(.init("length", .integer(Int64(length))))
      line = "\(length)"
    default: throw KVError(outcome)
    }
    members.append(.init("version", .unsigned(version.rawValue)))
    if context.showsMeta { members += context.members(receipt) }
    context.say(receipt, version: version)
    try context.remember(receipt)
    Console.out((context.form == .json ? JSON.object(members).line : line) + "\n")
    return .ok
  }

  /// Prints the result of a write to an ap keyspace and records it in the session file.
  private static func stored(
    _ receipt: QuorumReceipt, _ key: Bytes, _ options: CallOptions, _ context: Context
  ) throws -> ExitCode {
    var members = context.members("key", key)
    members.append(.init("version", .text("\(receipt.version)")))
    if context.showsMeta { members += context.members(receipt) }
    context.say(receipt)
    try context.remember(receipt, key, options)
    Console.out((context.form == .json ? JSON.object(members).line : "OK") + "\n")
    return .ok
  }
}
