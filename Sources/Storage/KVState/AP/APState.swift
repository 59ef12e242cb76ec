internal import KVBase
internal import KVLeaderless

/// The in-memory state of one ap replica. It mirrors the replica's metadata in the store, but not
/// the user records.
struct APState {
  let partition: PartitionID
  let key: StateKey
  private let progressKey: Bytes
  var progress: APProgress
  var dropped: KeyspaceIDSet
  var hints: HintTable
  var recent: RecentKeys
  var due: PurgeSchedule
  var journal: KeyJournal
  var journalLoad: JournalLoad = JournalLoad()
  var scrub: ScrubCursor?

  /// Whether a background task has been requested and its result is not applied yet.
  var hasBackgroundTask = false
  /// Whether the current batch changes this state, and whether it changes the dropped keyspaces.
  var isTouched = false
  var isDropChanged = false

  /// The position in the node's log after the last applied request. Entries that are not applied
  /// yet come after it.
  var end: LogPosition?
  /// Requests that are not fully applied yet, in order. The first one is waiting for records to be
  /// read from disk, or for the next batch.
  var waiting: [APApplyRequest] = []
  var isParked: Bool { !waiting.isEmpty }
  /// Records that were read in advance for the waiting requests.
  var records = LookedUpRecords()
  /// Number of records of the next entry that are already merged. It is not stored, because merging
  /// these records again after a crash changes nothing.
  var mergedRecords = 0

  /// Creates the state of an empty replica.
  init(_ partition: PartitionID) {
    self.partition = partition
    key = StateKey(partition)
    progressKey = key.meta(.progress)
    progress = APProgress()
    dropped = KeyspaceIDSet()
    hints = HintTable()
    recent = RecentKeys(unknownThrough: .zero)
    journal = KeyJournal(key)
    due = PurgeSchedule()
  }

  func isDropped(_ keyspace: KeyspaceID) -> Bool { !dropped.isEmpty && dropped.contains(keyspace) }

  var knowsRecentKeys: Bool { recent.unknownThrough <= progress.stable }

  /// Deletes all data. The applied sequence number, the clock's upper bound (`ceiling`), the
  /// replica set epoch, the cluster version and the set of dropped keyspaces are kept, because they
  /// must never move back.
  mutating func clear<Batch: StateBatch>(in batch: inout Batch) {
    batch.deleteRange(from: key.antiEntropy, to: key.end)
    var kept = APProgress()
    kept.sequence = progress.sequence
    kept.entries = progress.entries
    kept.ceiling = progress.ceiling
    kept.joined = progress.joined
    kept.version = progress.version
    progress = kept
    hints = HintTable()
    recent.removeAll(latest: .zero)
    due = PurgeSchedule()
    journal = KeyJournal(key)
    journalLoad = JournalLoad()
    scrub = nil
    records = LookedUpRecords()
    isTouched = true
  }

  /// Loads the table of recently written keys in the background, if it is incomplete and the
  /// journal names all of them. Otherwise stops any load.
  mutating func loadRecentKeys() {
    guard !knowsRecentKeys, progress.journalFloor <= progress.stable else {
      return journalLoad.stop()
    }
    journalLoad.start()
  }

  /// Empties the table of recently written keys and abandons any load. Called when the table is
  /// full. See `RecentKeys` for when it is complete again.
  mutating func forgetRecentKeys() {
    recent.removeAll(latest: progress.latest)
    journalLoad.stop()
  }

  /// Returns `nil` if `recent` is complete for all buckets up to `second`. Otherwise starts to load
  /// it if possible, and returns the result for a query of those buckets.
  mutating func requireRecentKeys(through second: UInt64, capacity: Int) -> APQueryResult? {
    guard !knowsRecentKeys else { return nil }
    loadRecentKeys()
    guard journalLoad.isActive else { return .sums(nil) }
    guard let through = journalLoad.completeThrough else { return .limited(through: .zero) }
    guard through.seconds < second else { return nil }
    let isPaused: Bool = journalLoad.isPaused(recent, stable: progress.stable, capacity: capacity)
    // A round with a fence can commit a part. A repair round would scrub, so it waits for the load.
    return .limited(through: isPaused || progress.fence.seconds >= second ? through : .zero)
  }

  var status: APStatus {
    var status = APStatus(partition: partition)
    status.sequence = progress.sequence
    status.stable = progress.stable
    status.fence = progress.fence
    status.ceiling = progress.ceiling
    status.latest = progress.latest
    status.joined = progress.joined
    status.version = progress.version
    status.tombstones = progress.tombstones.reduce(0) { $0 + Int($1.count) }
    status.purge = progress.purge
    status.nextPurge = due.earliest(by: .stableTime)
    status.nextExpiry = due.earliest(by: .wallTime)
    status.hints = hints.backlogs
    status.scrub = scrub
    return status
  }

