internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVText

/// Reads the records of an export page by page, with their expiry times. Throws if the export would
/// lack a key that the user has asked for.
struct ExportPages {
  /// The keys of `--key`, or `nil` for a prefix.
  private let keys: Set<Bytes>?
  private let prefix: Bytes
  private let client: Client
  private var options: CallOptions
  /// One of these is set by the first read from the cluster.
  private var pages: ScanPages?
  private var steps: MultiGetSteps?
  /// The keys of `--key` that have not been started, or `nil` unless they are sets in a cluster.
  private var sets: ArraySlice<Bytes>?
  /// Unless it is superseded, each page is read again. The scan still fetches the values, because
  /// that bounds the size of a page.
  private let lifetimes: LifetimeReader?
  private(set) var snapshot: SnapshotPages?
  private let allowsLoss: Bool
  private var missing: Set<Bytes>
  /// An import could not restore the lease of such a record, and would make it permanent.
  private var skippedLeased = 0
  /// The value of a Redis collection is only its head, which is useless without its pages.
  private var skippedCollections = 0

  init(_ context: Context) async throws {
    let settings: Settings = context.settings
    client = context.client
    options = try context.options()
    allowsLoss = settings.isOn("allow-loss")
    missing = Set(try settings.setting("key").values.map { try context.bytes($0, "the key") })
    keys = missing.isEmpty ? nil : missing
    if keys != nil, settings.has("prefix") {
      throw UsageError("--key cannot be used together with --prefix")
    }
    prefix = try context.bytes(settings.text("prefix") ?? "", "the prefix")
    let snapshot: SnapshotPages? =
      if let keys {
        try await SnapshotPages(keys: keys, context)
      } else {
        try await SnapshotPages(KeyRange(prefix: prefix), context)
      }
    self.snapshot = snapshot
    let key: Bytes = missing.min() ?? (prefix.isEmpty ? Bytes([0]) : prefix)
    lifetimes = snapshot == nil ? try await LifetimeReader(client, options, oneOfSeveral: key) : nil
    options.includesLifetimes = lifetimes?.isSuperseded ?? false
    guard let keys, snapshot == nil, lifetimes == nil else { return }
    let map: ClusterMap = try await client.mapWithKeyspace(options)
    if map.keyspace(named: options.keyspace)?.apSettings.conflict == .set {
      sets = keys.sorted()[...]
    }
  }

  /// Reads a copy of the pages to its end, so that a refusal precedes all output.
  func check() async throws {
    let canHaveLoss: Bool = snapshot != nil || lifetimes != nil
    guard keys != nil || canHaveLoss && !allowsLoss else { return }
    var copy: ExportPages = self
    copy.options.usesCut = false
    while try await copy.next() != nil {}
  }

  /// Returns the next page, which may be empty, or `nil` after the last one.
  mutating func next() async throws -> [ShownRecord]? {
    guard let records: [ShownRecord] = try await read() else {
      guard let key: Bytes = missing.min() else { return nil }
      throw KVError(.rejected, .notFound, "key '\(Escaping.printable(key.array))' not found")
    }
    if keys != nil { missing.subtract(records.map(\.key)) }
    if !allowsLoss, let lost = records.first(where: { $0.isLeased || $0.isCollection }) {
      throw KVError(
        .rejected, .conditionFailed,
        "key '\(Escaping.printable(lost.key.array))'"
          + (lost.isLeased ? " has a lease" : " is a Redis collection")
          + ", which an export cannot contain; copy all data with 'kvctl backup create' and"
          + " 'kvctl backup restore', or use --allow-loss to skip leased keys and collections")
    }
    skippedLeased += records.count(where: \.isLeased)
    skippedCollections += records.count(where: \.isCollection)
    return records.filter { !$0.isLeased && !$0.isCollection }
  }

  private mutating func read() async throws -> [ShownRecord]? {
    guard snapshot == nil else { return try snapshot?.next() }
    guard let records: [ShownRecord] = try await readFromCluster() else { return nil }
    guard let lifetimes, !lifetimes.isSuperseded else { return records }
    let again = try await lifetimes.read(records.map(\.key)).records.compactMap { $0 }
    return try await markingCollections(again)
  }

  private mutating func readFromCluster() async throws(KVError) -> [ShownRecord]? {
    guard let keys else {
      let query = ScanQuery(prefix: prefix, limit: Limits.pageRecords)
      if pages == nil { pages = ScanPages(query, client, options) }
      return try await pages?.next().map(ShownRecord.all(in:))
    }
    if sets != nil {
      if let page: Outcome = try await pages?.next() { return ShownRecord.all(in: page) }
      pages = sets?.popFirst().map { [client, options] in
        SetCommands.members(of: $0, client, options)
      }
      return pages == nil ? nil : []
    }
    if steps == nil { steps = MultiGetSteps(keys.sorted(), client, options) }
    return try await steps?.next().map {
      ShownRecord.all(of: $0.keys, in: $0.outcome).flatMap { $0 }
    }
  }

  private func markingCollections(_ records: [ShownRecord]) async throws -> [ShownRecord] {
    let heads = records.filter { $0.collection != nil }
    guard !heads.isEmpty, let keyspace = try await RedisKeyspace(client, options) else {
      return records
    }
    let strings = try await keyspace.strings(among: heads)
    return records.map { record in
      var marked: ShownRecord = record
      marked.isCollection = record.collection != nil && !strings.contains(record.key)
      return marked
    }
  }

  /// The end of the line that reports the number of exported records.
  var summary: String {
    [(skippedLeased, "leased key"), (skippedCollections, "Redis collection")]
      .filter { $0.0 > 0 }.map { ", skipped \(Measure.counted($0, $1))" }.joined()
  }
}
