import KVBase
import KVLog
import KVNodeCore
import KVState

/// A node's state machines, and the work on them that runs outside the event loop: flushes and
/// snapshots.
struct StateThread {
  /// The reason for flushing the state store. It determines the action that follows the flush.
  enum Flush: Sendable {
    /// The flush allows the log to be compacted.
    case retention
    /// The flush makes the cluster map durable, so that this cluster ID can then be saved in the
    /// node's identity.
    case identity(UInt64)
    /// Makes a fully received snapshot durable.
    case installation(TransferID, GroupStatus)
  }

  /// How a snapshot command completes.
  enum Completion {
    /// The command completes after a short disk delay, and the core then receives this result.
    case step(TransferID, SnapshotStep)
    /// Run this flush; the command completes when the flush does.
    case flush(Flush)
  }

  var machines: StateMachines<MemoryState>
  /// The state of the ap replicas, which shares the store of `machines`.
  var apStates: APStates<MemoryState>
  private var readers: [(transfer: TransferID, reader: SnapshotReader<MemoryStateView>)] = []
  /// Queued flushes. Only the first is running, and it does not cover writes made after it started.
  private var flushes: [Flush] = []
  /// The applied index of each group when the running flush started.
  private var flushed: [(group: GroupID, index: LogIndex)] = []
  private var released: [(PartitionID, LogPosition)] = []
  private let recentKeyLimit: Int

  /// `recentKeyLimit` is the number of recently changed keys that ap replicas track. If more keys
  /// have changed, an anti-entropy round compares all records.
  init(sessionLimit: Int, recentKeyLimit: Int) {
    self.recentKeyLimit = recentKeyLimit
    machines = StateMachines(store: MemoryState(), sessionLimit: sessionLimit)
    apStates = APStates(store: machines.store, recentKeyLimit: recentKeyLimit)
  }

  /// A state thread with the same limits and an empty store.
  var emptied: StateThread {
    StateThread(sessionLimit: machines.sessionLimit, recentKeyLimit: recentKeyLimit)
  }

  /// Simulates a crash. The store loses all unflushed batches except the first `kept`.
  mutating func end(keeping kept: Int) {
    machines = StateMachines(
      store: machines.store.crash(keeping: kept), sessionLimit: machines.sessionLimit)
    apStates = APStates(store: machines.store, recentKeyLimit: recentKeyLimit)
    readers = []
    flushes = []
    flushed = []
    released = []
  }

  // MARK: Flushes

  /// Queues a flush. Returns true if it starts now, or false if it must wait for earlier flushes.
  mutating func flush(_ flush: Flush) -> Bool {
    flushes.append(flush)
    guard flushes.count == 1 else { return false }
    beginFlush()
    return true
  }

  private mutating func beginFlush() {
    flushed = machines.publishedIndexes()
    released = apStates.releasePositions()
    machines.store.beginFlush()
  }

  /// Completes the running flush and starts the next one, if any. Returns the flush's reason, the
  /// indexes and log positions that it covers, and whether another flush has started.
  mutating func endFlush() throws(StorageError) -> (
    flush: Flush, applied: [(group: GroupID, index: LogIndex)],
    released: [(PartitionID, LogPosition)], isFollowed: Bool
  ) {
    try machines.store.endFlush()
    let ended = (
      flush: flushes.removeFirst(), applied: flushed, released: released,
      isFollowed: !flushes.isEmpty
    )
    if ended.isFollowed { beginFlush() }
    return ended
  }

  // MARK: Snapshots

  /// Executes a snapshot command. Returns `nil` if the command has no response, or if the group to
  /// open or the transfer to read no longer exists.
  mutating func execute(
    _ command: NodeOutputs.Snapshot, maximumChunkBytes: Int, _ counts: inout SimulationCounts
  ) throws(StorageError) -> Completion? {
    switch command {
    case .open(let transfer, let group):
      // If the group was removed in the meantime, its transfers were cancelled with it.
      guard let reader = try machines.beginSnapshot(group) else { return nil }
      readers.append((transfer, reader))
      return .step(transfer, .opened(reader.status))
    case .read(let transfer, let cursor, let maxBytes):
      guard let reader = readers.first(where: { $0.transfer == transfer })?.reader else {
        return nil
      }
      let (bytes, next) = try reader.chunk(
        at: cursor, maxBytes: min(maxBytes, maximumChunkBytes))
      counts.snapshotChunks += 1
      return .step(transfer, .chunk(bytes, next: next))
    case .close(let transfer):
      readers.removeAll { $0.transfer == transfer }
      return nil
    case .beginInstall(let transfer, let group, let generation):
      // Simulated snapshots are small. Lower the threshold so that they exercise both write batches
      // and file ingestion.
      machines.batchedSnapshotBytes = maximumChunkBytes
      try machines.beginInstall(group, generation: generation)
      return .step(transfer, .stepDone(problem: nil))
    case .installChunk(let transfer, let group, let generation, let chunk):
      var problem: String?
      do throws(StorageError) {
        try machines.installChunk(group, generation: generation, chunk: chunk)
      } catch {
        problem = error.description
      }
      return .step(transfer, .stepDone(problem: problem))
    case .finishInstall(let transfer, let group, let generation):
      let status = try machines.sealInstall(group, generation: generation)
      try machines.loader(of: group)?.ingest()
      if installsWithoutFlush { return .step(transfer, .installed(status)) }
      return .flush(.installation(transfer, status))
    case .activate(let group, let generation):
      counts.snapshotsInstalled += 1
      try machines.activate(group, generation: generation)
      return nil
    case .abandonInstall(let group, let generation):
      try machines.abandonInstall(group, generation: generation)
      return nil
    }
  }

  private var installsWithoutFlush: Bool {
    #if PlantedFaults
      return machines.plantedFault == .installBeforeDurable
    #else
      return false
    #endif
  }
}
