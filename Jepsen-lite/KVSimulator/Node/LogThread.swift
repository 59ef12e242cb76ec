import KVBase
import KVDriver
import KVLeaderless
import KVLog
internal import KVNodeContract
import KVNodeCore
import KVState

/// Simulates a node's log thread. All writes that queue up during one sync are covered by the next
/// sync.
struct LogThread {
  /// A sync in progress.
  struct Sync {
    /// The last log write that the sync covers.
    var written: LogWriter.Written
    var endsAt: UInt64
    /// The time during the sync at which the machine loses power, if it does.
    var powerLossAt: UInt64?
  }

  /// The result of a sync, with the sequence number of the last log write that it covered.
  enum SyncEnd {
    case durable(LogWriter.Written)
    case failed(UInt64, StorageError)
  }

  private static let ticksPerMeasurement = 8

  private var log: MemoryLog
  private var queue: [LogWriter.Work] = []
  private var writer: LogWriter?
  private var syncing: LogWriter.Written?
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

  var store: MemoryLog { log }
  var recovered: [(group: GroupID, log: RecoveredLog)] { log.recovered }

  mutating func append(_ work: LogWriter.Work) { queue.append(work) }
  mutating func losePowerDuringNextWrite() { losesPowerWriting = true }

  /// Returns the entries that are replayed into the ap replicas' state when they are opened.
  func replayedPartitions() throws(StorageError) -> [(
    partition: PartitionID, entries: [APEntry]
  )] {
    var replayed: [(partition: PartitionID, entries: [APEntry])] = []
    for recovered in log.recoveredPartitions {
      var records = APDataRecords()
      var next = recovered.neededFrom
      while let from = next {
        let replay = try log.replay(
          .ap(recovered.partition), from: from, maxBytes: LogLimits.writeBytes)
        next = replay.next
        for record in replay.records {
          guard case .data(_, _, let payload) = record.record,
            let batch = try? records.decode(payload)
          else { continue }
          replayed.append((recovered.partition, batch.entries))
        }
      }
    }
    return replayed
  }

  mutating func measureRetainedBytes() -> Int {
    if ticksSinceMeasured == 0 { retainedBytes = log.retainedBytes }
    ticksSinceMeasured = (ticksSinceMeasured + 1) % Self.ticksPerMeasurement
    return retainedBytes
  }

  // MARK: Work

  /// Writes the next part of the queued work and starts a sync. Returns `nil` if a sync is already
  /// running or no write was queued.
  mutating func start(
    _ node: Int, _ disk: inout SimulatedDisk, _ random: inout SeededRandom, _ world: World
  ) throws(StorageError) -> Sync? {
    guard syncing == nil else { return nil }
    syncing = try writer?.writeNext(to: log)
    if syncing == nil {
      writer = nil
      guard !queue.isEmpty else { return nil }
      for case .persist(let persist) in queue {
        writtenBytes += UInt64(persist.bytes)
        world.record(
          3, UInt64(node) << 32 | persist.number, UInt64(persist.bytes),
          "n\(node + 1) writes \(persist.number): \(LogText.text(persist.records))")
      }
      writer = LogWriter(queue)
      queue = []
      syncing = try writer?.writeNext(to: log)
    }
    guard let syncing else {
      writer = nil
      return nil
    }
    var sync = Sync(written: syncing, endsAt: disk.syncEnds(world.time))
    if losesPowerWriting {
      losesPowerWriting = false
      sync.powerLossAt = world.time + random.below(sync.endsAt - world.time)
    }
    return sync
  }

  /// Completes the running sync. Returns `nil` if no sync was running.
  mutating func endSync(_ disk: inout SimulatedDisk) -> SyncEnd? {
    guard let written = syncing else { return nil }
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
      return .durable(written)
    } catch {
      return .failed(written.number, error)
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
    writer = nil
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
}
