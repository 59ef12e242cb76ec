internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVWire

/// `kvctl del --prefix`, which scans the keys with a prefix and deletes them in rounds.
enum PrefixDeletion {
  /// The number of keys that are being deleted at a time. Nodes batch the writes of each
  /// partition, so a delete is cheap only if its partition has many in flight.
  private static let keysInFlight: ClosedRange<Int> = 64...4000
  /// A round takes pages of the scan until it has this many keys, which nearly fill a page of
  /// deletes for each of 32 partitions.
  private static let roundKeys: Int = 3000
  /// The keys in flight are reduced so that their reads return about this size of siblings.
  private static let bytesInFlight: Int = 16 << 20
  /// The maximum number of deletes for one key with siblings. After that, the command fails.
  private static let siblingPasses = 16

  /// Counts each set once, although its rows can span several rounds.
  private struct DeletedSets {
    private let keyspace: KeyspaceDescriptor
    private var counted: Set<Bytes> = []

    init?(_ keyspace: KeyspaceDescriptor?) {
      guard let keyspace, keyspace.apSettings.conflict == .set else { return nil }
      self.keyspace = keyspace
    }

    func keys(of rows: [Bytes]) -> [Bytes] { Set(rows.map(keyspace.routingKey)).sorted() }

    /// Returns the number of sets that have lost their first member in the round for `rows`.
    mutating func count(_ report: BulkDeletion.Report, of rows: [Bytes]) -> Int {
      if let first: Bytes = keys(of: rows).first { counted = counted.filter { $0 >= first } }
      return keys(of: report.confirmed.map(\.key)).count { counted.insert($0).inserted }
    }
  }

  static func run(_ context: Context) async throws -> ExitCode {
    let options = try context.options()
    let prefix = try prefix(context, in: options.keyspace)
    let map: ClusterMap = try await context.client.map(context.baseOptions.core()).map
    let deletion = BulkDeletion(context.client, options, in: map)
    var atOnce: Int = keysInFlight.lowerBound
    var pages = ScanPages(keysWithPrefix: prefix, context.client, deletion.options)
    var progress = Progress("del")
    var deleted = 0
    var sets: DeletedSets? = DeletedSets(map.keyspace(named: options.keyspace))
    var isHeld = false
    defer {
      if isHeld, context.form != .json { Console.err(Context.heldNote("some deletes are held")) }
    }
    func json(isComplete: Bool) -> String {
      let members: [JSON.Member] = [
        .init("deleted", .integer(Int64(deleted))), .init("complete", .bool(isComplete)),
      ]
      return JSON.object(members + JSONForm.members(isHeld: isHeld)).line + "\n"
    }
    do {
      var refused: [Bytes] = []
      while let keys: [Bytes] = try await refused.isEmpty ? round(of: &pages) : refused {
        refused = []
        let start: ContinuousClock.Instant = .now
        let report = await deletion.delete(keys, atOnce: atOnce, within: .passes(siblingPasses))
        deleted += sets?.count(report, of: keys) ?? report.deleted
        if report.isHeld { isHeld = true }
        try context.remember(writes: report.confirmed, options)
        if let failure: KVError = report.failure {
          guard failure.outcome == .rejected, atOnce > keysInFlight.lowerBound else {
            throw naming(
              (sets?.keys(of: report.failedKeys) ?? report.failedKeys).map(context.cell),
              in: failure)
          }
          // The window may have caused the refusal, for example after the cluster has slowed down.
          atOnce = keysInFlight.lowerBound
          let done: Set<Bytes> = Set(report.confirmed.map(\.key))
          refused = keys.filter { !done.contains($0) }
          continue
        }
        atOnce = window(
          afterKeys: keys.count, bytes: report.readBytes, in: .now - start, timeout: context.timeout
        )
        if let key = report.partlyDeleted.last {
          throw KVError(
            .rejected, .unavailable,
            "key '\(context.cell(key))' still has siblings after \(siblingPasses) deletes")
        }
        progress.update(count: deleted, share: nil)
      }
    } catch var error as KVError {
      progress.clear()
      if context.form == .json { Console.out(json(isComplete: false)) }
      let advice =
        ExitCode(error) == .notAuthorised
        ? "needs both read and write on the whole prefix"
        : "is not atomic; run the command again to delete the remaining keys"
      error.message +=
        "; stopped after \(Measure.counted(deleted, "confirmed delete")). Deleting by prefix"
        + " \(advice)"
      throw error
    }
    progress.clear()
    Console.out(context.form == .json ? json(isComplete: true) : "\(deleted)\n")
    return .ok
  }

  /// The remedy of an unknown outcome is omitted, because a delete can safely be repeated.
  static func naming(_ keys: [String], in failure: KVError) -> KVError {
    guard let first: String = keys.min() else { return failure }
    var names: String = "'\(first)'"
    if keys.count > 1 { names += " and \(Measure.counted(keys.count - 1, "other key"))" }
    var named: KVError = failure
    named.message =
      failure.outcome == .unknown
      ? "\(names) may still exist: \(failure.message.prefix { $0 != ";" })"
      : "cannot delete \(names): \(failure.message)"
    return named
  }

  /// Returns `nil` after the last page. The keys of an ap keyspace are deleted page by page.
  private static func round(of pages: inout ScanPages) async throws(KVError) -> [Bytes]? {
    var keys: [Bytes] = []
    while keys.count < roundKeys, let page: Outcome = try await pages.next() {
      keys += page.scannedKeys ?? []
      if case .keyPage = page { return keys }
    }
    return keys.isEmpty ? nil : keys
  }

  /// Returns the keys in flight for the next round. At the last round's rate, they take a fifth
  /// of the timeout, so that large values or a slow disk cause no timeouts.
  static func window(afterKeys keys: Int, bytes: Int, in time: Duration, timeout: Duration) -> Int {
    let pages: Double = min(
      timeout / 5 / max(time, .milliseconds(1)), Double(bytesInFlight) / Double(max(bytes, 1)))
    return min(max(Int(pages * Double(keys)), keysInFlight.lowerBound), keysInFlight.upperBound)
  }

  private static func prefix(_ context: Context, in keyspace: String) throws(UsageError) -> Bytes {
    let settings = context.settings
    guard settings.positionals.count == 1 else {
      throw UsageError("--prefix requires a single prefix, but got \(settings.positionals.count)")
    }
    if let flag = ["if-version", "context"].first(where: settings.has) {
      throw UsageError("--\(flag) cannot be used together with --prefix")
    }
    let prefix = try context.bytes(context.positional(0) ?? "", "the prefix")
    guard !prefix.isEmpty || settings.isOn("yes") else {
      throw UsageError(
        "the empty prefix matches every key in keyspace '\(keyspace)'; add --yes to delete them")
    }
    return prefix
  }
}
