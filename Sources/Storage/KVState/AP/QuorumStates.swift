package import KVBase
internal import KVQuorum

/// The state of a node's ap replicas, in the store that holds its cp groups too: the one
/// implementation of apply and read, used by the server and by the simulator.
///
/// **Who calls what, when.** One thread, the applying one (of a server the loop thread), calls
/// `open` of each partition that the log knows, at a node's start, and waits for files there. Then
/// it gives `apply` what the log has beyond the state, and from then on what has become durable. A
/// partition that was not opened has nothing yet. `read` and `takeStep` may be called on any
/// thread.
///
/// **What is in one batch.** Everything that a call of `apply` changes, of all partitions: records,
/// hints, what is due, and each partition's progress. So the store holds, after a crash too, each
/// replica as of one entry, and the log is repeated from there.
///
/// **What is forgotten.** When the stable time rises, whatever lies at or below it and is deleted,
/// expired or superseded counts as gone at once, since every record is trimmed at that time when it
/// is read. The store gets rid of it later: a step in the background (`QuorumApplyOutcome.steps`)
/// finds at most `Limits.dueRows`, and the next `apply` removes them.
///
/// After a call that changes state threw, what is in memory may be ahead of the store: the node
/// stops.
package final class QuorumStates<Store: StateStore> {
  package let store: Store
  private let recentKeyLimit: Int
  private var states = GroupSlots<QuorumState>()
  private var turn = QuorumTurn<Store>()
  /// Partitions that may want a step, each once.
  private var unsettled: [PartitionID] = []
  /// Those whose step was asked for and not taken over.
  private var stepping: [PartitionID] = []
  private let steps = Locked<[PartitionID: QuorumStep]>([:])
  let published = Locked<[PartitionID: PublishedQuorum]>([:])
  #if PlantedFaults
    /// What is to be done wrong, so that the checks show that they see it.
    package var plantedFault: PlantedFault?
  #endif

  /// `recentKeyLimit` is another than that of real nodes where tables are to overflow.
  package init(store: Store, recentKeyLimit: Int = Limits.recentKeys) {
    self.store = store
    self.recentKeyLimit = recentKeyLimit
  }

  /// What the store holds of a partition, at a node's start; zeros where that is nothing.
  package func open(_ partition: PartitionID) throws(StorageError) -> QuorumStatus {
    let state = try QuorumState.load(partition, from: store.makeView())
    states.set(GroupID(partition: partition), to: state)
    publish(state, isChanging: false)
    unsettled.append(partition)
    turn.recentKeys = max(1, recentKeyLimit / states.groups.count)
    return state.status
  }

  /// Those of which there are records.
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

  /// Applies entries of several partitions, as far as the tier allows. Throws `.misuse` where
  /// entries are missing.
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
    // Who may wait for files is at a node's start, and hands on nothing but results.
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
      // What comes before it is being looked up.
      guard state.waiting.count == 1 else { return nil }
    }
    let before = (state.progress.sequence, state.progress.entries)
    while let next = state.waiting.first {
      guard try apply(next.batches, to: &state) else { break }
      state.end = next.end
      state.waiting.removeFirst()
    }
    // What was looked up is true until an entry is applied.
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

  /// False where an entry needs a record that is in files.
  private func apply(
    _ batches: [QuorumEntries], to state: inout QuorumState
  ) throws(StorageError) -> Bool {
    for batch in batches where batch.sequence > state.progress.sequence {
      guard batch.sequence == state.progress.sequence + 1 else {
        throw .misuse(
          "entries \(batch.sequence) of \(state.partition) after \(state.progress.sequence)")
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

  /// Readers must not take a record as of one stable time for one of another: so they are told
  /// before the store changes, and again after it.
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

  /// From where on the log is needed by what was not applied: captured before a flush of the store,
  /// it is what the log may be released before after that. On the applying thread.
  package func releasePositions() -> [(PartitionID, LogPosition)] {
    states.groups.indices.compactMap { slot in
      let partition = states[slot: slot].partition
      return states[slot: slot].end.map { (partition, $0) }
    }.sorted { $0.0 < $1.0 }
  }

  // MARK: Steps

  /// Reads what a partition named in `QuorumApplyOutcome.steps` needs of files. On any thread; then
  /// `apply` takes it over.
  package func takeStep(_ partition: PartitionID) throws(StorageError) {
    guard var step = steps.withLock({ $0[partition] }), !step.isDone else { return }
    try step.find(in: store.makeView())
    steps.withLock { $0[partition] = step }
  }

  /// Slots of the partitions whose steps are done, and taken over now.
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

  /// On the applying thread. `nil`: not all are known, or they are too many to be told.
  func recentSums(_ partition: PartitionID, through: HybridTime) -> StateAnswer {
    let state = states[GroupID(partition: partition)] ?? QuorumState(partition)
    let sums = state.knowsRecentKeys ? state.recent.sums(through: through) : nil
    return StateAnswer(.sums(sums), stable: state.progress.stable)
  }

  /// On the applying thread. `.sums(nil)`: there are too many to be told, or not all are known any
  /// more, and the round that asks must not take forgotten keys for equal ones.
  func recentOutlines(_ partition: PartitionID, _ slots: [RecentSlot]) -> StateAnswer {
    let state = states[GroupID(partition: partition)] ?? QuorumState(partition)
    let known = state.knowsRecentKeys ? state.recent.outlines(slots) : nil
    return StateAnswer(
      known.map { .outlines($0) } ?? .sums(nil), stable: state.progress.stable)
  }
}

/// What other threads than the applying one may know of a partition.
struct PublishedQuorum: Sendable {
  var stable: HybridTime
  var dropped: KeyspaceIDSet
  /// The store may be as of the stable time before this one.
  var isChanging: Bool
  var changes: UInt64
}

/// What other threads may call touches only the store, which may be shared, and what is locked; the
/// rest belongs to the applying thread.
extension QuorumStates: @unchecked Sendable where Store: Sendable {}
