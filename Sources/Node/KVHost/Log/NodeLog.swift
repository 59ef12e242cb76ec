internal import KVBase
internal import KVCommand
internal import KVLog
internal import KVNodeContract

/// Manages the node's log for the host. Tracks in-flight writes, monitors the disk, seals the log
/// when it is idle, and schedules the state store flushes that allow log compaction.
struct NodeLog: Sendable {
  enum FlushProgress: Sendable { case requested, running, done }

  /// Delay between the end of a replica move and the flush that saves the new cluster map. Moves
  /// that end close together share one flush.
  private static let moveFlushDelay = TimeAmount.seconds(5)

  /// The shortest write latency seen, which estimates the latency of an idle disk. `nil` before the
  /// first write completes.
  private(set) var fastestWrite: TimeAmount?
  private(set) var load: WriteLoad = WriteLoad()
  private(set) var syncTimes: WaitMeter = WaitMeter()
  /// The state of the flush that saves the newest access table.
  private(set) var accessFlush: FlushProgress = .done
  private var writes = LogWrites()
  private var lastFinished: Instant = .zero
  private var disk: DiskMonitor
  private var flushes: FlushSchedule
  private var moveFlushAt = Instant.distantFuture
  private var sealing = SealSchedule()
  private var trimming: LogTrimming

  init(_ configuration: NodeConfiguration) {
    disk = DiskMonitor(configuration.raft)
    flushes = FlushSchedule(configuration)
    trimming = LogTrimming(configuration)
  }

  /// False if too many writes are in flight. Records then keep accumulating in the next batch.
  var mayWrite: Bool { !writes.isFull }

  mutating func write(_ batch: LogBatch, now: Instant, _ outputs: inout NodeOutputs) {
    let number = writes.begin(batch, now: now)
    load.began(bytes: batch.bytes, now: now)
    sealing.written(now: now)
    outputs.persists.append(
      NodeOutputs.Persist(number: number, records: batch.records, bytes: batch.bytes))
  }

  /// Returns the next completed write, given that all writes up to and including `number` are
  /// durable.
  mutating func nextPersisted(through number: UInt64, now: Instant) -> FinishedWrite? {
    guard let write = writes.popFinished(through: number) else { return nil }
    load.finished(bytes: write.done.bytes, now: now)
    disk.finished(since: write.since, now: now)
    // The wait behind earlier writes is load. Writes that finish together have shared a sync.
    let syncTime: TimeAmount = now - max(write.since, exchange(&lastFinished, with: now))
    syncTimes.add(syncTime, in: syncTime)
    fastestWrite = min(fastestWrite ?? now - write.since, now - write.since)
    return write.done
  }

  /// The start time of the oldest in-flight write, or `nil` if there is none.
  var oldestWrite: Instant? { writes.oldest?.since }

  /// Returns true if the disk has just stalled, false if it has just recovered, and `nil` if
  /// nothing changed.
  mutating func checkDisk(now: Instant, _ outputs: inout NodeOutputs) -> Bool? {
    syncTimes.tick(unfinished: oldestWrite, now: now)
    return disk.tick(oldest: writes.oldest, grace: load.grace(now: now), now: now, &outputs)
  }

  mutating func exclude(_ pause: LocalPause) {
    if let oldestWrite { disk.exclude(pause, oldestWrite: oldestWrite) }
  }

  mutating func sealIfDue(now: Instant, _ outputs: inout NodeOutputs) {
    if writes.oldest == nil, sealing.isDue(now: now) { outputs.sealsLog = true }
  }

