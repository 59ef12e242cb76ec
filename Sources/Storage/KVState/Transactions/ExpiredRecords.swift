internal import KVBase
internal import KVCommand

/// The planted faults of `GroupProgress.expiredThrough`. Only unit tests catch them.
package enum SweepFault: String, PlantedFault {
  case lockedRecordHidden = "reads omit an overdue record that a prepared transaction has locked"
  case intentIgnored = "reads omit an overdue record that has a saga's write intent"
}

/// Recognizes the records of a keyspace that a sweep has expired but not deleted yet. Reads omit
/// them. See docs/internals/time.md.
struct ExpiredRecords: Sendable {
  private let keyspace: KeyspaceID
  private let stateKey: StateKey
  private let through: UInt64
  private let mayHaveIntents: Bool

  init(in keyspace: KeyspaceID, of stateKey: StateKey, _ state: PublishedGroup) {
    self.keyspace = keyspace
    self.stateKey = stateKey
    through = keyspace.isInternal ? 0 : state.progress.expiredThrough
    mayHaveIntents = state.mayHaveIntents
  }

  func contains(_ record: Record, at key: Bytes, in view: some StateView) throws(StorageError)
    -> Bool
  {
    guard record.isCovered(bySweepAt: through) else { return false }
    guard mayHaveIntents, !SweepFault.intentIgnored.isPlanted else { return true }
    return try !PendingRecords(view, stateKey).hasIntent(keyspace, key)
  }
}

extension Record {
  /// In a history keyspace, an expiry takes effect only with its revision.
  func isCovered(bySweepAt elapsed: UInt64) -> Bool {
    deadline != 0 && deadline.isDue(at: elapsed) && !hasStamp
  }
}
