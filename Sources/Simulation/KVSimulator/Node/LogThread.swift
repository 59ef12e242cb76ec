import KVBase
import KVLeaderless
import KVLog
import KVNodeCore
import KVState

/// Simulates a node's log thread. All writes that queue up during one sync are covered by the next
/// sync.
struct LogThread {
  enum Work {
    case persist(NodeOutputs.Persist)
    case read(NodeOutputs.LogRead)
    case rewrite(GroupID)
    case seal
  }

  /// A sync in progress.
  struct Sync {
    /// Sequence number of the last log write that the sync covers. `end` is the log position after
    /// that write.
    var number: UInt64
    var end: LogPosition
    var endsAt: UInt64
    /// The time during the sync at which the machine loses power, if it does.
    var powerLossAt: UInt64?
  }

  /// The result of a sync, with the sequence number of the last log write that it covered.
  enum SyncEnd {
    case durable(UInt64, end: LogPosition)
    case failed(UInt64, StorageError)
  }

  private static let ticksPerMeasurement = 8

  private var log: MemoryLog
  private var queue: [Work] = []
  private var syncing: (number: UInt64, end: LogPosition)?
  /// Whether every sync that this process has completed really reached the disk, regardless of the
  /// result that the log reported.
  private(set) var isSynced = true
  /// Whether the machine loses power during the next write.
  private var losesPowerWriting = false
  private(set) var writtenBytes: UInt64 = 0
  /// Cached size of the retained log, refreshed every `ticksPerMeasurement` ticks.
  private var retainedBytes = 0
  private var ticksSinceMeasured = 0

  init(_ log: MemoryLog) { self.log = log }

  var recovered: [(group: GroupID, log: RecoveredLog)] { log.recovered }

  mutating func append(_ work: Work) { queue.append(work) }
  mutating func losePowerDuringNextWrite() { losesPowerWriting = true }

  mutating func compact(_ group: GroupID, through: LogIndex) throws(StorageError) {
    try log.compact(group, through: through)
  }

  /// Lets the log discard each ap partition's records before the given position. The flushed state
  /// already contains their effects.
  mutating func release(
    _ positions: [(PartitionID, LogPosition)]
  ) throws(StorageError) {
    for (partition, position) in positions {
      try log.release(.ap, partition, before: position)
    }
  }

  func openPartitions(
    _ recovery: inout NodeRecovery, _ states: APStates<MemoryState>
  ) throws(StorageError) {
    try recovery.openPartitions(log, states)
  }

  /// Returns the entries that are replayed into the ap replicas' state when they are opened.
  func replayedPartitions() throws(StorageError) -> [(
    partition: PartitionID, entries: [APEntry]
  )] {
    var replayed: [(partition: PartitionID, entries: [APEntry])] = []
    for recovered in log.recoveredPartitions {
      var next = recovered.neededFrom
      while let from = next {
        let replay = try log.replay(
          .ap(recovered.partition), from: from, maxBytes: Limits.logWriteBytes)
        next = replay.next
        for record in replay.records {
          guard case .data(_, _, let payload) = record.record,
            let batch = try? APEntries(decoding: payload)
          else { continue }
          replayed.append((recovered.partition, batch.entries))
        }
      }
    }
    return replayed
  }

  /// Returns the input that notifies the core of a completed state flush.
  func flushed(
    _ applied: [(group: GroupID, index: LogIndex)], _ configuration: NodeConfiguration
  ) throws(StorageError) -> NodeInput {
    try configuration.flushed(applied, log: log)
  }

  mutating func measureRetainedBytes() -> Int {
    if ticksSinceMeasured == 0 { retainedBytes = log.retainedBytes }
    ticksSinceMeasured = (ticksSinceMeasured + 1) % Self.ticksPerMeasurement
    return retainedBytes
  }

  // MARK: Work

  /// Executes the queued work and starts a sync. Log reads complete after a disk delay. Returns
  /// `nil` if a sync is already running or no write was queued.
  mutating func start(
    _ node: SimulatedNode.Life, _ disk: inout SimulatedDisk, _ random: inout SeededRandom,
    _ world: inout World
  ) throws(StorageError) -> Sync? {
    guard syncing == nil, !queue.isEmpty else { return nil }
    let work = queue
    queue = []
    var last: (number: UInt64, end: LogPosition)?
    for item in work {
      switch item {
      case .persist(let persist):
        last = (persist.number, try write(persist, node, &world))
      case .read(let read): try serve(read, node, &disk, &world)
      case .rewrite(let group): try log.rewrite(group)
      case .seal: try log.seal()
      }
    }
    guard let last else { return nil }
    syncing = last
    var sync = Sync(number: last.number, end: last.end, endsAt: disk.syncEnds(world.time))
    if losesPowerWriting {
      losesPowerWriting = false
      sync.powerLossAt = world.time + random.below(sync.endsAt - world.time)
    }
    return sync
  }

