internal import KVBase
internal import KVNodeContract

/// Shrinks the log after much data has been deleted. A busy node soon overwrites its log, but a
/// quiet one would keep the deleted values in it indefinitely. The same holds for the entries that
/// it has retained for a replica that was behind.
///
/// The node waits until the log is quiet, flushes the state, lets the groups compact their entries,
/// and then recycles the segments.
struct LogTrimming: Sendable {
  private enum State: Sendable {
    case idle
    case waiting(since: Instant, writtenBytes: UInt64)
    case awaitingFlush, flushing, compacted
  }

  /// The log is quiet if it grows by less than `quietBytes` in `quietTime`.
  private static let quietTime = TimeAmount.seconds(2)
  private static let quietBytes: UInt64 = 1 << 20
  private static let retryDelay: TimeAmount = .seconds(30)
  /// Covers the entries since the last flush, and the segments at both ends of the log.
  private static let slackBytes: Int = 64 << 20

  private let thresholdBytes: UInt64
  private let usualBytes: Int
  private var state = State.idle
  /// Whether the current flush follows a deletion.
  private var isTrimming: Bool = false
  /// The log's size before the last flush. Unless it has shrunk since, a replica still needs the
  /// entries, and the next attempt waits.
  private var attempt: (bytes: Int, next: Instant) = (0, .zero)
  private var trimmedAtBytes: UInt64 = 0
  private var trimmedAtRanges: UInt64 = 0

  init(_ configuration: NodeConfiguration) {
    thresholdBytes = UInt64(max(1, configuration.flushBytes))
    usualBytes = min(configuration.recentLogBytes, .max / 2) + Self.slackBytes
  }

  /// Returns true if the state store must be flushed.
  mutating func tick(_ gauges: NodeGauges, now: Instant, _ outputs: inout NodeOutputs) -> Bool {
    let reclaimed = gauges.compactions.reclaimedBytes
    let written = gauges.logWrittenBytes
    // Dropped data that compresses well frees few bytes, but has its full size in the log.
    let ranges = gauges.compactions.compactedRanges
    let hasDeleted = reclaimed >= trimmedAtBytes + thresholdBytes || ranges > trimmedAtRanges
    switch state {
    case .idle:
      let mayShrink = gauges.logRetainedBytes < attempt.bytes || now >= attempt.next
      guard hasDeleted || mayShrink && gauges.logRetainedBytes > usualBytes else { break }
      state = .waiting(since: now, writtenBytes: written)
    case .waiting(let since, let before):
      guard now - since >= Self.quietTime else { break }
      guard written >= before + Self.quietBytes else {
        state = .awaitingFlush
        isTrimming = hasDeleted
        attempt = (gauges.logRetainedBytes, now + Self.retryDelay)
        if hasDeleted { trimmedAtBytes = reclaimed }
        trimmedAtRanges = ranges
        return true
      }
      state = .waiting(since: now, writtenBytes: written)
    case .awaitingFlush, .flushing: break
    case .compacted:
      outputs.recyclesLog = true
      state = .idle
    }
    return false
  }

  mutating func flushStarted() { if case .awaitingFlush = state { state = .flushing } }

  /// Returns `groups`, marked for trimming if this was the requested flush.
  mutating func flushEnded(_ groups: [FlushedGroup]) -> [FlushedGroup] {
    guard case .flushing = state else { return groups }
    state = .compacted
    var groups = groups
    for at in groups.indices { groups[at].isTrimming = isTrimming }
    return groups
  }
}
