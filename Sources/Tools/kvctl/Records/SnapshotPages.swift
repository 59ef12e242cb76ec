internal import KVArchive
internal import KVBackupClient
internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVRestore
internal import KVWire

/// The records of a read with `--snapshot` or `--from-backup`. A copy continues on its own.
struct SnapshotPages {
  static let flags: [Flag] =
    [
      Flag(
        "snapshot", isSetting: false,
        "read a cp keyspace of any size at one instant. This needs the role admin, because it"
          + " briefly pauses the cluster's writes"),
      BackupLocation.rateFlag,
    ] + backupFlags
  static let backupFlags: [Flag] = [
    Flag(
      "from-backup", value: "PATH", isSetting: false,
      "read the keyspace from a backup instead of a cluster: a directory, a file, s3://BUCKET/KEY"
        + " or - for standard input"),
    BackupBases.flag, BackupLocation.keyFlag,
  ]
  static let note: String =
    "With --snapshot or --from-backup, each transaction is complete or absent, but a saga can be"
    + " incomplete. The output starts when all records are in a temporary file, so TMPDIR (by"
    + " default /var/tmp) needs room for the unencrypted range. Neither flag supports a descending"
    + " order, a token or a read level."

  private static let refusedFlags: [String] = [
    "desc", "token", "pending", "revision", "atomic", "consistency", "after", "max-age",
    "replicas", "context", "session",
  ]

  /// The number of keys, or of members if the keyspace has sets. With a limit, it can be lower than
  /// the number in the range.
  let count: Int
  let hasSets: Bool
  let keyspaces: [String]
  private var records: SnapshotRecords

  /// Reads exactly these keys, of which there is at least one.
  init?(keys: Set<Bytes>, _ context: Context) async throws {
    let range = KeyRange(
      from: keys.min() ?? Bytes(), to: keys.max().flatMap { KeyOrder.successor(of: $0) })
    try await self.init(range, keys: keys, context)
  }

  /// Returns `nil` if the command has neither flag.
  ///
  /// - Parameter limit: The number of keys after which the caller stops.
  init?(
    _ range: KeyRange, keys: Set<Bytes>? = nil, keepsValues: Bool = true, limit: Int = .max,
    _ context: Context
  ) async throws {
    let settings: Settings = context.settings
    let backup: String? = settings.text("from-backup")
    guard backup != nil || settings.isOn("snapshot") else { return nil }
    let refused: [String] = Self.refusedFlags + (backup == nil ? [] : ["snapshot"])
    if let other = settings.all.first(where: { $0.origin == .flag && refused.contains($0.name) }) {
      let own: String = backup == nil ? "snapshot" : "from-backup"
      throw UsageError("--\(other.name) cannot be used together with --\(own)")
    }
    if let problem: String = ClientOperation.problem(scanFrom: range.from, to: range.to) {
      throw UsageError(problem)
    }
    let name: String = settings.text("keyspace") ?? "default"
    let spool = SnapshotSpool(keyspace: name, range: range) {
      try ArchiveFile.temporary(copyOf: "the records", size: "all of them")
    }
    spool.keepsValues = keepsValues
    spool.keys = keys
    spool.limit = limit
    if let backup {
      let location = try BackupLocation(context, path: backup)
      let source: BackupSource = try BackupBases(of: location, context).chain(endingWith: location)
        .merged
      do {
        try spool.fill(from: source, progress: Progress("read"))
      } catch let error as OperatorError {
        throw error.clientError
      }
    } else {
      let rate: ReadRate = try BackupLocation.rate(settings)
      do {
        try await context.client.operate { host in
          var taker = BackupTaker(host: host, options: context.baseOptions.core())
          taker.rate = rate
          try await taker.run(into: spool)
        }
      } catch let denial as KVError where denial.kind == .permissionDenied {
        var explained: KVError = denial
        explained.message += ". A snapshot needs the role admin, as a backup does"
        throw explained
      }
    }
    count = spool.count
    hasSets = spool.map?.keyspace(named: name)?.apSettings.conflict == .set
    keyspaces = spool.map?.keyspaces.map(\.name) ?? []
    records = try spool.records()
  }

  /// Returns the records of up to `limit` keys, or `nil` after the last one.
  mutating func next(limit: Int = Limits.pageRecords) throws -> [ShownRecord]? {
    var page: [ShownRecord] = []
    var bytes: Int = 0
    for _ in 0..<limit {
      guard bytes < Limits.pageBytes, let (key, content) = try records.next() else { break }
      let first: Int = page.count
      switch content {
      case .cp(let record, let expiry): page.append(ShownRecord(key, record, expiry: expiry))
      case .ap(let values):
        let found = FoundValues(values: values, context: Bytes())
        page += ShownRecord.all(FoundKey(key: key, found: found), isSetRow: hasSets)
      }
      bytes += page[first...].reduce(0) { $0 + key.count + $1.value.count }
    }
    return page.isEmpty ? nil : page
  }
}

extension ArchiveFile: SpoolFile {}
