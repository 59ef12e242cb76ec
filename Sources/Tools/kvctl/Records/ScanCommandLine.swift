internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine

/// The `kvctl scan` command.
enum ScanCommandLine {
  static let scan = Kvctl.command(
    "scan", "print records in key order",
    examples: [
      ("kvctl scan user/", "print keys that start with user/"),
      ("kvctl scan --from a --to n --limit 10", "print the first ten records of a range"),
      ("kvctl scan --desc --keys-only", "print all keys in descending order"),
      ("kvctl scan user/ --count", "count keys that start with user/"),
      ("kvctl scan account/ --atomic", "read all accounts from one snapshot"),
      ("kvctl scan account/ --snapshot --count", "count a range of any size at one instant"),
      ("kvctl scan account/7 --from-backup monday", "read a backup without restoring it"),
    ],
    positionals: [Positional("PREFIX", optional: true, "scan only keys that start with PREFIX")],
    flags: [
      Flag("from", value: "KEY", isSetting: false, "start of the key range (inclusive)"),
      Flag("to", value: "KEY", isSetting: false, "end of the key range (exclusive)"),
      Flag("limit", value: "N", isSetting: false, "print at most N records"),
      Flag("page-size", value: "N", default: "256", "records per page, 1 to 1024"),
      Flag("token", value: "TOKEN", isSetting: false, "continue an earlier scan from its token"),
      Flag(
        "count", isSetting: false, "print only the number of keys; siblings count as one key"),
      Flag("desc", isSetting: false, "scan in descending key order"),
      Flag("keys-only", isSetting: false, "print keys without values"), Kvctl.keyspaceFlag,
      HistoryCommands.revisionFlag,
      Flag(
        "atomic", isSetting: false,
        "read up to 1024 records of a cp keyspace from one snapshot. A larger range needs --limit"
          + " or --snapshot"),
    ] + SnapshotPages.flags + Kvctl.readFlags + [Kvctl.pendingFlag, Kvctl.hexFlag],
    notes: [
      "At the levels linearizable and quorum, a scan of a cp keyspace shows each transaction"
        + " completely or not at all. Only --atomic, --snapshot and --revision read one instant. In"
        + " an ap keyspace, each sibling is printed as a separate record.",
      "In a set keyspace, each member is a record with the set's key, also for --limit. --keys-only"
        + " prints each set once, and --count counts sets.",
      "A token keeps that guarantee for 60 s. If a scan cannot keep it, as after a node's restart,"
        + " the command exits with 4 and prints a token that continues without it. A count starts"
        + " again instead.",
      SnapshotPages.note,
    ],
    advice: ["prefix": "give the prefix as an argument, as in 'kvctl scan user/'"]
  ) { context in
    let revision = try context.revision(excluding: ["pending", "atomic"])
    if context.settings.isOn("count") { return try await count(at: revision, context) }
    return try await list(at: revision, context)
  }

