package import KVBase
package import KVCommand

/// The result of a read, and the group's applied index at the time of the read.
package struct AppliedRead: Sendable {
  package var result: ReadResult
  package var index: LogIndex
  /// The records that the read has met and that can expire, each with its own deadline or that of
  /// its lease. A record with a saga's write intent cannot expire.
  package var deadlines: [(key: Bytes, deadline: ExpiryDeadline)] = []
  /// Whether the pages of other groups wait for this result, so that the read must not run again.
  package var isShared = false
  /// Whether the read did not run, because it had neither a history keyspace's head nor its
  /// settings. The keyspace's revision is then unknown.
  package var lacksHead = false
  /// Whether the state that was read has a prepared transaction that may write one of the keys.
  package var meetsLock = false
  /// Only a transaction has them, and only if the state that it has read has any.
  package var sagaLocks: SagaLocks?
  /// Whether the read did not run, because the group was between two steps of a large write, or
  /// had discarded its state.
  package var meetsLargeWrite = false
  /// Whether the read did not run, because a part that was prepared within its cut is unfinished.
  package var awaitsPart = false
  /// The response to the read's `CutRequest`.
  package var cut: Boxed<CutStatus>?

  /// False if a cut has left the result empty.
  var hasRecords: Bool {
    switch cut?.value.kind {
    case .locked, .lost: false
    case .served, .uncut, nil: true
    }
  }

  /// Returns the keys for the `CommandBody.expire` entry that a linearizable read must wait for,
  /// before it reads again. `time` must not exceed the time of that entry. Keys that
  /// do not fit in one entry are left for the next attempt.
  package func overdueKeys(at time: GroupTime) -> [Bytes] {
    var keys = [Bytes]()
    var bytes = 0
    for (key, deadline) in deadlines where deadline.isDue(at: time) {
      bytes += key.count
      guard keys.count < Limits.pageRecords, bytes <= Limits.pageBytes else { break }
      keys.append(key)
    }
    return keys
  }

  package init(_ result: ReadResult, at index: LogIndex) {
    self.result = result
    self.index = index
  }
}

/// A read that is pinned to the group's state at the time the read started. Another thread may
/// finish it while the state keeps changing.
package struct PinnedRead<Store: StateStore> {
  private let view: Store.View
  private let group: GroupID
  private let command: ReadCommand
  private let state: PublishedGroup
  private let history: HistoryRead<Store>
  fileprivate var clock: ReadClock = ReadClock()
  fileprivate var cut: CutPlan?

  fileprivate init(
    _ view: Store.View, _ group: GroupID, _ command: ReadCommand, _ state: PublishedGroup,
    _ history: HistoryRead<Store>
  ) {
    self.history = history
    self.view = view
    self.group = group
    self.command = command
    self.state = state
  }

  package func observe(_ cancellation: ReadCancellation) { view.observe(cancellation) }

  package func finish() throws(StorageError) -> AppliedRead {
    if let result = state.refusalOfReads ?? cut?.resultWithoutRecords { return result }
    if case .scan(let scan) = command,
      let count = try cut?.count(for: scan, of: StateKey(group, state.generation), in: view)
    {
      return count
    }
    var found = try read()
    cut?.finish(&found)
    return found
  }

  private func read() throws(StorageError) -> AppliedRead {
    let source = RecordSource<Store>(StateKey(group, state.generation), .view(view))
    var result: ReadResult?
    var swept: [Bytes] = []
    switch command {
    case .transaction, .history: break
    case .get, .multiGet, .scan, .pending: result = try read(&swept)
    }
    do throws(Interruption) {
      if case .history(let id, let request, let settings) = command, !state.dropped.contains(id) {
        return try history.run(request, in: id, settings, state.progress, on: source)
      }
      return try state.complete(command, result, swept: swept, by: clock, from: source)
    } catch {
      throw error.storageError
    }
  }

  private func read(_ swept: inout [Bytes]) throws(StorageError) -> ReadResult {
    if state.dropped.contains(command.keyspace) { return .keyspaceDropped }
    guard case .pending(let plain) = command else { return try read(command, pending: nil, &swept) }
    let pending = PendingRecords(view, StateKey(group, state.generation))
    return try read(plain, pending: pending, &swept)
  }

  /// If `pending` is not `nil`, the read also sees the uncommitted values that sagas have written
  /// to keys that they have locked.
  private func read(
    _ command: ReadCommand, pending: PendingRecords<Store.View>?, _ swept: inout [Bytes]
  ) throws(StorageError) -> ReadResult {
    let stateKey = StateKey(group, state.generation)
    let expired = ExpiredRecords(in: command.keyspace, of: stateKey, state, clock)
    func record(_ keyspace: KeyspaceID, _ key: Bytes) throws(StorageError) -> Record? {
      if let record = cut?.overlaid(key) { return record }
      if let pending, let record = try pending.record(keyspace, key) { return record }
      let stored = try view.get(stateKey.record(keyspace, key))
      if stored == nil, keyspace == .sagas {
        if let parked = try ParkedSagas.record(of: key, stateKey, in: view) { return parked }
        return try SagaArchive.record(of: key, stateKey, in: view)
      }
      let found: Record? = try RecordFormat.record(ifStored: stored, of: group, key)
      guard let found, try expired.contains(found, at: key, in: view) else { return found }
      swept.append(key)
      return nil
    }
    switch command {
    case .get(let keyspace, let key): return .record(try record(keyspace, key))
    case .multiGet(let keyspace, let keys):
      var records: [Record?] = []
      records.reserveCapacity(keys.count)
      var bytes = 0
      for key in keys {
        let found = try record(keyspace, key)
        records.append(found)
        bytes += found.map { $0.value.count + RecordFormat.headerSize } ?? 0
        if bytes > Limits.multiGetBytes { return .tooLarge }
      }
      return .records(records)
    case .scan(let scan):
      let overlay = try pending?.all(in: scan) ?? cut?.overlay ?? []
      return try RecordPage.read(scan, of: stateKey, in: view, overlay, omitting: expired)
    case .pending(let plain): return try read(plain, pending: pending, &swept)
    // A transaction cannot read pending values, so it is never wrapped.
    case .transaction, .history: return .transaction(.noSuchKeyspace)
    }
  }
}

