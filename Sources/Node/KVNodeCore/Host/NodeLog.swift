internal import KVBase
internal import KVCommand
internal import KVLog

/// What a host does about the node's log: the writes on their way, the watch over the disk that
/// they go to, the cover that closes it when nothing more is written, and the flushes of the state
/// that let the log forget.
struct NodeLog: Sendable {
  /// Moves that end within this time share a flush.
  private static let moveFlushDelay = TimeAmount.seconds(5)

  /// What a write takes while nothing is in its way; `nil`: there was none.
  private(set) var fastestWrite: TimeAmount?
  private var writes = LogWrites()
  private var disk: DiskWatch
  private var flushes: FlushSchedule
  private var moveFlushAt = Instant.distantFuture
  private var cover = CoverSchedule()

  init(_ configuration: NodeConfiguration) {
    disk = DiskWatch(configuration.raft)
    flushes = FlushSchedule(configuration)
  }

  /// False where too many writes are on their way: the next batch gathers on.
  var mayWrite: Bool { !writes.isFull }

  mutating func write(_ batch: LogBatch, now: Instant, _ outputs: inout NodeOutputs) {
    let number = writes.begin(batch, now: now)
    cover.written(now: now)
    outputs.persists.append(
      NodeOutputs.Persist(number: number, records: batch.records, bytes: batch.bytes))
  }

  /// Everything up to and including this write is durable: the next batch that is.
  mutating func nextPersisted(through number: UInt64, now: Instant) -> LogWrites.Finished? {
    guard let write = writes.popFinished(through: number) else { return nil }
    disk.finished(since: write.since, now: now)
    fastestWrite = min(fastestWrite ?? now - write.since, now - write.since)
    return write.done
  }

  /// Since when the oldest write has been on its way; `nil`: none is.
  var oldestWrite: Instant? { writes.oldest?.since }

  /// Whether the disk has begun or ceased to stall; `nil`: no change.
  mutating func watchDisk(now: Instant, _ outputs: inout NodeOutputs) -> Bool? {
    disk.tick(oldest: writes.oldest, now: now, &outputs)
  }

  mutating func coverIfDue(now: Instant, _ outputs: inout NodeOutputs) {
    if writes.oldest == nil, cover.isDue(now: now) { outputs.coversLog = true }
  }

  /// A node starts with the map of its last flush, and needs a leader to apply a later one. A map
  /// with other addresses is flushed at once: else the node might know of no member's present one.
  /// One in which a move has ended is flushed soon: an ap replica serves by no map older than it
  /// has joined.
  mutating func mapChanged(from old: ClusterMap, to new: ClusterMap, now: Instant) {
    if old.isFormed, old.members.map(\.address) != new.members.map(\.address) { flushes.request() }
    if new.hasHadQuorums,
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
    if flushes.isDue(gauges) { outputs.flushState = true }
  }

  mutating func stateFlushed(
    _ groups: [FlushedGroup], _ gauges: NodeGauges, _ orders: inout [ShardInput]
  ) {
    if flushes.ended(gauges) { orders.append(.flushed(groups)) }
  }
}

/// When the log is closed with a cover (`LogFormat`): once after its last write, however long the
/// node then writes nothing. A log that was just opened may end without one.
struct CoverSchedule: Sendable {
  private var isCovered = false
  private var lastWriteAt = Instant.zero

  mutating func written(now: Instant) {
    isCovered = false
    lastWriteAt = now
  }

  mutating func isDue(now: Instant) -> Bool {
    guard !isCovered, now - lastWriteAt >= Limits.logCoverDelay else { return false }
    isCovered = true
    return true
  }
}

/// When the state is made durable, so that the log can forget what led to it.
struct FlushSchedule: Sendable {
  private let flushBytes: UInt64
  private let roomBytes: Int
  /// Bytes of the log that no flush of this life covers. What an earlier life left counts too: else
  /// a node that is restarted often keeps all of its log.
  private var leftBytes: UInt64?
  private var flushedAtLogBytes: UInt64 = 0
  private var isFlushing = false
  private var isRequested = false

  init(_ configuration: NodeConfiguration) {
    flushBytes = UInt64(configuration.flushBytes)
    roomBytes = configuration.logKeepBytes / 2
  }

  /// The next flush is due however little was written.
  mutating func request() { isRequested = true }

  /// Whether to flush the state now.
  mutating func isDue(_ gauges: NodeGauges) -> Bool {
    let written = gauges.logWrittenBytes
    let left = leftBytes ?? UInt64(max(0, gauges.logRetainedBytes))
    leftBytes = left
    let since = left + written - min(flushedAtLogBytes, written)
    guard !isFlushing, isRequested || since >= flushBytes else { return false }
    isRequested = false
    isFlushing = true
    leftBytes = 0
    flushedAtLogBytes = written
    return true
  }

  /// The state is flushed. Whether the groups are to let go of their logs: while there is room for
  /// all of it, what is kept spares nodes that were away a snapshot.
  mutating func ended(_ gauges: NodeGauges) -> Bool {
    isFlushing = false
    return gauges.logRetainedBytes > roomBytes
  }
}
