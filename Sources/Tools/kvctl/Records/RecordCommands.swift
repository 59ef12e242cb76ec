internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVWire

/// The `kvctl` write commands `put`, `del`, `cas`, `incr` and `append`.
enum RecordCommands {
  static let all: [Subcommand] = [put, delete, compareAndSet, increment, append]

  private static let conditionFlags: [Flag] = [
    Flag("if-absent", isSetting: false, "write only if the key does not exist"),
    Flag("if-version", value: "N", isSetting: false, "write only if the record has version N"),
  ]
  private static let writeFlags = flags(Kvctl.writeLevelFlag)
  static let cpWriteFlags = flags(Kvctl.cpWriteLevelFlag)
  private static func flags(_ level: Flag) -> [Flag] {
    [Kvctl.keyspaceFlag, level, Kvctl.sessionFlag, Kvctl.hexFlag, Kvctl.metaFlag]
  }
  private static let contextFlag = Flag(
    "context", value: "CONTEXT", isSetting: false,
    "in an ap keyspace, replace the siblings that an earlier 'kvctl get --context' returned."
      + " CONTEXT is the token that it printed")

  static let put = Kvctl.command(
    "put", "set a key to a value",
    examples: [
      ("kvctl put greeting hello", "set a key"),
      ("kvctl put picture < cat.png", "read the value from standard input"),
      ("kvctl put lock me --if-absent", "write only if the key does not exist"),
      ("kvctl put code 1234 --ttl 10m", "expire after 10 minutes"),
    ],
    positionals: [
      Positional("KEY", "key, 1 to 4,096 bytes"),
      Positional(
        "VALUE", optional: true, "value, up to 1 MiB; read from standard input if omitted"),
    ],
    flags: conditionFlags + [
      contextFlag, GuardedWrite.leaseFlag, GuardedWrite.fenceFlag,
      Flag(
        "ttl", value: "TIME", isSetting: false,
        "the value's time to live, such as 30s, 10m or 1h. Without it, the value is permanent"),
    ] + writeFlags
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let value = try value(context)
    var options = try context.options()
    options.context = try versionContext(context)
    options.timeToLive = try timeToLive(context)
    return try await write(
      .mutate(key: key, .put(value: value, condition: try condition(context) ?? .always)), key,
      options, context)
  }

  static let delete = Kvctl.command(
    "del", "delete keys",
    examples: [
      ("kvctl del greeting", "delete one key"),
      ("kvctl del a b c", "delete three keys, one at a time"),
      ("kvctl del --prefix tmp/", "delete keys that start with tmp/"),
    ],
    positionals: [Positional("KEY", repeats: true, "keys to delete")],
    flags: [
      Flag("if-version", value: "N", isSetting: false, "delete only if the record has version N"),
      contextFlag,
      Flag(
        "prefix", isSetting: false,
        "delete all keys that start with KEY, and print how many were deleted"),
      Flag("yes", isSetting: false, "confirm an empty prefix, which deletes every key"),
    ] + writeFlags,
    notes: [
      "In an ap keyspace with siblings, the command reads the key first (unless --context is given)"
        + " and deletes the values it read. A value written concurrently is kept.",
      "In a counter keyspace, it deletes the increments that a read at its level finds. In a set"
        + " keyspace, it removes each member that a listing finds, which is not atomic.",
      "--prefix is not atomic: it scans the keys and deletes them page by page. A key that is"
        + " written meanwhile may remain. After a failure, the command reports how many keys it"
        + " deleted and can be run again.",
    ]
  ) { context in
    if context.settings.isOn("prefix") { return try await PrefixDeletion.run(context) }
    var code = ExitCode.ok
    var options = try context.options()
    options.context = try versionContext(context)
    if options.context != nil, context.settings.positionals.count > 1 {
      throw UsageError("--context requires a single key")
    }
    let keyspace: KeyspaceDescriptor? = try await context.keyspaceDescriptor()
    if keyspace?.apSettings.conflict == .set { return try await SetCommands.delete(context) }
    let readsFirst: Bool = options.context == nil && keyspace?.keepsSiblings == true
    for typed in context.settings.positionals {
      let key = try context.bytes(typed, "the key")
      var condition = KVCommand.Condition.always
      if let version = try context.settings.integer("if-version", in: 0...UInt64.max) {
        condition = .ifVersion(LogIndex(version))
      }
      if readsFirst {
        let found = try await SiblingCommands.read(key, options, context)
        if found.values.isEmpty { Console.err("key '\(context.cell(key))' did not exist") }
        options.context = found.context
      }
      let result = try await write(
        .mutate(key: key, .delete(condition: condition)), key, options, context)
      if result != .ok { code = result }
    }
    return code
  }

