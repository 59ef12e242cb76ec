internal import KVBase

/// The limits of state comparisons.
enum VerificationLimits {
  /// Maximum bytes of state that a node reads per second for background comparisons, and while an
  /// operator or a replica move waits for a comparison. Further reads wait.
  static let backgroundBytesPerSecond = 8 << 20
  static let urgentBytesPerSecond = 128 << 20
  /// Maximum bytes of one read. Snapshots use the same thread and wait for it.
  static let stepBytes = 256 << 10
  /// A replica releases its view of the state if no leader has asked for the digest for this long.
  static let viewLifetime = TimeAmount.seconds(5)
  /// A leader concludes without a replica that has made no progress for this long.
  static let stallTimeout = TimeAmount.seconds(10)
  /// The longest interval between two queries to a replica.
  static let longestPollInterval = TimeAmount.milliseconds(500)
  /// A move relies on a comparison for this long. If the learner differed, the move then requests
  /// another comparison.
  static let resultLifetime = TimeAmount.seconds(30)
  /// Maximum number of groups that the alarm describes. It only counts the others.
  static let groupsInAlarm = 3
}
