internal import KVBase
internal import KVCommand

/// Runs the `HistoryRequest`s that only read.
struct HistoryRead<Store: StateStore> {
  let store: Store
  let counts: CountCache

  /// Returns `nil` if the request needs a view.
  static func runInMemory(
    _ request: HistoryRequest, _ head: HistoryHead, _ progress: GroupProgress, _ key: StateKey,
    _ store: Store
  ) throws(StorageError) -> AppliedRead? {
    var source = RecordSource(key, .batch(LookedUpRecords(), store, .memory))
    do throws(Interruption) {
      let effects = try HistoryEvaluation.run(request, head, progress.readContext, on: &source)
      return AppliedRead(effects, at: progress.index)
    } catch {
      if case .storage(let error) = error { throw error }
      return nil
    }
  }

  /// Reads a view, and may block.
  func run(
    _ request: HistoryRequest, in keyspace: KeyspaceID, _ settings: HistorySettings?,
    _ progress: GroupProgress, on source: consuming RecordSource<Store>
  ) throws(Interruption) -> AppliedRead {
    let key = source.stateKey
    let first = HistoryRow.head.key(keyspace)
    let head: HistoryHead
    if let row = try source.record(.history, first) {
      head = try source.decode(row.value, HistoryHead.init(from:))
    } else if let settings {
      // A keyspace without a head has not been written yet.
      head = HistoryHead(keyspace, settings)
    } else {
      var refused = AppliedRead(.transaction(.noSuchKeyspace), at: progress.index)
      refused.lacksHead = true
      return refused
    }
    var context = progress.readContext
    context.counts = counts
    if case .size = request {
      let records = key.records(of: keyspace)
      let end = HistoryRow.change.end(keyspace)
      context.keyspaceBytes =
        store.approximateBytes(from: records.from, to: records.to)
        + store.approximateBytes(from: key.record(.history, first), to: key.record(.history, end))
    }
    let effects = try HistoryEvaluation.run(request, head, context, on: &source)
    return AppliedRead(effects, at: progress.index)
  }
}

extension AppliedRead {
  fileprivate init(_ effects: EntryEffects, at index: LogIndex) {
    self.init(.transaction(effects.result), at: index)
    deadlines = effects.deadlines
  }
}