  /// See `APStates.readInMemory`. It is `mutating` only so that the state is not copied.
  mutating func readInMemory(
    _ name: KeyName, _ policy: ConflictPolicy, from store: some StateStore,
    keyBuffer: inout ByteWriter
  ) throws(StorageError) -> APQueryResponse? {
    let stable = progress.stable
    if isDropped(name.keyspace) { return APQueryResponse(.keyspaceDropped, stable: stable) }
    keyBuffer.removeAll()
    key.appendRecord(name.keyspace, name.key, to: &keyBuffer)
    let found = try store.probe(Bytes(keyBuffer.bytes))
    return try APQueryResponse(found, name, policy, stable: stable, purge: progress.purge)
  }

  /// Adds a row to the purge index.
  mutating func schedule<Batch: StateBatch>(
    _ name: KeyName, at rowTime: HybridTime, isDeletion: Bool, _ batch: inout Batch
  ) {
    let row = key.due(name.keyspace, rowTime, name.key)
    batch.put(key: row, header: Bytes(), value: APRowFormat.due(isDeletion: isDeletion))
    due.note(name.keyspace, rowTime)
  }

  /// Whether a record's row in the purge index is not due yet.
  func isScheduledLater(_ time: PurgeTime) -> Bool {
    let rowTime = time.rowTime(at: progress.version)
    return rowTime > PurgeSchedule.Section(of: rowTime).dueThrough(progress)
  }

  /// `capacity` is the limit of `recent`.
  func needsBackgroundTask(capacity: Int) -> Bool {
    guard !hasBackgroundTask else { return false }
    return due.isAnyDue(progress) || journal.nextTrim(progress, capacity: capacity) != nil
      || journalLoad.isActive
        && !journalLoad.isPaused(recent, stable: progress.stable, capacity: capacity)
  }

  /// Returns the next background task, or `nil` if one is already running or none is needed.
  mutating func nextBackgroundTask(_ limits: ReplicaLimits, capacity: Int) -> APBackgroundTask? {
    guard needsBackgroundTask(capacity: capacity) else { return nil }
    hasBackgroundTask = true
    let requested = due.takeDue(progress)
    return APBackgroundTask(self, requested: requested, limits, capacity: capacity)
  }

  /// Adds the changed metadata to a write batch, so that it is written atomically with the data
  /// that it describes.
  mutating func writeRows<Batch: StateBatch>(into batch: inout Batch, scratch: inout RowScratch) {
    isTouched = false
    journal.write(into: &batch)
    scratch.value.removeAll()
    APRowFormat.encode(progress, into: &scratch.value)
    batch.put(key: progressKey, header: Bytes(), value: Bytes(scratch.value.bytes))
    guard isDropChanged else { return }
    isDropChanged = false
    scratch.value.removeAll()
    GroupMetaFormat.encode(dropped: dropped, into: &scratch.value)
    batch.put(
      key: key.meta(.droppedKeyspaces), header: Bytes(), value: Bytes(scratch.value.bytes))
  }

  // MARK: Loading

  /// Loads a partition's state from a view of the store.
  static func load<View: StateView>(
    _ partition: PartitionID, from view: View
  ) throws(StorageError) -> APState {
    var state = try loadHead(partition, from: view)
    state.due = try PurgeSchedule(of: state.key, from: view)
    state.recent = RecentKeys(unknownThrough: state.progress.latest)
    state.loadRecentKeys()
    if let row = try view.get(state.key.antiEntropy) {
      do throws(WireError) {
        state.scrub = try APRowFormat.scrub(of: row)
      } catch {
        throw .damaged("damaged progress of a scrub in partition \(partition): \(error)")
      }
    }
    try state.loadHints(from: view)
    return state
  }

  /// Loads only the `APProgress` and the dropped keyspaces.
  static func loadHead<View: StateView>(
    _ partition: PartitionID, from view: View
  ) throws(StorageError) -> APState {
    var state = APState(partition)
    guard let row = try view.get(state.progressKey) else { return state }
    let droppedRow = try view.get(state.key.meta(.droppedKeyspaces))
    do throws(WireError) {
      state.progress = try APRowFormat.progress(row)
      if let droppedRow {
        state.dropped = try GroupState.decode(droppedRow, GroupMetaFormat.dropped(from:))
      }
      return state
    } catch {
      throw .damaged("damaged ap replica metadata in partition \(partition): \(error)")
    }
  }

  private mutating func loadHints<View: StateView>(from view: View) throws(StorageError) {
    var digests = APDigests()
    var since = HybridTime.zero
    var hints = HintTable()
    var problem: WireError?
    try view.scan(
      from: key.start(of: .hint), to: key.start(of: .due), descending: false
    ) { row, value in
      do throws(WireError) {
        let (replica, name) = try StateKey.hint(inSuffix: StateKey.suffix(of: row))
        guard let name else {
          since = try APRowFormat.hintsSince(of: value)
          return true
        }
        _ = hints.insert(
          replica, name.keyspace, hash: digests.hash(of: name),
          bytes: try APRowFormat.hintBytes(of: value), since: since)
        return true
      } catch {
        problem = error
        return false
      }
    }
    if let problem { throw .damaged("damaged hint data in partition \(partition): \(problem)") }
    self.hints = hints
  }
}
