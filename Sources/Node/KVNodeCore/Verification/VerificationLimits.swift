internal import KVBase

/// The limits of state comparisons.
enum VerificationLimits {
  /// Maximum bytes of state that a node reads per second for background comparisons, and while an
  /// operator or a replica move waits for a comparison. Further reads wait. The second rate rises
  /// to the transfer rate if that is higher.
  static let backgroundBytesPerSecond = 8 << 20
  static let urgentBytesPerSecond = 128 << 20
  /// While replicas move, a node reads at most this multiple of its transfer rate. Comparisons then
  /// keep up with the transfers, and slow down with them under load.
  static let moveSpeedup = 2
  /// Maximum bytes of one read. Snapshots use the same thread and wait for it.
  static let stepBytes = 1 << 20
  /// One read takes the budget of this many ticks. Each read opens new iterators, which would cost
  /// more than the records of one tick at a low rate.
  static let ticksPerStep = 10
  /// A replica releases its view of the state if no leader has asked for the digest for this long.
  static let viewLifetime = TimeAmount.seconds(5)
  /// A leader concludes without a replica that has made no progress for this long.
  static let stallTimeout = TimeAmount.seconds(10)
  /// The longest interval between two queries to a replica.
  static let longestPollInterval = TimeAmount.milliseconds(500)
  /// A move relies on a comparison for this long.
  static let resultLifetime = TimeAmount.seconds(30)
  /// The delay before a move repeats a comparison in which its learner differed. It doubles each
  /// time that the same replicas differ again.
  static let shortestRetryDelay = TimeAmount.seconds(30)
  static let longestRetryDelay = TimeAmount.seconds(1800)
  /// A leader with an open alarm compares again after this time, or after the retry delay if that
  /// is longer.
  static let alarmRecheckDelay = TimeAmount.seconds(120)
  /// A leader compares again this long after it last had a quarantined follower.
  static let rebuildRecheckDelay = TimeAmount.milliseconds(500)
  /// The interval at which results are resent, for replicas that were disconnected or restarted.
  static let resendInterval = TimeAmount.seconds(30)
  /// Views that exist within this time after a keyspace is dropped are read at the urgent rate. The
  /// groups delete the keyspace's records in this time, and an older view keeps them on disk.
  static let urgencyAfterDrop = TimeAmount.seconds(60)
  /// Maximum number of groups that the alarm describes. It only counts the others.
  static let groupsInAlarm = 3
}
