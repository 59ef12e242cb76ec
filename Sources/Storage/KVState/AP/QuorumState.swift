internal import KVBase
internal import KVQuorum

/// The in-memory state of one ap replica. It mirrors all of the replica's rows except the records.
struct QuorumState {
  let partition: PartitionID
  let key: StateKey
  var progress: QuorumProgress
  var dropped: KeyspaceIDSet
  var hints: HintTable
  var recent: RecentKeys
  var due: DueKeyspaces
  /// The store key at which the background scan that rebuilds `recent` continues. `nil` if the scan
  /// is complete or was abandoned.
  var scanned: Bytes?

  /// Whether a background task has been requested and its result is not applied yet.
  var isStepping = false
  /// Whether the current batch changes this state, and whether it changes the dropped keyspaces.
  var isTouched = false
  var isDropChanged = false

  /// The log position from which unapplied entries still need the log.
  var end: LogPosition?
  /// Requests that are waiting for records to be read from disk, followed by later requests.
  var waiting: [QuorumApplyRequest] = []
  var isParked: Bool { !waiting.isEmpty }
  /// Records that were read from disk for the first waiting request.
  var records = LookedUpRecords()

  /// Creates the state of an empty replica.
  init(_ partition: PartitionID) {
    self.partition = partition
    key = StateKey(partition)
    progress = QuorumProgress()
    dropped = KeyspaceIDSet()
    hints = HintTable()
    recent = RecentKeys(unknownThrough: .zero)
    due = DueKeyspaces()
  }

  func isDropped(_ keyspace: KeyspaceID) -> Bool { !dropped.isEmpty && dropped.contains(keyspace) }

  var knowsRecentKeys: Bool { recent.unknownThrough <= progress.stable }

  /// Deletes all data. The apply position, the clock ceiling and the joined epoch are kept, because
  /// they are guarantees that must outlive the data.
  mutating func clear<Batch: StateBatch>(in batch: inout Batch) {
    batch.deleteRange(from: key.start(of: .record), to: key.end)
    var kept = QuorumProgress()
    kept.sequence = progress.sequence
    kept.entries = progress.entries
    kept.ceiling = progress.ceiling
    kept.joined = progress.joined
    progress = kept
    hints = HintTable()
    recent.removeAll(latest: .zero)
    due = DueKeyspaces()
    scanned = nil
    records = LookedUpRecords()
    isTouched = true
  }

  /// Starts a background scan of the store if the table of recent keys is incomplete, as it can be
  /// on a newly copied replica.
  mutating func findRecentKeys() {
    guard !knowsRecentKeys, scanned == nil else { return }
    recent.removeAll(latest: progress.latest)
    scanned = key.start(of: .record)
  }

  /// Empties the table of recent keys when it is full. Its contents must then be read from the
  /// store again.
  mutating func forgetRecentKeys() {
    recent.removeAll(latest: progress.latest)
    scanned = nil
  }

  var status: QuorumStatus {
    var status = QuorumStatus(partition: partition)
    status.sequence = progress.sequence
    status.stable = progress.stable
    status.fence = progress.fence
    status.ceiling = progress.ceiling
    status.latest = progress.latest
    status.joined = progress.joined
    status.deletions = progress.deletions.reduce(0) { $0 + Int($1.count) }
    status.hints = hints.backlogs
    status.knowsRecentKeys = knowsRecentKeys
    return status
  }

  /// Returns the next background task, or `nil` if one is already running or none is needed.
  mutating func nextStep() -> QuorumStep? {
    guard !isStepping, scanned != nil || due.isAnyDue(at: progress.stable) else { return nil }
    isStepping = true
    let asked = due.take(through: progress.stable)
    return QuorumStep(self, asked: asked)
  }

  /// Finishes a batch by adding the changed metadata rows, so that they are written atomically with
  /// the data that they describe.
  mutating func writeRows<Batch: StateBatch>(into batch: inout Batch, scratch: inout RowScratch) {
    isTouched = false
    scratch.value.removeAll()
    QuorumRowFormat.encode(progress, into: &scratch.value)
    batch.put(key: key.meta(.progress), header: Bytes(), value: Bytes(scratch.value.bytes))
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
  ) throws(StorageError) -> QuorumState {
    var state = try loadHead(partition, from: view)
    state.due = try DueKeyspaces(of: state.key, from: view)
    // A scan for recent keys is needed only if some version is above the stable time.
    state.recent = RecentKeys(unknownThrough: state.progress.latest)
    if !state.knowsRecentKeys { state.scanned = state.key.start(of: .record) }
    try state.loadHints(from: view)
    return state
  }

  /// Loads only the progress and the dropped keyspaces.
  static func loadHead<View: StateView>(
    _ partition: PartitionID, from view: View
  ) throws(StorageError) -> QuorumState {
    var state = QuorumState(partition)
    guard let row = try view.get(state.key.meta(.progress)) else { return state }
    let droppedRow = try view.get(state.key.meta(.droppedKeyspaces))
    do throws(WireError) {
      state.progress = try QuorumRowFormat.progress(row)
      if let droppedRow {
        state.dropped = try GroupState.decode(droppedRow, GroupMetaFormat.dropped(from:))
      }
      return state
    } catch {
      throw .damaged("state of \(partition) (ap): \(error)")
    }
  }

  private mutating func loadHints<View: StateView>(from view: View) throws(StorageError) {
    var digests = QuorumDigests()
    var since = HybridTime.zero
    var hints = HintTable()
    var problem: WireError?
    try view.scan(
      from: key.start(of: .hint), to: key.start(of: .due), descending: false
    ) { row, value in
      do throws(WireError) {
        let (replica, name) = try StateKey.hint(inSuffix: StateKey.suffix(of: row))
        guard let name else {
          since = try QuorumRowFormat.hintsSince(of: value)
          return true
        }
        _ = hints.insert(
          replica, name.keyspace, hash: digests.hash(of: name),
          bytes: try QuorumRowFormat.hintBytes(of: value), since: since)
        return true
      } catch {
        problem = error
        return false
      }
    }
    if let problem { throw .damaged("hints of \(partition): \(problem)") }
    self.hints = hints
  }
}
