internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVFrontEnd
internal import KVWire

/// Deletes all keys of a database in steps. After an error, some of them may have been deleted.
struct Flush: Sendable {
  let database: Database

  private var isPinned: Bool { database.layout.keyspace.pinnedPartition != nil }

  func run() async throws(StoreError) {
    var hasStarted = false
    if database.layout.isExecuted {
      let emptied = try await ExecutedCalls(database: database).flush()
      if emptied == database.layout.partitionIDs.count { return }
      hasStarted = emptied > 0
    }
    // This also checks the caller's permission for the whole keyspace before anything is deleted.
    if isPinned, try await tryDeleting([.deleteRange(KeyRange(from: Bytes(), to: nil))]) { return }
    _ = try await deleteKeys(withPrefix: Bytes(), hasStarted: hasStarted)
  }

  /// Returns whether the command has deleted anything. `hasStarted` tells that for earlier steps.
  func deleteKeys(withPrefix prefix: Bytes, hasStarted: Bool) async throws(StoreError) -> Bool {
    var hasStarted: Bool = hasStarted
    var query = ScanQuery(prefix: prefix, keysOnly: true, limit: Limits.pageRecords)
    do throws(StoreError) {
      repeat {
        let step = Flush(database: hasStarted ? database.renewed : database)
        let keys = try await KeyScanner(database: step.database).page(&query)
        guard !keys.isEmpty else { continue }
        hasStarted = true
        try await step.delete(steps(for: keys))
      } while query.token != nil
    } catch {
      throw hasStarted ? error.afterPartialFlush(in: database) : error
    }
    return hasStarted
  }

  /// Divides sorted keys into the sets that one write can delete.
  private func steps(for keys: [Bytes]) -> [ArraySlice<Bytes>] {
    if isPinned { return [keys[...]] }
    let size = database.layout.keyspace.mode == .ap ? 1 : TransactionLimits.operations
    return Dictionary(grouping: keys, by: database.layout.partition(of:)).values.flatMap { keys in
      stride(from: 0, to: keys.count, by: size).map { keys[$0...].prefix(size) }
    }
  }

  private func delete(_ steps: [ArraySlice<Bytes>]) async throws(StoreError) {
    let errors: [StoreError] = await ConcurrentCalls.run(steps) { (keys) throws(StoreError) in
      try await delete(keys: keys)
    }.errors
    if let error: StoreError = errors.first { throw error }
  }

  private func delete(keys: ArraySlice<Bytes>) async throws(StoreError) {
    guard let first = keys.first, let last = keys.last else { return }
    guard keys.count > 1 else {
      _ = try await database.write(.mutate(key: first, .delete()))
      return
    }
    let operations: [TransactionOperation] =
      isPinned
      ? [.deleteRange(KeyRange(from: first, to: KeyOrder.successor(of: last)))]
      : keys.map { .mutate($0, .delete(), .standard) }
    if try await tryDeleting(operations) { return }
    try await delete(keys: keys.prefix(keys.count / 2))
    try await delete(keys: keys.dropFirst(keys.count / 2))
  }

  /// Runs the operations. Returns false if they visit too many records and had no effect.
  private func tryDeleting(_ operations: [TransactionOperation]) async throws(StoreError) -> Bool {
    do {
      return try await database.commit(Transaction(then: operations))
    } catch {
      guard error.cause == .tooLarge else { throw error }
      return false
    }
  }
}

extension StoreError {
  /// Other error codes state that the command had no effect.
  func afterPartialFlush(in database: Database) -> StoreError {
    if cause == .unknownOutcome || code == .noPermission { return self }
    return database.unknownOutcome(
      "some keys may remain; repeat the command to continue (\(message.prefix { $0 != ";" }))")
  }
}