extension PublishedGroup {
  var refusalOfReads: AppliedRead? {
    guard !progress.isUsable || isInSteps && !LargeWriteFault.readBetweenSteps.isPlanted else {
      return nil
    }
    var refusal = AppliedRead(.transaction(.busy), at: appliedIndex)
    refusal.meetsLargeWrite = true
    return refusal
  }

  /// Installing a snapshot or dropping a keyspace publishes the change first and then deletes data.
  /// A view that was created between this state and a `later` one with such a change may lack data.
  /// Likewise, it may have only some steps of a large write.
  func isIntact(in later: PublishedGroup?) -> Bool {
    later?.generation == generation && later?.dropped.count == dropped.count
      && later?.steps == steps && later?.progress.isUsable == progress.isUsable
  }
}

extension ReadCommand {
  /// The rows that each of the command's scans probably reads.
  fileprivate var rowsPerScan: Int? {
    switch self {
    // One more row shows whether the page is the last.
    case .scan(let scan): min(scan.limit, Limits.pageRecords) + 1
    // The search for a replaced record needs only one row.
    case .history(_, .operation(.range), _): 1
    default: nil
    }
  }
}

extension StateMachines {
  /// Reads from the group's current state. Returns `nil` if that may need file I/O, if `command`
  /// is a scan or exceeds `StateLimits.multiGetInMemory`, if the group is not open, or if `cut` has
  /// another state. Call on the apply thread.
  package func readInMemory(
    _ group: GroupID, _ command: ReadCommand, by clock: ReadClock = ReadClock(),
    in cut: CutReader? = nil
  ) throws(StorageError) -> AppliedRead? {
    guard let slot = groups.slot(of: group) else { return nil }
    guard !groups[slot: slot].largeWrite.isInSteps, groups[slot: slot].progress.isUsable else {
      return cut == nil ? published.withLock { $0[group]?.refusalOfReads } : nil
    }
    let stateKey = groups[slot: slot].key
    let index = groups[slot: slot].progress.index
    var result: ReadResult?
    switch command {
    case .get(let keyspace, let key):
      if groups[slot: slot].dropped.contains(keyspace) {
        return AppliedRead(.keyspaceDropped, at: index)
      }
      guard let record = try probe(keyspace, key, in: slot, by: clock) else { return nil }
      guard record?.canExpire == true || !groups[slot: slot].transactions.parts.isEmpty else {
        return AppliedRead(.record(record), at: index)
      }
      result = .record(record)
    case .multiGet(let keyspace, let keys):
      guard let records = try probe(keyspace, keys, in: slot, by: clock) else { return nil }
      result = .records(records)
    case .history(let keyspace, let request, _):
      guard let head = groups[slot: slot].histories[keyspace] else { return nil }
      return try HistoryRead.runInMemory(
        request, head, groups[slot: slot].progress, stateKey, store)
    case .transaction: break
    case .scan, .pending: return nil
    }
    guard let state = published.withLock({ $0[group] }) else { return nil }
    var found: AppliedRead
    do throws(Interruption) {
      let source = RecordSource(stateKey, .batch(LookedUpRecords(), store, .memory))
      found = try state.complete(command, result, by: clock, from: source)
    } catch {
      if case .storage(let error) = error { throw error }
      return nil
    }
    guard let cut else { return found }
    var planner = planner(for: cut)
    let plan = try planner.plan(command, of: group, state)
    guard plan.saved == nil, plan.overlay.isEmpty else { return nil }
    plan.finish(&found)
    return plan.resultWithoutRecords ?? found
  }

