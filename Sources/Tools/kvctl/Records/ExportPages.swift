internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine

/// Reads the records of an export page by page, with their expiry times.
struct ExportPages {
  private var query: ScanQuery
  private let client: Client
  private let options: CallOptions
  /// A scan returns no deadlines, so each page is read again. The scan still fetches the values,
  /// because that bounds the size of a page.
  private let lifetimes: LifetimeReader?
  private(set) var snapshot: SnapshotPages?
  private var isAtEnd = false
  /// An import could not restore the lease of such a record, and would make it permanent.
  private var skippedLeased = 0
  /// The value of a Redis collection is only its head, which is useless without its pages.
  private var skippedCollections = 0

  init(prefix: Bytes, _ context: Context) async throws {
    client = context.client
    options = try context.options()
    let snapshot: SnapshotPages? = try await SnapshotPages(KeyRange(prefix: prefix), context)
    self.snapshot = snapshot
    lifetimes = snapshot == nil ? try await LifetimeReader(client, options) : nil
    query = ScanQuery(prefix: prefix, limit: Limits.pageRecords)
  }

  /// Returns the next page, which may be empty, or `nil` after the last one.
  mutating func next() async throws -> [ShownRecord]? {
    if let records: [ShownRecord] = try snapshot?.next() {
      skippedLeased += records.count(where: \.isLeased)
      skippedCollections += records.count(where: \.isCollection)
      return records.filter { !$0.isLeased && !$0.isCollection }
    }
    guard !isAtEnd, snapshot == nil else { return nil }
    let outcome = await client.perform(.scan(query), options)
    guard let page = ShownRecord.page(outcome) else { throw KVError(outcome) }
    query.advance(past: outcome)
    isAtEnd = query.token == nil
    guard let lifetimes else { return page.records }
    let records = try await lifetimes.read(page.records.map(\.key)).records.compactMap { $0 }
    skippedLeased += records.count(where: \.isLeased)
    return try await withoutCollections(records.filter { !$0.isLeased })
  }

  private mutating func withoutCollections(_ records: [ShownRecord]) async throws -> [ShownRecord] {
    let heads = records.filter { $0.collection != nil }
    guard !heads.isEmpty, let keyspace = try await RedisKeyspace(client, options) else {
      return records
    }
    let strings = try await keyspace.strings(among: heads)
    skippedCollections += heads.count - strings.count
    return records.filter { $0.collection == nil || strings.contains($0.key) }
  }

  var warnings: [String] {
    [
      (skippedLeased, "leased key", "an import cannot restore leases"),
      (skippedCollections, "Redis collection", "an export has only strings"),
    ].filter { $0.0 > 0 }.map { count, noun, reason in
      "kvctl: warning: skipped \(Measure.counted(count, noun)), because \(reason); 'kvctl backup"
        + " create' includes them"
    }
  }
}
