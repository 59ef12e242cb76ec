internal import KVBase
internal import KVCommand

/// The wall clock of the node that serves a read.
package struct ReadClock: Sendable {
  fileprivate let wallMilliseconds: UInt64
  fileprivate let isLinearizable: Bool
  /// Whether the read uses a saved view. It cannot wait for an entry, and a record may have been
  /// renewed since, so it omits the records that were overdue at the view's last entry.
  var readsSavedView = false

  package init(wallMilliseconds: UInt64 = 0, isLinearizable: Bool = false) {
    self.wallMilliseconds = wallMilliseconds
    self.isLinearizable = isLinearizable
  }
}

extension GroupProgress {
  /// The wall time that the applied entries have reached. No later entry is stamped earlier, unless
  /// a clock is wrong. That is the log time, except while it is too far ahead of `clock`.
  func wallMilliseconds(by clock: UInt64) -> UInt64 {
    logTimeMilliseconds < clock + LogEntry.smallestLeadMilliseconds ? logTimeMilliseconds : clock
  }

  /// The time through which a read omits records that are still stored.
  ///
  /// A linearizable read cannot rely on the clock. An entry that is not applied yet, or a prepared
  /// transaction, may have found the record alive. Such a read waits for an entry instead.
  func expiredTime(for clock: ReadClock, hasLocks: Bool) -> GroupTime {
    var wall: UInt64 = clock.wallMilliseconds
    if clock.readsSavedView {
      return GroupTime(elapsed: elapsedMilliseconds, wall: wallMilliseconds(by: wall))
    }
    if clock.isLinearizable { wall = hasLocks ? 0 : wallMilliseconds(by: wall) }
    return GroupTime(elapsed: expiredThrough, wall: wall)
  }
}

extension PublishedGroup {
  func expiredTime(for clock: ReadClock) -> GroupTime {
    progress.expiredTime(for: clock, hasLocks: !parts.isEmpty)
  }
}

/// Recognizes the records of a keyspace that have expired but are not deleted yet, because of a
/// sweep or an absolute deadline. Reads omit them. See Sources/Base/KVBase/README.md.
struct ExpiredRecords: Sendable {
  private let keyspace: KeyspaceID
  private let stateKey: StateKey
  private let through: GroupTime
  private let swept: UInt64
  private let mayHaveIntents: Bool
  /// The parts whose keys do not expire, although `through` disregards them.
  private let parts: [PreparedPart]

  init(in keyspace: KeyspaceID, of stateKey: StateKey, _ state: PublishedGroup, _ clock: ReadClock)
  {
    self.keyspace = keyspace
    self.stateKey = stateKey
    through = state.expiredTime(for: clock)
    swept = state.progress.expiredThrough
    mayHaveIntents = state.mayHaveIntents
    parts = clock.readsSavedView ? state.parts : []
  }

  func contains(_ record: Record, at key: Bytes, in view: some StateView) throws(StorageError)
    -> Bool
  {
    guard record.hasExpired(by: through), !keyspace.isInternal else { return false }
    if !parts.isEmpty, parts.conflict(with: Footprint(keyspace, writing: key)) {
      return record.hasExpired(by: GroupTime(elapsed: swept, wall: 0))
    }
    guard mayHaveIntents else { return true }
    return try !PendingRecords(view, stateKey).hasIntent(keyspace, key)
  }
}

extension Record {
  /// In a history keyspace, a time to live ends only with the revision of its expiry.
  func hasExpired(by time: GroupTime) -> Bool {
    deadline != 0 && deadline.isDue(at: time) && (!hasStamp || deadline.isAbsolute)
  }
}
