package import KVBase
package import KVCommand

/// The part of a group's state that threads other than the apply thread may read.
struct PublishedGroup: Sendable {
  var generation: Generation
  /// As of the last entry whose effects have been written to the store.
  var progress: GroupProgress
  var dropped: KeyspaceIDSet
  /// False only if no key has a saga's write intent.
  var mayHaveIntents: Bool
  var parts: [PreparedPart]
  var cuts: CutTable
  var sagaLocks: SagaLocks
  /// See the properties of `LargeWrite`.
  var stagedParts: UInt32
  var isInSteps: Bool
  /// Rises before each step is written.
  var steps = 0

  var appliedIndex: LogIndex { progress.index }

  /// The index must rise, because the log discards the entries up to an index that was published.
  @inline(__always) mutating func advance(to next: GroupProgress) {
    requireInvariant(
      next.index > progress.index,
      "the published index must rise, but goes from \(progress.index) to \(next.index)")
    progress = next
  }
}

/// The state machines of all Raft groups on a node, backed by one store. The server and the
/// simulator share this implementation of apply, reads and snapshots. A row is one key-value pair
/// in the store. A generation is one installed copy of a group's state.
///
/// **Callers.** One thread, the apply thread, calls every method that changes state. In the server
/// this is the event loop thread, which after startup calls only methods that do not wait for file
/// I/O. When the node starts, `open` loads each group from the store, or `create` writes the
/// initial state of a new group. After that, `applyInMemory` receives the entries of all groups
/// that are committed and durable in the node's own log. It is the variant of `apply` that defers
/// entries that would have to wait for a file (see `ParkedApply`). `beginInstall`, `acceptChunk`
/// and `sealInstall` build a group's next generation alongside the current one, and `activate`
/// switches to it. `remove` deletes a group. Any thread may call `beginRead`, `lookUp`,
/// `beginSnapshot`, `prepareActivation` and `flush`. These methods access only the store and the
/// lock-protected `published` state.
///
/// **Atomicity.** The changes of all groups share a batch of bounded size (`ApplyBatch`). The batch
/// contains the records and, for each group that had entries, its applied index, its session
/// changes and its changed metadata. Even after a crash, the store therefore holds each group as of
/// a single entry: its records, sessions and applied index agree, and the log is replayed from that
/// index. Entries see the writes of earlier entries in the same batch (`BatchWrites`). The
/// exception is an entry that is applied in steps, during which the group cannot be read
/// (`LargeWrite`).
///
/// **Ordering.** `apply` returns when the batch is in the store's memory, before it is durable. The
/// entries are already durable in the node's log, so clients get their responses after `apply`, and
/// the log keeps all entries after the index that `flush` has returned. An applied index is
/// published after its batch is written, so that `flush` never reports more than the store
/// contains. A keyspace drop is published before its batch is written, so that no read reports a
/// deleted record as simply absent. A new generation is flushed between `sealInstall` and
/// `activate`, because the log is reset between those two calls.
///
/// If a method that changes state throws `.io` or `.damaged`, the in-memory state may be ahead of
/// the store, and the node must stop. The exception is `.damaged` for an invalid or incomplete
/// incoming snapshot, which changes nothing.
package final class StateMachines<Store: StateStore> {
  package let store: Store
  package let limits: ReplicaLimits

  @safe @exclusivity(unchecked) var groups = GroupSlots<GroupState>()
  var installs: [GroupID: Installation<Store.Loader>] = [:] {
    didSet {
      installedBytes.withLock { bytes in
        for group in oldValue.keys.sorted() { bytes[group] = nil }
        for group in installs.keys.sorted() { bytes[group] = installs[group]?.fileBytes }
      }
    }
  }
  /// The sizes of `installs`, for other threads.
  let installedBytes: Locked<[GroupID: Int]>
  /// How many bytes of an incoming snapshot are written with ordinary write batches. The rest is
  /// bulk-loaded (`StateLoader`). The threshold keeps a small snapshot from creating its own SST
  /// file.
  package var batchedSnapshotBytes = 1 << 20
  /// The groups that may have had data in the store at startup. `create` skips the cleanup of old
  /// data for other groups, unless they are open. `nil` means that any group may have had data.
  var groupsAtStart: [GroupID]?
  let published: Locked<GroupSlots<PublishedGroup>>
  let counts: CountCache
  package let savedViews = SavedViews()
  @safe @exclusivity(unchecked) var applier: BatchApplier
  /// The store key of the current `readInMemory`.
  @safe @exclusivity(unchecked) var readKey = ByteWriter()

  package convenience init(store: Store, limits: ReplicaLimits = ReplicaLimits()) {
    self.init(store: store, limits: limits, sharing: nil)
  }

  private init(store: Store, limits: ReplicaLimits, sharing other: StateMachines?) {
    self.store = store
    self.limits = limits
    applier = BatchApplier(limits)
    published = other?.published ?? Locked(GroupSlots())
    installedBytes = other?.installedBytes ?? Locked([:])
    counts = other?.counts ?? CountCache()
  }

  /// After recovery, moves some groups to a new object for another apply thread. The methods that
  /// any thread may call cover the groups of both objects.
  package func split(taking isTaken: (GroupID) -> Bool) -> StateMachines {
    let part = StateMachines(store: store, limits: limits, sharing: self)
    part.groups = groups.split(taking: isTaken)
    part.groupsAtStart = groupsAtStart
    part.batchedSnapshotBytes = batchedSnapshotBytes
    part.applier.commands.replayedThrough = applier.commands.replayedThrough
    return part
  }

  /// Applies entries of several groups, reading from disk if necessary. Returns one result per
  /// request, in order, unless the entries need several batches. Throws `.damaged` if an entry
  /// cannot be decoded. Every entry was decoded successfully before it was proposed, so such an
  /// entry must be corrupt, and the node stops.
  package func apply(_ requests: [ApplyRequest]) throws(StorageError) -> [ApplyResult] {
    var outcome = try apply(requests, tier: .all)
    while !outcome.parked.isEmpty {
      let next = try apply(outcome.parked.map(\.request), tier: .all)
      outcome.reports += next.reports
      outcome.parked = next.parked
    }
    return outcome.results
  }

  /// Like `apply`, but writes one batch and never waits for file I/O. Stops each request at the
  /// first entry whose record is not in memory or that does not fit. See `ParkedApply`.
  package func applyInMemory(_ requests: [ApplyRequest]) throws(StorageError) -> ApplyOutcome {
    try apply(requests, tier: .memory)
  }

  private func apply(
    _ requests: [ApplyRequest], tier: ReadTier
  ) throws(StorageError) -> ApplyOutcome {
    let outcome = try applier.apply(requests, to: &groups, of: store, tier: tier)
    guard !applier.touched.isEmpty || !applier.stepped.isEmpty else {
      applier.end()
      return outcome
    }
    if savedViews.hasClaims { try saveClaimedStates() }
    // Publish keyspace drops before writing the batch, so that a reader never finds a dropped
    // keyspace's records missing without knowing about the drop.
    for result in outcome.dropsKeyspaces ? outcome.results : [] {
      guard let dropped = result.droppedKeyspaces else { continue }
      savedViews.retain { $0 != result.group || !dropped.contains($1.keyspace) }
      published.withLock { published in
        guard let slot = published.slot(of: result.group) else { return }
        published[slot: slot].dropped = dropped
      }
    }
    // The same holds for the steps of a large write.
    for group in applier.stepped {
      published.withLock { published in
        guard let slot = published.slot(of: group) else { return }
        published[slot: slot].isInSteps = true
        published[slot: slot].steps += 1
      }
    }
    try applier.write(to: store)
    published.withLock { published in
      for slot in applier.touched {
        guard let position = published.slot(of: groups.groups[slot]) else { continue }
        published[slot: position].advance(to: groups[slot: slot].progress)
        published[slot: position].mayHaveIntents = !groups[slot: slot].sagas.intents.isEmpty
        published[slot: position].parts = groups[slot: slot].transactions.parts
        published[slot: position].cuts = groups[slot: slot].transactions.cuts
        published[slot: position].sagaLocks = groups[slot: slot].sagas.locks
        published[slot: position].stagedParts = groups[slot: slot].largeWrite.parts
        published[slot: position].isInSteps = false
      }
    }
    applier.end()
    return outcome
  }

  /// Opens the given copy (generation) of a group's state, or returns `nil` if the store does not
  /// have it. Deletes the group's other generations, which an interrupted snapshot installation may
  /// have left.
  package func open(_ group: GroupID, generation: Generation) throws(StorageError) -> GroupStatus? {
    guard let state = try load(group, generation, from: store.makeView()) else { return nil }
    groups.set(group, to: state)
    publish(state)
    try deleteOtherGenerations(of: state.key, group, lookingIn: .all)
    return state.status
  }

  /// Writes the initial state of a new replica: no applied entries, the given `configuration` and,
  /// for the meta group, the cluster map `meta`. Deletes any rows of the group that remain in the
  /// store.
  package func create(
    _ group: GroupID, generation: Generation, configuration: GroupConfiguration, meta: ClusterMap?
  ) throws(StorageError) -> GroupStatus {
    var state = GroupState(
      group: group, generation: generation, configuration: configuration, meta: meta,
      limits: limits)
    var batch = Store.Batch()
    let range = StateKey.range(of: group)
    let mayHaveRows = groups[group] != nil || groupsAtStart?.contains(group) ?? true
    installs[group] = nil
    if mayHaveRows, try store.mayContain(from: range.from, to: range.to, tier: .memory) {
      batch.deleteRange(from: range.from, to: range.to)
    }
    state.markAllChanged()
    state.writeRows(into: &batch)
    try store.write(&batch)
    groups.set(group, to: state)
    publish(state)
    return state.status
  }

  /// Deletes all of a group's state on this node.
  package func remove(_ group: GroupID) throws(StorageError) {
    groups.remove(group)
    savedViews.retain { owner, _ in owner != group }
    installs[group] = nil
    published.withLock { $0.remove(group) }
    let range = StateKey.range(of: group)
    try deleteRange(from: range.from, to: range.to, lookingIn: .memory)
  }

  /// Makes all applied entries durable, and returns for each group an index up to which its state
  /// is durable. Blocks, and may be called from a thread other than the apply thread.
  package func flush() throws(StorageError) -> [(group: GroupID, index: LogIndex)] {
    // Read the indexes first, because the flush may or may not include entries that are applied
    // while it runs.
    let applied = publishedIndexes()
    try store.flush()
    return applied
  }

  /// Returns the index up to which each group has been applied and written to the store. A flush
  /// that starts now makes at least this much durable.
  package func publishedIndexes() -> [(group: GroupID, index: LogIndex)] {
    publishedEntries().map { ($0.group, $0.index) }
  }

  package func publishedEntries() -> [(group: GroupID, index: LogIndex, term: Term)] {
    published.withLock { published in
      published.groups.indices.map {
        let progress = published[slot: $0].progress
        return (group: published.groups[$0], index: progress.index, term: progress.term)
      }
    }.sorted { $0.group < $1.group }
  }

  /// Returns the group's current status, or `nil` if the group is not open. Call on the apply
  /// thread.
  package func status(of group: GroupID) -> GroupStatus? { groups[group]?.status }

  /// Describes an unfinished saga that this group coordinates, or a key of this group that has a
  /// write intent. Returns `nil` if there is neither. Call on the apply thread.
  package func sagaInProgress(of group: GroupID) -> String? { groups[group]?.sagas.inProgress }

  /// Returns the group's unfinished transactions across partitions. Call on the apply thread.
  package func transactions(of group: GroupID) -> TwoPhaseTable? { groups[group]?.transactions }

  /// Whether the group has applied only some steps of an entry. Any thread may call this.
  package func isInSteps(_ group: GroupID) -> Bool {
    published.withLock { $0[group]?.isInSteps ?? false }
  }

  /// The number of staged parts and cursors in all groups. Any thread may read it.
  package var largeWriteRows: Int {
    published.withLock { all in
      all.groups.indices.reduce(0) {
        $0 + Int(all[slot: $1].stagedParts) + (all[slot: $1].isInSteps ? 1 : 0)
      }
    }
  }

  /// Approximate size of the state of all groups. Data that is only in memtables may be omitted.
  package var approximateStateBytes: Int {
    store.approximateBytes(from: Bytes([0]), to: Bytes([0xFF]))
  }

  /// Approximate size of one partition's state, including both its cp and ap data.
  package func approximateBytes(of partition: PartitionID) -> Int {
    StateKey.ranges(of: partition).reduce(0) {
      $0 + store.approximateBytes(from: $1.from, to: $1.to)
    }
  }

  /// Approximate size of the cp data alone.
  package func approximateBytes(of group: GroupID) -> Int {
    let range = StateKey.range(of: group)
    return store.approximateBytes(from: range.from, to: range.to)
  }

  func load(
    _ group: GroupID, _ generation: Generation, from view: Store.View
  ) throws(StorageError) -> GroupState? {
    try GroupState.load(group, generation, from: view, limits: limits)
  }

  func publish(_ state: GroupState) {
    let entry = PublishedGroup(
      generation: state.generation, progress: state.progress, dropped: state.dropped,
      mayHaveIntents: !state.sagas.intents.isEmpty, parts: state.transactions.parts,
      cuts: state.transactions.cuts, sagaLocks: state.sagas.locks,
      stagedParts: state.largeWrite.parts, isInSteps: state.largeWrite.isInSteps)
    published.withLock { $0.set(state.group, to: entry) }
  }

  /// Deletes a key range, unless a check in `tier` shows that the range is empty. Unnecessary range
  /// deletes are avoided because they slow down reads until they are compacted away.
  func deleteRange(
    from: Bytes, to: Bytes, lookingIn tier: ReadTier
  ) throws(StorageError) {
    guard try store.mayContain(from: from, to: to, tier: tier) else { return }
    var batch = Store.Batch()
    batch.deleteRange(from: from, to: to)
    try store.write(&batch)
  }

  func deleteOtherGenerations(
    of key: StateKey, _ group: GroupID, lookingIn tier: ReadTier
  ) throws(StorageError) {
    let all = StateKey.range(of: group)
    try deleteRange(from: all.from, to: key.range.from, lookingIn: tier)
    try deleteRange(from: key.range.to, to: all.to, lookingIn: tier)
  }
}

/// The methods that other threads may call access only the store, which is thread-safe, and
/// `published`, which is locked. All other state belongs to the apply thread.
extension StateMachines: @unchecked Sendable where Store: Sendable {}
