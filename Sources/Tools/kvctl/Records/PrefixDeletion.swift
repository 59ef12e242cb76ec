internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVWire

/// `kvctl del --prefix`, which scans the keys with a prefix and deletes each one separately.
enum PrefixDeletion {
  /// The maximum number of keys that are being deleted at a time.
  private static let keysInFlight = 64
  /// The maximum number of deletes for one key with siblings. After that, the command fails.
  private static let siblingPasses = 16

  static func run(_ context: Context) async throws -> ExitCode {
    var options = try context.options()
    let prefix = try prefix(context, in: options.keyspace)
    let keyspace = try await context.keyspaceDescriptor()
    // The keys of one keyspace must not be deleted in another that has taken its name.
    options.plannedKeyspace = keyspace?.id
    let deletion = BulkDeletion(
      context.client, options, keepsSiblings: keyspace?.keepsSiblings ?? false,
      keysInFlight: keysInFlight)
    var pages = KeyPages(
      ScanQuery(prefix: prefix, limit: Limits.pageRecords), options, context.client)
    var progress = Progress("del")
    var deleted = 0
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
      while let keys = try await pages.next() {
        let report = await deletion.delete(keys, within: .passes(siblingPasses))
        deleted += report.deleted
        if report.isHeld { isHeld = true }
        try context.remember(writes: report.confirmed, options)
        if let failure = report.failure { throw failure }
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
