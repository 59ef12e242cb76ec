internal import KVBase
internal import KVCommand

/// The changes of an entry's steps, which watchers must get together or not at all.
struct PendingChanges {
  /// Whether a restart has lost the changes of the first steps.
  var isIncomplete = false
  private var changes: [Change] = []
  private var bytes = 0
  /// The keyspaces that have exceeded `StateLimits.pendingChangeBytes`.
  private var overflowed: [KeyspaceID] = []
  /// The history keyspaces with changes. Their events contain the deleted values, so watchers read
  /// them from the store instead.
  private var histories: [KeyspaceID] = []

  mutating func append(_ step: [Change]) {
    for var change in step {
      let keyspace = change.keyspace
      if change.event.take() != nil, !histories.contains(keyspace) { histories.append(keyspace) }
      // The leader limits the size of an entry's messages.
      if change.kind != .message {
        guard !overflowed.contains(keyspace) else { continue }
        bytes += MemoryLayout<Change>.stride + change.key.count + change.value.count
        if bytes > StateLimits.pendingChangeBytes {
          overflowed.append(keyspace)
          changes.removeAll { $0.keyspace == keyspace && $0.kind != .message }
          change.kind = .flush
          change.value = Bytes()
        }
      }
      // A slice would keep the buffers of its step alive.
      change.key = change.key.detached()
      change.value = change.value.detached()
      changes.append(change)
    }
  }

  /// `result` must cover only the entry's last step.
  mutating func release(into result: inout ApplyResult) {
    append(result.changes)
    result.changes = isIncomplete ? [] : changes
    result.hasUnlistedChanges = isIncomplete
    result.historyGaps += histories.filter { !result.historyGaps.contains($0) }
    self = PendingChanges()
  }
}
