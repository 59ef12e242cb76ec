internal import KVBase
internal import KVNodeContract

/// The limits of the cp engine.
package enum CPLimits {
  /// A voter whose state is older than this counts as lagging for the node's readiness.
  static var voterLag: TimeAmount { .seconds(5) }
  /// The time without any input but heartbeats after which a node's groups may become quiescent.
  static var quiescenceDelay: TimeAmount { .milliseconds(500) }
  /// Maximum number of keyspace deletions that a group's leader has in flight. The rest wait.
  package static var dropsInFlight: Int { 64 }
  /// Maximum number of proposals with waiting callers per group. More get RESOURCE_EXHAUSTED.
  package static var pendingProposals: Int { 65_536 }
  /// The proposals and uncommitted bytes by which lease renewals, revocations and expiry may exceed
  /// the limits of a group and of the node. Otherwise overload would end every lease.
  package static var reservedProposals: Int { 4096 }
  package static var reservedBytes: Int { 1 << 20 }
  /// The reserve at most doubles a limit, such as the small ones of a simulation.
  package static func reservedBytes(above limit: Int) -> Int { min(reservedBytes, limit) }
  /// Maximum number of messages per replica that wait for a log write. Further ones are dropped.
  package static var unsyncedMessages: Int { 16_384 }
  /// Maximum number of snapshots that a node sends concurrently. Further transfers wait.
  package static var outgoingSnapshots: Int { 4 }
  /// A further snapshot for the same node waits if their sizes would exceed this. Large snapshots
  /// then end one after the other, so each of them needs less of the log.
  static var snapshotBytesPerNode: Int { 1 << 30 }
  /// Maximum number of chunks that a transfer sends ahead of the follower's requests.
  static var snapshotChunksAhead: Int { 16 }
  /// A catch-up after a snapshot has stalled after this time without progress. A transfer gets
  /// longer, because its receiver may be waiting for a compaction.
  static var catchUpStall: TimeAmount { .seconds(10) }
  static var transferStall: TimeAmount { .seconds(120) }
  /// Maximum number of paused snapshots that a node keeps open so that their transfers can resume
  /// in a later term. Any further snapshot is released, and its transfer restarts.
  package static var pausedSnapshots: Int { 4 }
  /// The number and size of a group's writes that wait for a backup, and of those that wait for a
  /// job. Further writes get RESOURCE_EXHAUSTED.
  package static var waitingWrites: Int { 4096 }
  static var waitingBytes: Int { 32 << 20 }
  /// The number and size of a group's saga entries that wait for room in the log. Further entries
  /// are dropped, and their coordinators resend them.
  static var waitingSagaEntries: Int { 256 }
  static var waitingSagaBytes: Int { 1 << 20 }
  /// The number and size of a group's waiting calls, and of its waiting `ScanningWrites`. Further
  /// ones get RESOURCE_EXHAUSTED. No job starts while this size of replies waits either.
  package static var jobCalls: Int { 8192 }
  package static var jobBytes: Int { 32 << 20 }
  /// The number and size of requests that each user may have in a full queue, until it has doubled.
  package static var reservedPlaces: Int { 256 }
  package static var reservedPlaceBytes: Int { 2 << 20 }
  /// Maximum number of a group's jobs whose replies wait, and of those with an entry. The
  /// next job waits.
  package static var jobBatches: Int { 64 }
  package static var jobEntries: Int { 4 }
  /// The size of the writes that a worker is staging, from which another gets RESOURCE_EXHAUSTED.
  static var stagingBytes: Int { 256 << 20 }
  /// A large write fails once its next entry has been refused for this long.
  static var stagingStall: TimeAmount { .seconds(5) }
  /// Maximum number of a user's unapplied `ScanningWrites` per group. Further ones wait. Slower
  /// commits need more of them for the same throughput.
  static func scanningWrites(commitTime: TimeAmount) -> Int {
    8 * Int(min(1 + commitTime.milliseconds / 50, 8))
  }
  /// The time in which those writes should be applied, judging by the user's last ones.
  static var scanningWindowTime: TimeAmount { .milliseconds(100) }
  /// The pause after a longer write that has delayed another user. It leaves the others three
  /// quarters of the group's time.
  static func scanningPause(after cost: TimeAmount) -> TimeAmount { min(cost * 3, .seconds(30)) }
  /// Maximum number and size of a group's requests that wait for the locks of transactions. Further
  /// ones get RESOURCE_EXHAUSTED.
  static var lockWaiters: Int { 1024 }
  static var lockWaiterBytes: Int { 8 << 20 }
  /// The size of a coordinator's requests and results at which it aborts undecided ones.
  static var runBytes: Int { 16 << 20 }
  /// Maximum number of atomic reads that a group coordinates, and of those of one authenticated
  /// user. Further ones get RESOURCE_EXHAUSTED.
  static var atomicReads: Int { 512 }
  static var atomicReadsPerUser: Int { 256 }
  /// The number and size of the footprints that a group tracks, from which it refuses a further
  /// part of an atomic read.
  static var trackedReads: Int { 2048 }
  static var trackedBytes: Int { 8 << 20 }
  /// The size of the expiring keys that a part of an atomic read lists, and the number of checks in
  /// one attempt. The expiry of a further key, or the need for a further check, is a conflict.
  static var expiringKeyBytes: Int { 256 << 10 }
  static var readChecks: UInt8 { 8 }
  /// The number of an attempt's checks that ask about all expiring keys.
  package static var completeReadChecks: UInt8 { 3 }
  /// The number and size of each kind of a group's `KeyHolds`, from which it ignores further ones.
  static var holds: Int { 256 }
  static var holdBytes: Int { 2 << 20 }
  /// The time for which a backup without a release delays the commits of transactions across
  /// partitions, and the number of its steps that may wait for earlier ones. Further steps get
  /// RESOURCE_EXHAUSTED.
  static var commitPause: TimeAmount { .seconds(3) }
  static var waitingBackupSteps: Int { 16 }
  /// The timeout of a backup's step lengthens its pause of commits or writes up to this time.
  static var longestBackupPause: TimeAmount { .seconds(30) }
  /// Maximum number of waiting reads per group. Further reads get RESOURCE_EXHAUSTED. With a lower
  /// limit, the shares of users in the `ReadBudget` would leave no room for another user.
  package static var waitingReads: Int { NodeLimits.openReads }
}
