internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// `kvctl del --prefix`, which scans the keys with a prefix and deletes each one separately.
struct PrefixDeletion: Sendable {
  /// The maximum number of keys that are being deleted at a time.
  private static let keysInFlight = 64
  /// The maximum number of deletes for one key with siblings. After that, the command fails.
  private static let siblingPasses = 16

  private let context: Context
  private let options: CallOptions
  private let keepsSiblings: Bool

  static func run(_ context: Context) async throws -> ExitCode {
    let options = try context.options()
    let prefix = try prefix(context, in: options.keyspace)
    let deletion = PrefixDeletion(
      context: context, options: options, keepsSiblings: try await context.keepsSiblings())
    var pages = KeyPages(
      ScanQuery(prefix: prefix, limit: Limits.pageRecords), options, context.client)
    var progress = Progress("del")
    var deleted = 0
    do {
      while let keys = try await pages.next() {
        try await deletion.delete(keys, counting: &deleted)
        progress.update(count: deleted, share: nil)
      }
    } catch var error as KVError {
      progress.clear()
      if context.form == .json { Console.out(json(deleted, isComplete: false)) }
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
    Console.out(context.form == .json ? json(deleted, isComplete: true) : "\(deleted)\n")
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

  private static func json(_ deleted: Int, isComplete: Bool) -> String {
    JSON.object(["deleted": .integer(Int64(deleted)), "complete": .bool(isComplete)]).line + "\n"
  }

  /// Deletes `keys`. After a failure, starts no further delete and waits for those in flight.
  private func delete(_ keys: [Bytes], counting deleted: inout Int) async throws {
    var waiting = keys[...]
    var failure: KVError?
    var confirmed: [(key: Bytes, outcome: Outcome)] = []
    await withTaskGroup(of: (Bytes, Outcome?).self) { group in
      func startNext() {
        guard failure == nil, let key = waiting.popFirst() else { return }
        group.addTask { (key, await delete(key)) }
      }
      for _ in 0..<Self.keysInFlight { startNext() }
      while let (key, outcome) = await group.next() {
        switch outcome {
        case nil: break
        case let outcome? where Self.isConfirmed(outcome): confirmed.append((key, outcome))
        // An unknown outcome takes precedence, because it determines the exit code.
        case let outcome?: if failure?.outcome != .unknown { failure = KVError(outcome) }
        }
        startNext()
      }
    }
    for (_, outcome) in confirmed {
      if case .applied(.deleted(existed: false, _), _) = outcome { continue }
      deleted += 1
    }
    try context.remember(writes: confirmed, options)
    if let failure { throw failure }
  }

  private static func isConfirmed(_ outcome: Outcome) -> Bool {
    switch outcome {
    case .applied(.deleted, _), .stored: true
    default: false
    }
  }

  /// Returns the outcome of the last request, or `nil` if the key had no siblings left to delete.
  private func delete(_ key: Bytes) async -> Outcome? {
    let operation = ClientOperation.mutate(key: key, .delete(condition: .always))
    guard keepsSiblings else { return await context.client.perform(operation, options) }
    var last: Outcome?
    for _ in 0..<Self.siblingPasses {
      let read = await context.client.perform(.get(key: key), options)
      guard case .values(let found, _) = read else { return read }
      guard !found.values.isEmpty else { return last }
      var superseding = options
      superseding.context = found.context
      last = await context.client.perform(operation, superseding)
      // A read returns a limited number of siblings, so a key with several may have more.
      guard case .stored? = last, found.values.count > 1 else { return last }
    }
    let problem =
      "key '\(context.cell(key))' still has siblings after \(Self.siblingPasses) deletes"
    return .rejected(Failure(.aborted, .none, notStarted: false, problem))
  }
}
