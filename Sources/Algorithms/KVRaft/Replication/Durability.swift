internal import KVBase

/// Tracks which parts of a replica's persistent state are durable, which are being written, and
/// which have changed since the last persist request.
///
/// The token of the next persist request is known before the request is emitted. A message can
/// therefore refer to it in the same event loop iteration that made the change.
///
/// Invariants: tokens increase. All durable, in-flight and dirty indexes are within the log.
struct Durability: Sendable {
  private struct Write: Sendable {
    var token: PersistToken
    /// The log is durable through this index once `token` completes. Truncation lowers the index.
    /// Otherwise the completion of an old write would mark different entries at the same indexes as
    /// durable.
    var upTo: LogIndex
  }

  private(set) var stableIndex: LogIndex
  private(set) var completed = PersistToken(0)
  private(set) var lastEmitted = PersistToken(0)
  /// Index of the first entry that the next persist request must contain.
  private(set) var dirtyFrom: LogIndex?
  private(set) var isHardStateDirty = false
  private var hardStateToken = PersistToken(0)
  private var writes = RingQueue<Write>(limit: RaftLimits.openPersists)

  init(stableIndex: LogIndex) { self.stableIndex = stableIndex }

  var isDirty: Bool { isHardStateDirty || dirtyFrom != nil }
  /// The token that the next persist request will have.
  var nextToken: PersistToken { PersistToken(lastEmitted.rawValue + 1) }

  /// The disk write that must complete before the term, the vote and the whole log are durable;
  /// `nil` if they already are. Messages that depend on this state wait for the write.
  var outstanding: PersistToken? {
    if isDirty { return nextToken }
    return lastEmitted > completed ? lastEmitted : nil
  }

  /// The disk write that must complete before the term and the vote are durable; `nil` if they
  /// already are. Messages that depend on nothing else wait only for this write.
  var outstandingHardState: PersistToken? {
    if isHardStateDirty { return nextToken }
    return hardStateToken > completed ? hardStateToken : nil
  }

  mutating func hardStateChanged() { isHardStateDirty = true }

  mutating func appended(from index: LogIndex) {
    dirtyFrom = min(dirtyFrom ?? index, index)
  }

  /// Records that the log was truncated and now ends at `index`.
  mutating func truncated(after index: LogIndex) {
    stableIndex = min(stableIndex, index)
    var position = writes.count - 1
    while position >= 0 && writes[position].upTo > index {
      writes[position].upTo = index
      position -= 1
    }
    if let first = dirtyFrom, first > index { dirtyFrom = nil }
  }

  /// Records that the log was durably reset to start after `index`.
  mutating func reset(to index: LogIndex) {
    truncated(after: .zero)
    for position in 0..<writes.count { writes[position].upTo = index }
    dirtyFrom = nil
    stableIndex = index
  }

  /// Records a new persist request, which makes the log durable through `lastIndex`. Returns the
  /// request's token.
  mutating func emitted(lastIndex: LogIndex) -> PersistToken {
    let token = nextToken
    lastEmitted = token
    if isHardStateDirty { hardStateToken = token }
    isHardStateDirty = false
    dirtyFrom = nil
    // The queue fills only if the disk is stalled. In that case replace the last write, which makes
    // the tracking of completions coarser.
    if writes.isFull { _ = writes.popLast() }
    writes.append(Write(token: token, upTo: lastIndex))
    return token
  }

  /// Marks all persist requests up to and including `token` as durable. Returns true if more log
  /// entries are durable as a result.
  mutating func complete(_ token: PersistToken) -> Bool {
    precondition(
      token <= lastEmitted,
      "disk write \(token) completed but was never requested; the last request is \(lastEmitted)")
    guard token > completed else { return false }
    completed = token
    let before = stableIndex
    while let first = writes.first, first.token <= token {
      stableIndex = max(stableIndex, first.upTo)
      _ = writes.popFirst()
    }
    return stableIndex > before
  }

  /// Describes the first violated invariant, or returns `nil` if all invariants hold.
  func brokenInvariant(lastIndex: LogIndex) -> String? {
    if stableIndex > lastIndex {
      return "last durable index \(stableIndex) exceeds the last log index \(lastIndex)"
    }
    var previous = completed
    for position in 0..<writes.count {
      let write = writes[position]
      if write.token <= previous {
        return "pending disk writes are out of order at write \(write.token.rawValue)"
      }
      if write.upTo > lastIndex {
        return "a pending disk write ends at index \(write.upTo), past last log index \(lastIndex)"
      }
      previous = write.token
    }
    if let dirtyFrom, dirtyFrom > lastIndex {
      return "first unwritten index \(dirtyFrom) exceeds the last log index \(lastIndex)"
    }
    return nil
  }
}
