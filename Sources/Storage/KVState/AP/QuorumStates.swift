package import KVBase
internal import KVQuorum

/// The state machines of a node's ap replicas, kept in the same store as its Raft groups. The
/// server and the simulator both use this implementation to apply entries and read records.
///
/// **Threading.** At startup, the apply thread (in the server, the event loop thread) calls `open`
/// for each partition in the log, which may block on disk reads. It then passes to `apply` the log
/// entries that the state lacks, and from then on each entry as it becomes durable. A partition
/// that was not opened is empty. `read` and `runBackgroundTask` may be called on any thread.
///
/// **Atomicity.** One call of `apply` writes all of its changes, for all partitions, in one batch:
/// records, hints, purge index rows and each partition's progress. Even after a crash, the store
/// therefore has each replica's state as of a single entry, and replay resumes from there.
///
/// **Purging.** When the stable time advances, deleted, expired and superseded data at or below it
/// disappears immediately, because every record is trimmed when it is read. The rows are removed
/// later: a background task (`APApplyOutcome.backgroundTasks`) finds up to `Limits.dueRows` of
/// them, and the next `apply` deletes them.
///
/// If a mutating call throws, the in-memory state may be ahead of the store, and the node must
/// stop.
package final class QuorumStates<Store: StateStore> {
  package let store: Store
  private let recentKeyLimit: Int
  private var states = GroupSlots<QuorumState>()
  private var turn = QuorumTurn<Store>()
  /// Partitions that may need a background task, without duplicates.
  private var unsettled: [PartitionID] = []
  /// Partitions with a background task whose result has not been applied yet.
  private var stepping: [PartitionID] = []
  private let steps = Locked<[PartitionID: QuorumStep]>([:])
  let published = Locked<[PartitionID: PublishedQuorum]>([:])
  #if PlantedFaults
    /// The planted fault to enable, which verifies that the checks detect it.
    package var plantedFault: PlantedFault?
  #endif

  /// Pass a `recentKeyLimit` below the production value to make the tables of recent keys overflow.
  package init(store: Store, recentKeyLimit: Int = Limits.recentKeys) {
    self.store = store
    self.recentKeyLimit = recentKeyLimit
  }

  /// Loads a partition from the store at node startup. The status is all zeros if the store has no
  /// data for it.
  package func open(_ partition: PartitionID) throws(StorageError) -> QuorumStatus {
    let state = try QuorumState.load(partition, from: store.makeView())
    states.set(GroupID(partition: partition), to: state)
    publish(state, isChanging: false)
    unsettled.append(partition)
    turn.recentKeys = max(1, recentKeyLimit / states.groups.count)
    return state.status
  }

  /// Returns the keyspaces in which the partition has records.
  package func keyspaces(of partition: PartitionID) throws(StorageError) -> [KeyspaceID] {
    let key = StateKey(partition)
    let view = try store.makeView()
    var from = key.records(of: KeyspaceID(0)).from
    var keyspaces: [KeyspaceID] = []
    while let next = try view.firstKeyspace(from: from, key) {
      keyspaces.append(next)
      from = key.records(of: next).to
    }
    return keyspaces
  }

  private func slot(of partition: PartitionID) throws(StorageError) -> Int {
    let group = GroupID(partition: partition)
    if let slot = states.slot(of: group) { return slot }
    _ = try open(partition)
    return states.groups.count - 1
  }

  // MARK: Applying

  /// Applies entries of several partitions. An entry that needs a record outside `tier` is parked.
  /// Throws `.misuse` if there is a gap in the sequence numbers.
  package func apply(
    _ requests: [QuorumApplyRequest], tier: ReadTier
  ) throws(StorageError) -> QuorumApplyOutcome {
    var outcome = QuorumApplyOutcome()
    turn.tier = tier
    #if PlantedFaults
      turn.plantedFault = plantedFault
    #endif
    var touched = takeSteps()
    for request in requests {
      let slot = try slot(of: request.partition)
      if !touched.contains(slot) { touched.append(slot) }
      if let parked = try apply(request, to: &states[slot: slot]) { outcome.parked.append(parked) }
    }
    try write(touched)
    for slot in touched {
      outcome.results.append(states[slot: slot].status)
      let partition = states[slot: slot].partition
      if !unsettled.contains(partition) { unsettled.append(partition) }
    }
    // Only startup replay may block on disk reads, and it does not dispatch background tasks.
    if tier == .memory { orderSteps(&outcome) }
    return outcome
  }

  private func apply(
    _ request: QuorumApplyRequest, to state: inout QuorumState
  ) throws(StorageError) -> ParkedQuorumApply? {
    if let records = request.records {
      state.records.merge(records)
    } else {
      state.waiting.append(request)
      // An earlier request is still waiting for a disk read, so this one stays queued.
      guard state.waiting.count == 1 else { return nil }
    }
    let before = (state.progress.sequence, state.progress.entries)
    while let next = state.waiting.first {
      guard try apply(next.batches, to: &state) else { break }
      state.end = next.end
      state.waiting.removeFirst()
    }
    // Records read from disk are valid only until the next entry is applied.
    if before != (state.progress.sequence, state.progress.entries) || !state.isParked {
      state.records = LookedUpRecords()
    }
    guard state.isParked else { return nil }
    let applied = state.progress.sequence
    state.waiting[0].batches.removeAll { $0.sequence <= applied }
    let waiting = state.waiting
    let keys = turn.missing(of: waiting.lazy.flatMap(\.batches), &state)
    return ParkedQuorumApply(partition: state.partition, keys: keys)
  }

  /// Returns false if an entry needs a record that must first be read from disk.
  private func apply(
    _ batches: [QuorumEntries], to state: inout QuorumState
  ) throws(StorageError) -> Bool {
    for batch in batches where batch.sequence > state.progress.sequence {
      guard batch.sequence == state.progress.sequence + 1 else {
        throw .misuse(
          "sequence gap in \(state.partition): \(batch.sequence) after \(state.progress.sequence)")
      }
      while Int(state.progress.entries) < batch.entries.count {
        let entry = batch.entries[Int(state.progress.entries)]
        guard try turn.apply(entry, to: &state, store) else { return false }
        state.progress.entries += 1
        state.isTouched = true
      }
      state.progress.sequence = batch.sequence
      state.progress.entries = 0
      state.isTouched = true
    }
    return true
  }

  /// Writes the batch. Concurrent readers must not pair a record with the wrong stable time, so a
  /// change of the stable time is published both before and after the store is written.
  private func write(_ slots: [Int]) throws(StorageError) {
    let touched = slots.filter { states[slot: $0].isTouched }
    guard !touched.isEmpty else { return turn.end() }
    var changed: [Int] = []
    for slot in touched {
      if isNews(states[slot: slot]) {
        changed.append(slot)
        publish(states[slot: slot], isChanging: true)
      }
      turn.writeRows(of: &states[slot: slot])
    }
    try turn.write(to: store)
    turn.end()
    for slot in changed { publish(states[slot: slot], isChanging: false) }
  }

  private func isNews(_ state: borrowing QuorumState) -> Bool {
    guard !state.isDropChanged else { return true }
    let stable = state.progress.stable
    let partition = state.partition
    return published.withLock { $0[partition]?.stable != stable }
  }

  private func publish(_ state: QuorumState, isChanging: Bool) {
    published.withLock {
      let changes = ($0[state.partition]?.changes ?? 0) + 1
      $0[state.partition] = PublishedQuorum(
        stable: state.progress.stable, dropped: state.dropped, isChanging: isChanging,
        changes: changes)
    }
  }

  /// Returns, for each partition, the log position from which unapplied entries need the log.
  /// Capture the positions before flushing the store; after the flush, the log before them can be
  /// released. Call on the apply thread.
  package func releasePositions() -> [(PartitionID, LogPosition)] {
    states.groups.indices.compactMap { slot in
      let partition = states[slot: slot].partition
      return states[slot: slot].end.map { (partition, $0) }
    }.sorted { $0.0 < $1.0 }
  }

  // MARK: Background tasks

  /// Performs the disk reads for a partition listed in `APApplyOutcome.backgroundTasks`. May be
  /// called on any thread. The next `apply` uses the result.
  package func takeStep(_ partition: PartitionID) throws(StorageError) {
    guard var step = steps.withLock({ $0[partition] }), !step.isDone else { return }
    try step.find(in: store.makeView())
    steps.withLock { $0[partition] = step }
  }

  /// Applies the results of finished background tasks, and returns the slots of their partitions.
  private func takeSteps() -> [Int] {
    guard !stepping.isEmpty else { return [] }
    let done = steps.withLock { steps in
      let done = stepping.compactMap { steps[$0] }.filter(\.isDone)
      for step in done { steps[step.partition] = nil }
      return done
    }
    return done.compactMap { step in
      stepping.removeAll { $0 == step.partition }
      guard let slot = states.slot(of: GroupID(partition: step.partition)) else { return nil }
      states[slot: slot].isStepping = false
      turn.apply(step, to: &states[slot: slot])
      return slot
    }
  }

  private func orderSteps(_ outcome: inout QuorumApplyOutcome) {
    for partition in unsettled {
      guard let slot = states.slot(of: GroupID(partition: partition)) else { continue }
      guard let step = states[slot: slot].nextStep() else { continue }
      steps.withLock { $0[partition] = step }
      stepping.append(partition)
      outcome.steps.append(partition)
    }
    unsettled.empty()
  }

  // MARK: Recent keys

  /// Returns the digest sums of recent keys, or `.sums(nil)` if the table of recent keys is
  /// incomplete or the sums do not fit in one message. Call on the apply thread.
  func recentSums(_ partition: PartitionID, through: HybridTime) -> StateAnswer {
    let state = states[GroupID(partition: partition)] ?? QuorumState(partition)
    let sums = state.knowsRecentKeys ? state.recent.sums(through: through) : nil
    return StateAnswer(.sums(sums), stable: state.progress.stable)
  }

  /// Returns the recent keys in `slots` with their digests. Returns `.sums(nil)` if they do not fit
  /// in one message or the table has become incomplete, so that anti-entropy does not mistake
  /// forgotten keys for equal ones. Call on the apply thread.
  func recentOutlines(_ partition: PartitionID, _ slots: [RecentSlot]) -> StateAnswer {
    let state = states[GroupID(partition: partition)] ?? QuorumState(partition)
    let known = state.knowsRecentKeys ? state.recent.outlines(slots) : nil
    return StateAnswer(
      known.map { .outlines($0) } ?? .sums(nil), stable: state.progress.stable)
  }
}

/// The part of a partition's state that threads other than the apply thread may read.
struct PublishedQuorum: Sendable {
  var stable: HybridTime
  var dropped: KeyspaceIDSet
  /// Whether a write is in progress, so that the store may still reflect the previous stable time.
  var isChanging: Bool
  var changes: UInt64
}

/// Methods that other threads may call use only the store, which is thread-safe, and lock-protected
/// properties. All other state is confined to the apply thread.
extension QuorumStates: @unchecked Sendable where Store: Sendable {}
