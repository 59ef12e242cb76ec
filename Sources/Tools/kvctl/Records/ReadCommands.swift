internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl get` command.
enum ReadCommands {
  static let all: [Subcommand] = [get]

  static let get = Kvctl.command(
    "get", "print the values of one or more keys",
    examples: [
      ("kvctl get greeting", "print one value"),
      ("kvctl get a b c", "print keys and values"),
      ("kvctl get a b c --atomic", "read them from one snapshot"),
      ("kvctl get picture --raw > cat.png", "write the value's exact bytes"),
      ("kvctl get greeting --consistency stale", "read from any replica; the value may be old"),
      ("kvctl get greeting --meta -o json", "include the version, node and term"),
      ("kvctl get cart -k carts --context", "also print the token for 'put --context'"),
      ("kvctl get greeting --replicas", "show the version and value on each replica"),
      ("kvctl get greeting --from-backup monday", "read a backup without restoring it"),
    ],
    positionals: [Positional("KEY", repeats: true, "keys to read")],
    flags: [
      Kvctl.keyspaceFlag, HistoryCommands.revisionFlag,
      Flag("atomic", isSetting: false, "read up to 128 keys of a cp keyspace from one snapshot"),
      Flag(
        "raw", isSetting: false,
        "write the exact bytes of one value, without a newline or escaping. Overrides --output."
          + " Exits with 4 if the key has siblings"),
      Flag(
        "context", isSetting: false,
        "also print a context token. Pass the token to 'put --context' to replace the values that"
          + " were read. Needs a single key in an ap keyspace that keeps siblings"),
      ReplicaRecords.flag,
    ] + SnapshotPages.backupFlags + Kvctl.readFlags
      + [Kvctl.pendingFlag, Kvctl.sessionFlag, Kvctl.hexFlag, Kvctl.metaFlag],
    notes: [
      "Exits with 3 if a key does not exist.",
      "At the levels linearizable and quorum, several keys of a cp keyspace show each transaction"
        + " completely or not at all. Only --atomic and --revision read them at one instant.",
      "On a terminal, control characters and invalid UTF-8 are escaped, such as \\x1b.",
      "In an ap keyspace, concurrent writes can leave a key with several values (siblings). Each"
        + " sibling is printed with its version.",
      "If a value has a time to live, --meta prints its expiry time.",
      "For a Redis collection, the text formats print its type, such as (Redis hash). Read its"
        + " elements through the Redis port.",
    ] + ReplicaRecords.notes,
    advice: [
      "prefix": "to read a range of keys, use 'kvctl scan PREFIX'",
      "from-key": "to read a range of keys, use 'kvctl scan --from KEY'",
      "keys-only": "to list keys, use 'kvctl scan --keys-only'",
    ]
  ) { context in
    var keys: [Bytes] = []
    for typed in context.settings.positionals { keys.append(try context.bytes(typed, "the key")) }
    if context.settings.isOn("atomic"),
      let flag = ["replicas", "context", "pending"].first(where: context.settings.isOn)
    {
      throw UsageError("--\(flag) cannot be used together with --atomic")
    }
    if context.settings.isOn("replicas"), !context.isOffline {
      return try await ReplicaRecords.show(keys, context)
    }
    if context.isRaw, keys.count > 1 { throw UsageError("--raw requires a single key") }
    if context.isOffline { return try await getFromBackup(keys, context) }
    if let revision = try context.revision(excluding: ["context", "pending", "atomic"]) {
      return try await getAtRevision(keys, revision, context)
    }
    guard keys.count == 1 else {
      if context.settings.isOn("context") { throw UsageError("--context requires a single key") }
      return showSeveral(keys, try await read(keys, context), context)
    }
    let key = keys[0]
    let options = try context.options()
    if !context.settings.isOn("context"),
      let found = try await readWithLifetimes(keys, options, context),
      let receipt = found.receipts.first
    {
      let record = found.records[0]
      context.printReceipt(receipt, version: record?.logVersion)
      record?.printExpiry(context)
      return show(record, key, context.showsMeta ? context.members(receipt) : [], context)
    }
    let outcome = await context.client.perform(.get(key: key), options)
    switch outcome {
    case .record(let record, let receipt):
      if context.settings.isOn("context") {
        throw UsageError(
          "--context is not supported in cp keyspace '\(options.keyspace)'; for a conditional"
            + " write, get the version with --meta and pass it to 'put --if-version'")
      }
      context.printReceipt(receipt, version: record?.version)
      try context.remember(receipt)
      let members = context.showsMeta ? context.members(receipt) : []
      return show(record.map { ShownRecord(key, $0) }, key, members, context)
    case .values(let found, let receipt):
      context.warnAboutPending()
      context.printReceipt(receipt)
      try context.remember(receipt, key, options)
      var members = context.showsMeta ? context.members(receipt) : []
      if context.settings.isOn("context") {
        guard !found.context.isEmpty else {
          throw UsageError(
            "--context is not supported in keyspace '\(options.keyspace)', which keeps no siblings")
        }
        let token = Encodings.base64(found.context.array)
        members.append(.init("context", .text(token)))
        if context.form != .json { Console.err("context: \(token)") }
      }
      return try show(all: ShownRecord.all(key, found), key, members, context)
    default: throw KVError(outcome)
    }
  }

  private static func getFromBackup(_ keys: [Bytes], _ context: Context) async throws -> ExitCode {
    var pages: SnapshotPages? = try await SnapshotPages(keys: Set(keys), context)
    if pages?.hasSets == true {
      throw UsageError("a set keyspace has no plain values; use 'kvctl export --key KEY'")
    }
    var found: [Bytes: [ShownRecord]] = [:]
    while let page: [ShownRecord] = try pages?.next() {
      for record in page { found[record.key, default: []].append(record) }
    }
    guard keys.count == 1 else { return showSeveral(keys, keys.map { found[$0] ?? [] }, context) }
    return try show(all: found[keys[0]] ?? [], keys[0], [], context)
  }

  /// Prints the values of one key.
  private static func show(
    all records: [ShownRecord], _ key: Bytes, _ more: [JSON.Member], _ context: Context
  ) throws(KVError) -> ExitCode {
    for record in records { record.printExpiry(context) }
    guard records.count > 1 else { return show(records.first, key, more, context) }
    guard !context.isRaw else {
      throw KVError(
        .rejected, .conditionFailed,
        "--raw requires a single value, but key '\(context.cell(key))' has \(records.count)"
          + " siblings; list them with 'kvctl siblings' or merge them with 'kvctl resolve'")
    }
    return showSiblings(records, more, context)
  }

  /// Reads with transactions. Returns `nil` unless `--atomic` is set, or `--meta` is set and
  /// needs a `LifetimeReader`.
  private static func readWithLifetimes(
    _ keys: [Bytes], _ options: CallOptions, _ context: Context
  ) async throws -> LifetimeReader.Found? {
    if context.settings.isOn("atomic") {
      let (records, outcome) = try await context.client.readAtomically(keys, options)
      guard case .applied(.transaction(let result), let receipt) = outcome else {
        throw KVError(outcome)
      }
      try context.remember(receipt, result.indexes)
      let shown = zip(keys, records).map { key, record in
        record.map { ShownRecord(key, $0, elapsedMilliseconds: result.elapsedMilliseconds) }
      }
      return LifetimeReader.Found(records: shown, receipts: [receipt])
    }
    let key: Bytes? = keys.count > 1 ? keys[0] : nil
    guard context.showsMeta,
      let reader = try await LifetimeReader(context.client, options, oneOfSeveral: key),
      keys.count == 1 || !reader.isSuperseded
    else { return nil }
    let found = try await reader.read(keys)
    for receipt in found.receipts { try context.remember(receipt) }
    return found
  }

  private static func show(
    _ record: ShownRecord?, _ key: Bytes, _ more: [JSON.Member], _ context: Context
  ) -> ExitCode {
    guard let record else {
      if context.form == .json {
        let members = context.members("key", key) + [.init("value", .null)]
        Console.out(JSON.object(members + more).line + "\n")
      }
      Console.err("kvctl: key '\(context.cell(key))' not found")
      return .notFound
    }
    switch context.form {
    case .simple:
      // A single value keeps its line feeds and tabs on a terminal.
      let value = context.shown(
        record.describedValue(context), keepsLayout: true,
        isTerminal: Console.isOutputTerminal && !context.isRaw)
      Console.outRaw(context.isRaw ? value : value + [10])
    case .json:
      var members = context.members("key", key) + context.members("value", record.value)
      members += record.versionMembers(context)
      Console.out(JSON.object(members + more).line + "\n")
    case .table: Console.out(ShownRecord.table([record], context))
    }
    return .ok
  }

  /// Prints the siblings of one key: the values that no write has superseded.
  private static func showSiblings(
    _ records: [ShownRecord], _ more: [JSON.Member], _ context: Context
  ) -> ExitCode {
    switch context.form {
    case .simple: for record in records { Console.out(record.sibling(context)) }
    case .json:
      let siblings = records.map { record in
        JSON.object(context.members("value", record.value) + record.versionMembers(context))
      }
      let members = context.members("key", records[0].key) + [.init("siblings", .array(siblings))]
      Console.out(JSON.object(members + more).line + "\n")
    case .table: Console.out(ShownRecord.table(records, context))
    }
    Console.err(
      "\(records.count) siblings (values written concurrently or without --context); use 'kvctl"
        + " resolve' to replace them with one value")
    return .ok
  }

  /// Returns the values of each key.
  private static func read(_ keys: [Bytes], _ context: Context) async throws -> [[ShownRecord]] {
    var options = try context.options()
    if let found = try await readWithLifetimes(keys, options, context) {
      return found.records.map { $0.map { [$0] } ?? [] }
    }
    options.includesLifetimes = context.showsMeta && !options.includesPending
    let outcome = await context.client.perform(.multiGet(keys: keys), options)
    switch outcome {
    case .records(_, let receipts): for receipt in receipts { try context.remember(receipt) }
    case .valuesOfKeys(let values, _):
      context.warnAboutPending()
      try context.remember(Array(zip(keys, values)), options)
    default: throw KVError(outcome)
    }
    return ShownRecord.all(of: keys, in: outcome)
  }

  private static func getAtRevision(
    _ keys: [Bytes], _ revision: Int64, _ context: Context
  ) async throws -> ExitCode {
    let calls = HistoryCalls(context.client, try context.options())
    let first = try await calls.get(keys[0], at: revision)
    try context.remember(first.receipt)
    var found = [first.records.map { ShownRecord($0) }]
    for key in keys.dropFirst() {
      found.append(try await calls.get(key, at: first.revision).records.map { ShownRecord($0) })
    }
    guard keys.count == 1 else { return showSeveral(keys, found, context) }
    context.printReceipt(first.receipt, version: nil)
    let members = context.showsMeta ? context.members(first.receipt) : []
    return show(found[0].first, keys[0], members, context)
  }

  private static func showSeveral(
    _ keys: [Bytes], _ found: [[ShownRecord]], _ context: Context
  ) -> ExitCode {
    var missing: [String] = []
    for (key, records) in zip(keys, found) {
      if context.form != .table { for record in records { Console.out(record.line(context)) } }
      for record in records { record.printExpiry(context) }
      guard records.isEmpty else { continue }
      missing.append("'\(context.cell(key))'")
      if context.form == .json {
        let absent = JSON.object(context.members("key", key) + [.init("value", .null)])
        Console.out(absent.line + "\n")
      }
    }
    if context.form == .table { Console.out(ShownRecord.table(found.flatMap { $0 }, context)) }
    guard !missing.isEmpty else { return .ok }
    let noun = missing.count == 1 ? "key" : "keys"
    Console.err("kvctl: \(noun) not found: \(missing.joined(separator: ", "))")
    return .notFound
  }
}
