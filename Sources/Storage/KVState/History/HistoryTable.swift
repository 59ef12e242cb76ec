internal import KVBase
internal import KVCommand

/// The heads of a group's history keyspaces. It assigns the revisions.
struct HistoryTable {
  private struct Entry {
    var head: HistoryHead
    /// Whether the head differs from its row.
    var isChanged = false
    /// See `ApplyResult.historyGaps`.
    var hasGap = false
    /// The origin of the last change. It matters only while that log entry is being applied.
    var last = (index: LogIndex.zero, isExpiry: false, ordinal: UInt32(0))
  }

  /// In the order of the keyspace IDs, because every batch looks up each of its deadline queues.
  private var entries: [Entry] = []

  init(_ heads: [HistoryHead] = []) {
    for head in heads { entries.insert(Entry(head: head), at: rank(of: head.keyspace)) }
  }

  var isEmpty: Bool { entries.isEmpty }

  /// Returns the number of entries with a lower keyspace ID.
  private func rank(of keyspace: KeyspaceID) -> Int {
    firstPosition(below: entries.count) { entries[$0].head.keyspace >= keyspace }
  }

  private func position(of keyspace: KeyspaceID) -> Int? {
    let at = rank(of: keyspace)
    return at < entries.count && entries[at].head.keyspace == keyspace ? at : nil
  }

  subscript(keyspace: KeyspaceID) -> HistoryHead? {
    position(of: keyspace).map { entries[$0].head }
  }

  /// The result of a native write that must wait for an import.
  func refusal(ofWriteTo keyspace: KeyspaceID) -> CommandResult? {
    self[keyspace].flatMap { $0.isImporting ? $0.reply(.refused(.importing)) : nil }
  }

  /// Whether an expiry from this queue can copy values into a history.
  func copiesExpiries(of queue: DeadlineRow.Queue) -> Bool {
    queue.kind == .historyLease
      || queue.kind != .idempotencyKey && position(of: queue.keyspace) != nil
  }

  var nextToTrim: HistoryHead? {
    entries.lazy.map(\.head).filter { $0.trimAt != 0 }
      .min { ($0.trimAt, $0.keyspace) < ($1.trimAt, $1.keyspace) }
  }

  mutating func set(_ head: HistoryHead) {
    // The decoder rejects any other head, so storing one would prevent the next start.
    requireInvariant(
      head.revision >= 1 && head.floor >= 0 && head.floor <= head.revision,
      "\(head.keyspace) has the floor \(head.floor) at revision \(head.revision)")
    guard let at = position(of: head.keyspace) else {
      return entries.insert(Entry(head: head, isChanged: true), at: rank(of: head.keyspace))
    }
    if head.isImporting || head.revision != entries[at].head.revision { entries[at].hasGap = true }
    entries[at].head = head
    entries[at].isChanged = true
  }

  /// Stores the head of an evaluation, which must have run on the current one. Only an import lets
  /// an evaluation set the revision or lower the floor. Writes get their revisions from `assign`.
  mutating func commit(_ head: HistoryHead) {
    if !head.isImporting, let old = self[head.keyspace] {
      requireInvariant(
        head.revision == old.revision,
        "an evaluation moves \(head.keyspace) from revision \(old.revision) to \(head.revision)")
      requireInvariant(
        head.floor >= old.floor,
        "an evaluation lowers the floor of \(head.keyspace) from \(old.floor) to \(head.floor)")
    }
    set(head)
  }

  /// Makes a later step of an entry add to the revision of the earlier ones, even after a restart.
  mutating func resume(
    _ keyspace: KeyspaceID, after change: (isExpiry: Bool, ordinal: UInt32), of index: LogIndex
  ) {
    guard let at = position(of: keyspace) else { return }
    entries[at].last = (index, change.isExpiry, change.ordinal)
  }

  mutating func remove(_ keyspace: KeyspaceID) {
    entries.removeAll { $0.head.keyspace == keyspace }
  }

  /// Applies `CommandBody.openHistory`. Restores before `time` do not concern a new keyspace.
  mutating func open(_ keyspace: KeyspaceID, _ settings: HistorySettings, at time: UInt64) {
    guard position(of: keyspace) == nil else { return }
    var head = HistoryHead(keyspace, settings)
    head.restoredAt = time
    set(head)
  }

  /// Raises all revisions after a restore from a backup. The time is in microseconds.
  mutating func restore(at time: UInt64, now: UInt64) {
    for var head in entries.map(\.head) {
      head.restore(atMicroseconds: time, now: now)
      set(head)
    }
  }

  /// Applies `CommandBody.raiseRevisions`. The nodes have noticed the same restore at different
  /// times, so a head remembers the time of the first such entry, and ignores earlier times.
  mutating func restore(copiedAt time: UInt64, entryTime: UInt64, now: UInt64) {
    for var head in entries.map(\.head) where head.restoredAt < time {
      head.restore(atMicroseconds: max(time, entryTime), now: now)
      set(head)
    }
  }

  /// Returns the position of a change by the group's current entry, or `nil` if the keyspace has no
  /// history. An entry's expiries take one revision, and its other changes the next.
  mutating func assign(_ kind: Change.Kind, in keyspace: KeyspaceID, _ progress: GroupProgress)
    -> RevisionPosition?
  {
    guard let at = position(of: keyspace) else { return nil }
    var entry = entries[at]
    let isSameEntry = entry.last.index == progress.index
    if isSameEntry, entry.last.isExpiry == (kind == .expire) {
      entry.last.ordinal += 1
    } else {
      entry.last = (progress.index, kind == .expire, 0)
      entry.hasGap = entry.hasGap || isSameEntry
      let isShared = HistoryFault.revisionShared.isPlanted && progress.index.rawValue % 8 == 0
      if !isShared { entry.head.revision = entry.head.revision.next }
    }
    if kind != .put { entry.head.lastDelete = entry.head.revision }
    if entry.head.trimAt == 0, entry.head.settings.retentionSeconds > 0 {
      entry.head.trimAt = entry.head.retentionEnd(ofChangeAt: progress.elapsedMilliseconds)
    }
    entry.isChanged = true
    entries[at] = entry
    return RevisionPosition(entry.head.revision, ordinal: entry.last.ordinal)
  }

  /// Adds the changed heads to the batch, and returns the keyspaces with gaps.
  mutating func write(to records: inout BatchRecords, of key: StateKey) -> [KeyspaceID] {
    var gaps: [KeyspaceID] = []
    for at in entries.indices where entries[at].isChanged {
      let head = entries[at].head
      records.store(
        head.record, .history, HistoryRow.head.key(head.keyspace), of: key, isBlind: true)
      if entries[at].hasGap { gaps.append(head.keyspace) }
      entries[at].isChanged = false
      entries[at].hasGap = false
    }
    return gaps
  }
}