  static let compareAndSet = Kvctl.command(
    "cas", "set a key if it has the expected value (compare-and-set)",
    examples: [
      ("kvctl cas state open closed", "write only if the value is 'open'"),
      ("kvctl cas state closed --if-version 7", "write only if the version is 7"),
      ("kvctl cas state open --if-absent", "write only if the key does not exist"),
    ],
    positionals: [
      Positional("KEY", "key, 1 to 4,096 bytes"),
      Positional("EXPECTED", "expected current value; omit with --if-absent or --if-version"),
      Positional("NEW", optional: true, "new value"),
    ], flags: conditionFlags + cpWriteFlags,
    notes: [
      "If the condition does not hold, nothing is changed and the exit code is 4. The error shows"
        + " the record's version and value, which JSON output has as \"found_version\" and"
        + " \"found_value\". The value takes a second request, and is omitted if the record has"
        + " changed again by then."
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let given = context.settings.positionals.count
    if let condition = try condition(context) {
      guard given == 2, let new = context.positional(1) else {
        throw UsageError("with --if-absent or --if-version, the usage is: kvctl cas KEY NEW")
      }
      return try await swap(key, to: new, if: condition, context)
    }
    guard given == 3, let expected = context.positional(1), let new = context.positional(2) else {
      throw UsageError("missing argument NEW; usage: kvctl cas KEY EXPECTED NEW")
    }
    let condition = KVCommand.Condition.ifValue(try context.bytes(expected, "the expected value"))
    return try await swap(key, to: new, if: condition, context)
  }

  private static func swap(
    _ key: Bytes, to new: String, if condition: KVCommand.Condition, _ context: Context
  ) async throws -> ExitCode {
    let value = try context.bytes(new, "the value")
    do {
      return try await write(
        .mutate(key: key, .put(value: value, condition: condition)), key, context)
    } catch let error as KVError {
      throw try await FailedComparison.report(error, of: key, context)
    }
  }

  static let increment = Kvctl.command(
    "incr", "add to a counter and print its new value",
    examples: [
      ("kvctl incr visits", "add 1"),
      ("kvctl incr stock -3 --min 0", "subtract 3, but not below 0"),
      ("kvctl incr calls --max 100 --ttl 1m", "allow 100 calls in the next minute"),
      ("kvctl incr post/7 -k likes --consistency one", "add 1, even in a network partition"),
    ],
    positionals: [
      Positional("KEY", "key of the counter, which is stored as decimal text and starts at 0"),
      Positional("DELTA", optional: true, "amount to add; 1 if omitted"),
    ],
    flags: [
      Flag("min", value: "N", isSetting: false, "fail if the result would be less than N"),
      Flag("max", value: "N", isSetting: false, "fail if the result would be greater than N"),
      Flag(
        "ttl", value: "TIME", isSetting: false,
        "the counter's time to live, such as 30s or 1m; set only if it does not expire yet"),
    ] + writeFlags,
    notes: [
      "If the result would be out of bounds, nothing is changed and the exit code is 4.",
      "An ap keyspace needs the conflict policy counter, and supports neither bounds nor a time to"
        + " live. The printed value can lack concurrent increments, so it is not unique.",
      Kvctl.unknownNote,
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    guard let delta = Int64(context.positional(1) ?? "1") else {
      throw UsageError(
        "invalid DELTA '\(context.positional(1) ?? "")': expected an integer from \(Int64.min) to"
          + " \(Int64.max)")
    }
    let everything = Int64.min...Int64.max
    var options = try context.options()
    options.timeToLive = try timeToLive(context)
    return try await write(
      .mutate(
        key: key,
        .add(
          delta: delta, minimum: try context.settings.integer("min", in: everything) ?? .min,
          maximum: try context.settings.integer("max", in: everything) ?? .max)), key, options,
      context)
  }

  static let append = Kvctl.command(
    "append", "append to a value and print its new length",
    examples: [
      ("kvctl append visitors 'ann;'", "append; a missing key starts empty"),
      ("kvctl append notes < line.txt", "append the bytes from standard input"),
    ],
    positionals: [
      Positional("KEY", "key, 1 to 4,096 bytes"),
      Positional(
        "VALUE", optional: true,
        "bytes to append, up to 1 MiB; read from standard input if omitted"),
    ], flags: cpWriteFlags,
    notes: [
      "Use this for small values, because each append rewrites the whole value. If the value would"
        + " exceed 1 MiB, nothing is changed and the exit code is 4.", Kvctl.unknownNote,
    ]
  ) { context in
    let key = try context.bytes(context.positional(0) ?? "", "the key")
    let suffix = try value(context)
    return try await write(.mutate(key: key, .append(suffix: suffix)), key, context)
  }

  /// Returns the VALUE argument, or all of standard input if the argument is omitted.
  private static func value(_ context: Context) throws -> Bytes {
    if let typed = context.positional(1) { return try context.bytes(typed, "the value") }
    if Console.isInputTerminal { Console.err("type the value, then press Ctrl-D") }
    var input = try LineReader(path: "-")
    // With --hex, each byte takes two digits, and tools such as `od` add whitespace.
    let limit = Limits.valueBytes * (context.isHexadecimal ? 4 : 1)
    let bytes: [UInt8]
    do throws(FileError) {
      bytes = try input.readAll(limit: limit)
    } catch {
      // Report a usage error, so that the exit code is the same as when a node rejects an oversized
      // value.
      guard error.isTooLong else { throw error }
      throw UsageError(
        "value too large: standard input exceeds the limit of \(Measure.grouped(limit)) bytes")
    }
    guard context.isHexadecimal else { return Bytes(bytes) }
    let digits = bytes.filter { !" \t\r\n".utf8.contains($0) }
    guard let value = Encodings.bytes(hexadecimal: String(decoding: digits, as: UTF8.self)) else {
      throw UsageError(
        "standard input is not hexadecimal, although --hex is set: convert it with 'od -An -v -tx1'"
      )
    }
    return Bytes(value)
  }

  static func timeToLive(_ context: Context) throws(UsageError) -> TimeAmount? {
    try context.settings.duration("ttl", atLeast: .milliseconds(1)).map { TimeAmount($0) }
  }

  /// Decodes `--context`, which identifies the values that a write to an ap keyspace supersedes.
  static func versionContext(_ context: Context) throws(UsageError) -> Bytes? {
    guard let token = context.settings.text("context") else { return nil }
    guard let bytes = Encodings.bytes(base64: token), !bytes.isEmpty else {
      throw context.settings.invalidValue("context", "a token printed by 'kvctl get --context'")
    }
    return Bytes(bytes)
  }

  private static func condition(
    _ context: Context
  ) throws(UsageError) -> KVCommand.Condition? {
    let version = try context.settings.integer("if-version", in: 0...UInt64.max)
    if context.settings.isOn("if-absent") {
      guard version == nil else {
        throw UsageError("--if-absent and --if-version cannot be used together")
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
    let outcome = try await GuardedWrite.perform(operation, options, context)
    if case .stored(let receipt) = outcome {
      return try reportAPWrite(receipt, of: operation, key, options, context)
    }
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
      if !existed { Console.err("key '\(context.cell(key))' did not exist") }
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
    context.printReceipt(receipt, version: version)
    try afterWrite { try context.remember(receipt) }
    Console.out((context.form == .json ? JSON.object(members).line : line) + "\n")
    return .ok
  }

  /// Updates the session file. An error states that the write must not be repeated.
  static func afterWrite(_ update: () throws -> Void) throws {
    let prefix = "the write took effect, but the session file was not updated: "
    do {
      try update()
    } catch var error as FileError {
      error.description = prefix + error.description
      throw error
    } catch let error as UsageError {
      throw UsageError(prefix + error.description)
    }
  }

  /// Prints the result of a write to an ap keyspace and records it in the session file.
  private static func reportAPWrite(
    _ receipt: APReceipt, of operation: ClientOperation, _ key: Bytes, _ options: CallOptions,
    _ context: Context
  ) throws -> ExitCode {
    var members = context.members("key", key)
    var line: String = "OK"
    switch (operation, receipt.result) {
    case (.mutate(_, .add), let sum?):
      members.append(.init("value", .integer(sum)))
      line = "\(sum)"
    case (.mutate(_, .delete), let found?):
      members.append(.init("existed", .bool(found != 0)))
      if found == 0 { Console.err("key '\(context.cell(key))' did not exist") }
    default: break
    }
    members.append(.init("version", .text("\(receipt.version)")))
    let isHeld = receipt.isHeld
    members += JSONForm.members(isHeld: isHeld)
    if isHeld, context.form != .json {
      Console.err(Context.heldNote("node \(receipt.node.rawValue) holds the write"))
    }
    if context.showsMeta { members += context.members(receipt) }
    context.printReceipt(receipt)
    try afterWrite { try context.remember(receipt, key, options) }
    Console.out((context.form == .json ? JSON.object(members).line : line) + "\n")
    return .ok
  }
}