  /// Schedules a state store flush for cluster map changes that a restart must not lose. Without
  /// commit marks, as after a rollback to release 1ddabd9, a node restarts with the map of its last
  /// flush, and can apply a newer one only when there is a leader.
  ///
  /// An address change is flushed immediately; otherwise the restarted node might know no member's
  /// current address. A finished replica move is flushed soon, because an ap replica refuses to
  /// serve while the map is older than the replica set that it has already adopted. A change
  /// of the access table is flushed immediately, so that a crash does not undo a revocation.
  mutating func mapChanged(from old: ClusterMap, to new: ClusterMap, now: Instant) {
    if old.isBootstrapped, old.members.map(\.address) != new.members.map(\.address) {
      flushes.request()
    }
    if old.access != new.access {
      flushes.request()
      accessFlush = .requested
    }
    if new.hasHadAPKeyspace,
      zip(old.replicaSets, new.replicaSets).contains(where: { $0.epoch != $1.epoch })
    {
      moveFlushAt = min(moveFlushAt, now + Self.moveFlushDelay)
    }
  }

  mutating func flushIfDue(_ gauges: NodeGauges, now: Instant, _ outputs: inout NodeOutputs) {
    if now >= moveFlushAt {
      moveFlushAt = .distantFuture
      flushes.request()
    }
    if trimming.tick(gauges, now: now, &outputs) { flushes.request() }
    guard flushes.isDue(gauges) else { return }
    outputs.flushState = true
    if accessFlush == .requested { accessFlush = .running }
    trimming.flushStarted()
  }

  mutating func stateFlushed(
    _ groups: [FlushedGroup], _ gauges: NodeGauges, _ workerInputs: inout [WorkerInput]
  ) {
    if accessFlush == .running { accessFlush = .done }
    let groups = trimming.flushEnded(groups)
    if flushes.ended(gauges) { workerInputs.append(.flushed(groups)) }
  }
}

/// Decides when to seal the log, that is, to append empty batches that record the last write as
/// durable (see `LogFormat`). The log is sealed once after its last write, no matter how long it
/// then stays idle. A newly opened log may be unsealed.
struct SealSchedule: Sendable {
  private var isSealed = false
  private var lastWriteAt = Instant.zero

  mutating func written(now: Instant) {
    isSealed = false
    lastWriteAt = now
  }

  mutating func isDue(now: Instant) -> Bool {
    guard !isSealed, now - lastWriteAt >= HostLimits.logSealDelay else { return false }
    isSealed = true
    return true
  }
}

/// Decides when to flush the state store. Log entries can be compacted only after their effects
/// have been flushed.
struct FlushSchedule: Sendable {
  private let flushBytes: UInt64
  private let compactionThresholdBytes: Int
  /// The size of the log at startup. It is `nil` before the first call of `isDue`, and 0 once the
  /// first flush has started. These bytes count toward the flush threshold, because otherwise a
  /// node that restarts often might never flush and compact its log.
  private var inheritedBytes: UInt64?
  private var flushedAtLogBytes: UInt64 = 0
  private var isFlushing = false
  private var isRequested = false

  init(_ configuration: NodeConfiguration) {
    flushBytes = UInt64(configuration.flushBytes)
    compactionThresholdBytes = configuration.recentLogBytes / 2
  }

  /// Requests a flush regardless of how much has been written.
  mutating func request() { isRequested = true }

  /// Returns true if a flush should start now, and records it as started.
  mutating func isDue(_ gauges: NodeGauges) -> Bool {
    let written = gauges.logWrittenBytes
    let left = inheritedBytes ?? UInt64(max(0, gauges.logRetainedBytes))
    inheritedBytes = left
    let since = left + written - min(flushedAtLogBytes, written)
    guard !isFlushing, isRequested || since >= flushBytes else { return false }
    isRequested = false
    isFlushing = true
    inheritedBytes = 0
    flushedAtLogBytes = written
    return true
  }

  /// Records that the flush completed. Returns true if the log is large enough that the groups
  /// should compact it. A small log is kept whole, so that a node that was down can catch up
  /// without a snapshot.
  mutating func ended(_ gauges: NodeGauges) -> Bool {
    isFlushing = false
    return gauges.logRetainedBytes > compactionThresholdBytes
  }
}