  /// Returns `.some(nil)` if the record does not exist, and `.none` if the read needs a view.
  @inline(__always) private func probe(
    _ keyspace: KeyspaceID, _ key: Bytes, in slot: Int, by clock: ReadClock
  ) throws(StorageError) -> Record?? {
    let stateKey = groups[slot: slot].key
    readKey.removeAll()
    stateKey.appendRecord(keyspace, key, to: &readKey)
    switch try store.probe(Bytes(readKey.bytes)) {
    case .value(let stored):
      let record = try RecordFormat.record(stored, of: stateKey.group, key)
      guard record.canExpire else { return record }
      let time: GroupTime = groups[slot: slot].progress.expiredTime(
        for: clock, hasLocks: !groups[slot: slot].transactions.parts.isEmpty)
      // `ExpiredRecords` needs a view.
      return record.hasExpired(by: time) ? .none : .some(record)
    case .absent where keyspace == .sagas && groups[slot: slot].sagas.hasParked: return .none
    case .absent where keyspace == .sagas && groups[slot: slot].deadlines.mayHaveReceipts:
      guard case .absent = try store.probe(stateKey.record(.sagaArchive, key)) else { return .none }
      return .some(nil)
    case .absent: return .some(nil)
    case .incomplete: return .none
    }
  }

  @inline(never) private func probe(
    _ keyspace: KeyspaceID, _ keys: [Bytes], in slot: Int, by clock: ReadClock
  ) throws(StorageError) -> [Record?]? {
    guard keys.count <= StateLimits.multiGetInMemory.keys,
      !groups[slot: slot].dropped.contains(keyspace)
    else { return nil }
    var records: [Record?] = []
    records.reserveCapacity(keys.count)
    var bytes = 0
    for key in keys {
      guard let record = try probe(keyspace, key, in: slot, by: clock) else { return nil }
      bytes += record?.value.count ?? 0
      guard bytes <= StateLimits.multiGetInMemory.bytes else { return nil }
      records.append(record)
    }
    return records
  }

  /// Starts a read of the group's current state, or returns `nil` if the group is not open on this
  /// node. On the apply thread, the read reports the exact applied index. On other threads, the
  /// data that it returns may be a few entries newer than the index that it reports. A read in a
  /// `cut` must begin on the apply thread.
  package func beginRead(
    _ group: GroupID, _ command: ReadCommand, by clock: ReadClock = ReadClock(),
    in cut: CutReader? = nil
  ) throws(StorageError) -> PinnedRead<Store>? {
    while let state = published.withLock({ $0[group] }) {
      let view = try makeView(for: command)
      guard state.isIntact(in: published.withLock { $0[group] }) else { continue }
      var planner = cut.map(self.planner)
      let plan = try planner?.plan(command, of: group, state)
      let saved = plan?.saved.map { fork($0, for: command) }
      var read = PinnedRead(
        saved ?? view, group, command, plan?.saved?.state ?? state,
        HistoryRead(store: store, counts: counts))
      read.clock = clock
      read.clock.readsSavedView = saved != nil
      read.cut = plan
      return read
    }
    return nil
  }

  /// Like `beginRead`, but all scans share one view. There must be at least one. Call on the apply
  /// thread.
  package func beginScans(
    _ reads: [(group: GroupID, command: ReadCommand)], by clock: ReadClock = ReadClock(),
    in cut: CutReader? = nil
  ) throws(StorageError) -> PinnedScans<Store> {
    var planner = cut.map(self.planner)
    let scans = try [GroupScan?](reads, in: published.withLock { $0 }, &planner)
    // Groups whose states were saved together share an iterator.
    var last: (saved: SavedView, fork: Store.View)?
    let forks = scans.savedViews.map { saved -> Store.View? in
      guard let saved else { return nil }
      if last?.saved.view !== saved.view {
        last = (saved, fork(saved, for: reads[0].command))
      }
      return last?.fork
    }
    let view = try makeView(for: reads[0].command)
    return PinnedScans(view: view, scans: scans, forks: forks, clock: clock)
  }

  private func makeView(for command: ReadCommand) throws(StorageError) -> Store.View {
    guard let rows: Int = command.rowsPerScan else { return try store.makeView() }
    return try store.makeView(forScansOf: rows)
  }

  private func fork(_ saved: SavedView, for command: ReadCommand) -> Store.View {
    guard let view = saved.view as? Store.View else {
      preconditionFailure("a saved view is a \(type(of: saved.view)), not a \(Store.View.self)")
    }
    return view.fork(forScansOf: command.rowsPerScan)
  }

  /// Performs a whole read and returns the result without the applied index. With the `memory` tier
  /// this is `readInMemory`. With any other tier it may block on file I/O, and any thread may call
  /// it.
  package func read(
    _ group: GroupID, _ command: ReadCommand, tier: ReadTier
  ) throws(StorageError) -> ReadResult? {
    if tier == .memory { return try readInMemory(group, command)?.result }
    return try beginRead(group, command)?.finish().result
  }
}
