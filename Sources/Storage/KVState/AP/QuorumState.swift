internal import KVBase
internal import KVQuorum

/// The state of one ap replica but for its records: what its other rows hold, kept in memory.
struct QuorumState {
  let partition: PartitionID
  let key: StateKey
  var progress: QuorumProgress
  var dropped: KeyspaceIDSet
  var hints: HintTable
  var recent: RecentKeys
  var due: DueKeyspaces
  /// What comes after it in the store is not known to `recent` yet; `nil`: all is, or it is given
  /// up.
  var scanned: Bytes?

  /// A step in the background was asked for.
  var isStepping = false
  /// The present batch has a change of the state, and one of the dropped keyspaces.
  var isTouched = false
  var isDropChanged = false

  /// The log is needed from there on by what is not applied.
  var end: LogPosition?
  /// Entries that wait for records in files, and those that came after them.
  var waiting: [QuorumApplyRequest] = []
  var isParked: Bool { !waiting.isEmpty }
  /// What was read for the first of them.
  var records = LookedUpRecords()

  /// Of a replica that has nothing yet.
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

  /// Nothing is held any more; what was promised stays.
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

  /// What the table of recent keys lacks, such as of a replica that was filled, is read from the
  /// store, in the background.
  mutating func findRecentKeys() {
    guard !knowsRecentKeys, scanned == nil else { return }
    recent.removeAll(latest: progress.latest)
    scanned = key.start(of: .record)
  }

  /// The table is full: what it knew is to be read from the store again.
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

  /// What is to be found in the background, where it is not being done.
  mutating func nextStep() -> QuorumStep? {
    guard !isStepping, scanned != nil || due.isAnyDue(at: progress.stable) else { return nil }
    isStepping = true
    let asked = due.take(through: progress.stable)
    return QuorumStep(self, asked: asked)
  }

  /// Ends a batch: adds the rows that changed beside the data that they describe.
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

  /// What a view of the store holds of a partition.
  static func load<View: StateView>(
    _ partition: PartitionID, from view: View
  ) throws(StorageError) -> QuorumState {
    var state = try loadHead(partition, from: view)
    state.due = try DueKeyspaces(of: state.key, from: view)
    // Where nothing is later than the stable time there are no recent keys.
    state.recent = RecentKeys(unknownThrough: state.progress.latest)
    if !state.knowsRecentKeys { state.scanned = state.key.start(of: .record) }
    try state.loadHints(from: view)
    return state
  }

  /// Progress and dropped keyspaces alone.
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