  private static func list(at revision: Int64?, _ context: Context) async throws -> ExitCode {
    let first: ScanQuery = try query(context)
    let options = try context.options()
    let givenLimit = try context.settings.integer("limit", in: 1...Int.max)
    let limit = givenLimit ?? Int.max
    // One more key shows whether records remain.
    var snapshot: SnapshotPages? = try await SnapshotPages(
      KeyRange(from: first.from, to: first.to), keepsValues: !first.keysOnly,
      limit: min(limit, .max - 1) + 1, context)
    var pages = ScanPages(first, context.client, options)
    var hasMore: Bool
    var printed = 0
    var rows: [ShownRecord] = []
    var lastSet: Bytes?
    func printTable() {
      guard context.form == .table else { return }
      Console.out(ShownRecord.table(rows, keysOnly: first.keysOnly, context))
    }
    repeat {
      pages.query.limit = min(first.limit, limit - printed)
      let records: [ShownRecord]
      if snapshot != nil {
        records = try snapshot?.next(limit: pages.query.limit) ?? []
      } else if let revision {
        let page = try await HistoryCalls(context.client, options).page(pages.query, at: revision)
        records = page.records.map { ShownRecord($0) }
        pages.query.token = page.next
      } else if context.settings.isOn("atomic") {
        let found = try await readAtomically(pages.query, limit: givenLimit, context)
        if found.more { Console.err("more records remain beyond --limit") }
        records = found.records.map { ShownRecord($0.key, $0.record) }
      } else {
        do throws(KVError) {
          let outcome: Outcome? = try await pages.next()
          if case .keyPage? = outcome, printed == 0 { context.warnAboutPending() }
          records = outcome.map(ShownRecord.all(in:)) ?? []
        } catch {
          // The error's token continues after these rows.
          if error.scanToken != nil, !rows.isEmpty { printTable() }
          throw withToken(error)
        }
      }
      let shown: [ShownRecord] =
        first.keysOnly ? ShownRecord.onePerSet(records, after: &lastSet) : records
      if context.form == .table {
        rows += shown
      } else {
        Console.out(shown.flatMap { $0.line(keysOnly: first.keysOnly, context) })
      }
      printed += records.count
      hasMore = snapshot == nil ? pages.query.token != nil : !records.isEmpty
    } while hasMore && printed < limit && rows.count < tableLimit
    printTable()
    if let token: Bytes = await pages.handOver() {
      Console.err("more records remain; continue with --token \(Encodings.base64(token.array))")
    } else if try snapshot?.next(limit: 1) != nil {
      Console.err("more records remain beyond \(printed < limit ? "the table's size" : "--limit")")
    }
    return .ok
  }

  private static func withToken(_ error: KVError) -> KVError {
    guard let token: [UInt8] = error.scanToken else { return error }
    var advised: KVError = error
    advised.message += ", or accept that risk and use --token \(Encodings.base64(token))"
    return advised
  }

  private static func readAtomically(_ query: ScanQuery, limit: Int?, _ context: Context)
    async throws -> (records: [ScannedRecord], more: Bool)
  {
    let options: CallOptions = try context.options()
    do throws(KVError) {
      return try await context.client.readAtomically(query, limit: limit, options)
    } catch {
      var advised: KVError = error
      if error.isAtFixedLimit {
        advised.message += ". To read all of it, use --snapshot instead of --atomic"
      }
      throw advised
    }
  }

  private static func count(at revision: Int64?, _ context: Context) async throws -> ExitCode {
    if context.settings.has("limit") {
      throw UsageError("--limit cannot be used together with --count")
    }
    var query = try query(context)
    if !context.settings.isExplicit("page-size") { query.limit = Limits.pageRecords }
    var count: Int64 = 0
    let range = KeyRange(from: query.from, to: query.to)
    var lastSet: Bytes?
    func sets(in records: [ShownRecord]) -> Int64 {
      Int64(ShownRecord.onePerSet(records, after: &lastSet).count)
    }
    if var snapshot = try await SnapshotPages(range, keepsValues: false, context) {
      if !snapshot.hasSets { count = Int64(snapshot.count) }
      while snapshot.hasSets, let records = try snapshot.next() { count += sets(in: records) }
    } else if let revision {
      let calls = HistoryCalls(context.client, try context.options())
      count = try await calls.page(query, at: revision, counts: true).count
    } else if context.settings.isOn("atomic") {
      query.keysOnly = true
      count = Int64(try await readAtomically(query, limit: nil, context).records.count)
    } else {
      query.keysOnly = true
      query.isCounted = true
      query.token = query.token.map(PageToken.withoutCut)
      try await ReadRestarts.run {
        var pages = ScanPages(query, context.client, try context.options())
        count = 0
        while let outcome: Outcome = try await pages.next() {
          if case .keyPage(let page) = outcome, page.hasSetRows {
            count += sets(in: ShownRecord.all(in: outcome))
          } else {
            count += Int64(outcome.countedKeys ?? 0)
          }
        }
      }
    }
    let json = JSON.object(["count": .integer(count)])
    Console.out((context.form == .json ? json.line : "\(count)") + "\n")
    return .ok
  }

  /// Table output stops after the page that reaches this number of rows. The limit is needed
  /// because a table is held in memory: its column widths depend on all rows.
  private static let tableLimit = 100_000

  private static func query(_ context: Context) throws(UsageError) -> ScanQuery {
    let settings = context.settings
    var query: ScanQuery
    if let prefix = context.positional(0) {
      if settings.has("from") || settings.has("to") {
        throw UsageError("PREFIX cannot be used together with --from or --to")
      }
      query = ScanQuery(prefix: try context.bytes(prefix, "the prefix"))
    } else {
      query = ScanQuery()
      if let from = settings.text("from") { query.from = try context.bytes(from, "--from") }
      if let to = settings.text("to") { query.to = try context.bytes(to, "--to") }
    }
    query.descending = settings.isOn("desc")
    query.keysOnly = settings.isOn("keys-only")
    query.limit = try settings.integer("page-size", in: 1...Limits.pageRecords) ?? 256
    if let token = settings.text("token") {
      guard let bytes = Encodings.bytes(base64: token) else {
        throw settings.invalidValue("token", "a token printed by an earlier scan")
      }
      query.token = Bytes(bytes)
    }
    return query
  }
}