  private mutating func write(
    _ persist: NodeOutputs.Persist, _ node: SimulatedNode.Life, _ world: inout World
  ) throws(StorageError) -> LogPosition {
    let end = try log.append(persist.records).end
    let bytes = Self.bytes(of: persist.records)
    writtenBytes += bytes
    world.record(
      3, UInt64(node.index) << 32 | persist.number, bytes,
      "n\(node.index + 1) writes \(persist.number): \(LogText.text(persist.records))")
    return end
  }

  private mutating func serve(
    _ read: NodeOutputs.LogRead, _ node: SimulatedNode.Life, _ disk: inout SimulatedDisk,
    _ world: inout World
  ) throws(StorageError) {
    var entries: [LogEntry]?
    do throws(StorageError) {
      entries = try log.read(
        read.group, from: read.from, through: read.through, maxBytes: read.maxBytes)
    } catch {
      guard error == .compacted else { throw error }
    }
    world.observer.counts.logReads += 1
    world.schedule(
      .input(node, .core(.logRead(read.number, entries))), at: disk.readEnds(world.time))
  }

  /// Completes the running sync. Returns `nil` if no sync was running.
  mutating func endSync(_ disk: inout SimulatedDisk) -> SyncEnd? {
    guard let (number, end) = syncing else { return nil }
    syncing = nil
    if disk.failsNextSync {
      disk.failsNextSync = false
      disk.counts.failedSyncs += 1
      log.inject(.failedSync)
      isSynced = false
    }
    do throws(StorageError) {
      try log.sync()
      let extent = log.extent
      if extent.synced < extent.end { isSynced = false }
      return .durable(number, end: end)
    } catch {
      return .failed(number, error)
    }
  }

  // MARK: Crashes and restarts

  /// Returns an empty log for the same node on a new disk. The original log stays intact and can be
  /// reopened with `end`.
  func emptied() throws(StorageError) -> LogThread { LogThread(try log.wiped()) }

  var endPosition: LogPosition { log.end }
  var unsyncedBytes: Int { log.extent.end - log.extent.synced }

  /// Ends the process and reopens the log. After a power loss, unsynced writes may be lost or torn.
  /// After a process crash they survive in the operating system's cache.
  mutating func end(
    losesPower: Bool, _ random: inout SeededRandom, _ counts: inout DiskCounts
  ) throws(StorageError) {
    let extent = log.extent
    queue = []
    syncing = nil
    losesPowerWriting = false
    isSynced = true
    writtenBytes = 0
    ticksSinceMeasured = 0
    guard losesPower else {
      log = try log.restart()
      return
    }
    let unsynced = extent.end - extent.synced
    log = try log.crash(tearing: &random)
    let survived = max(0, log.extent.end - extent.synced)
    counts.bytesLost += UInt64(max(0, unsynced - survived))
    if unsynced > 0 {
      if survived < unsynced {
        counts.batchesLost += 1
      } else {
        counts.batchesKept += 1
      }
    }
  }

  mutating func readAll(
    _ group: GroupID, _ recovered: RecoveredLog
  ) throws(StorageError) -> [LogEntry] {
    var entries: [LogEntry] = []
    var next = recovered.baseIndex.next
    while next <= recovered.lastIndex {
      let read = try log.read(
        group, from: next, through: recovered.lastIndex, maxBytes: 1 << 24)
      guard let last = read.last else { break }
      entries += read
      next = last.index.next
    }
    return entries
  }

  private static func bytes(of records: [LogRecord]) -> UInt64 {
    var bytes = 32
    for record in records {
      switch record {
      case .hardState: bytes += 24
      case .entries(_, let entries): for entry in entries { bytes += entry.encodedSize + 16 }
      case .reset: bytes += 64
      case .removed: bytes += 8
      case .data(_, _, let payload): bytes += payload.count + 16
      }
    }
    return UInt64(bytes)
  }
}
