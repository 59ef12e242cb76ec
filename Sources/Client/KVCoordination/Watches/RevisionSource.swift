internal import KVBase
internal import KVCommand
internal import KVWire

/// Decides whether a `RevisionWatcher` reads the state store or polls a feed, and at which node.
struct RevisionSource: Sendable {
  /// The watch has all events through this cursor. `nil` while it reads the store.
  private(set) var cursor: WatchRequest.Cursor?
  /// The node to poll. `nil` if a read must find the leader.
  private(set) var node: NodeID?
  /// Whether the next poll must not wait, because the last one failed or the cursor needs its mark.
  private(set) var isProbing = false
  /// Whether a replica has reported that a restore has discarded the cursor's lineage.
  private(set) var isDiscarded = false
  private(set) var notBefore: Instant?
  /// The failed calls since the last answered poll.
  private var failures: UInt64 = 0

  mutating func isDue(_ now: Instant) -> Bool {
    if let time = notBefore, now >= time { notBefore = nil }
    return notBefore == nil
  }

  /// A read has seen at least the entries through its receipt's index, so polls can start there.
  mutating func read(_ receipt: Receipt, in partition: PartitionID, isCaughtUp: Bool) {
    node = receipt.node
    guard cursor == nil, isCaughtUp else { return }
    move(partition, to: receipt.index, lineage: receipt.lineage)
    if receipt.lineage == 0 { isProbing = true }
  }

  mutating func polled(_ part: WatchProgress) {
    failures = 0
    isProbing = false
    isDiscarded = part.status == .otherLineage
    guard part.status == .ok else { return leaveFeed() }
    node = part.leader ?? node
    guard let cursor, part.through >= cursor.after else { return }
    move(part.partition, to: part.through, lineage: part.marks.value(at: part.through))
  }

  /// The cursor survives a change of leader, which would otherwise send all watches to the disk.
  mutating func pollFailed(_ now: Instant) {
    node = nil
    isProbing = true
    backOff(now)
    if failures > CoordinationLimits.failedPolls { leaveFeed() }
  }

  mutating func leaveFeed() { cursor = nil }

  /// The first retry is immediate.
  mutating func backOff(_ now: Instant) {
    let delay = CoordinationLimits.retryDelay * ((1 << min(failures, 8)) - 1)
    notBefore = now + min(delay, CoordinationLimits.longestBackoff)
    failures += 1
  }

  private mutating func move(_ partition: PartitionID, to index: LogIndex, lineage: UInt32) {
    let mark = lineage == 0 ? nil : LineageMark(lineage, at: index)
    cursor = WatchRequest.Cursor(partition, after: index, mark: mark)
  }
}
