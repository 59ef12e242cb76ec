internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// Decides when a group's leader may propose a write or start a job. Only the leader appends in its
/// term, so none of this state is replicated.
///
/// A write is normally proposed as it arrives. Three rules change that:
///
/// - **Pause.** Between a backup's hold entry and its release, clients' commands wait and internal
///   ones are refused. The backup checks its cut itself, so a pause may end at any time.
/// - **Deferral.** A job reads the state first and proposes its effects later. Suppose that it
///   reads n = 5 to increment it, and a put of n = 100 is proposed meanwhile. The job's entry would
///   overwrite 100 with 6. A call therefore *claims* its keyspace for the rest of the term, and
///   while any call waits or runs, a write in a claimed keyspace waits until a job has ended.
/// - **Barrier.** A job sees only the applied state and the effects of earlier jobs. The next job
///   therefore waits until that put is applied. After a new claim, it waits for the whole log.
///
/// Jobs and other writes thus take turns, and neither can starve the other. This type proposes
/// nothing. `GroupWrites` asks `mustWait` about a write, and then either keeps it or proposes it
/// and reports its index.
struct WriteOrder: Sendable {
  private enum Conflict: Equatable { case none, expiry, write, drop(KeyspaceID) }

  /// The time after which a pause ends without its release, unless the hold requests more.
  private static let pauseTimeout = TimeAmount.seconds(1)

  private(set) var pausingAttempt: UInt64?
  private(set) var pauseDeadline = Instant.distantFuture
  private var claimed: [KeyspaceID] = []
  private var barrier = LogIndex.zero
  private var lastExpiry: LogIndex = .zero

  var isPaused: Bool { pausingAttempt != nil }
  var hasClaims: Bool { !claimed.isEmpty }
  /// Whether a write can be proposed without asking or reporting.
  var isUnrestricted: Bool { !isPaused && !hasClaims }

  // MARK: Before a proposal

  func mustWait(_ kind: PendingWrite.Kind, in keyspace: KeyspaceID?, for jobs: LeaderJobs.Activity)
    -> Bool
  {
    guard jobs != .idle else { return false }
    switch conflict(with: kind, in: keyspace) {
    case .none: return false
    case .write: return !CPEngineFault.writeOvertakesRedisJob.isPlanted
    // A later job has a later time, so it treats everything that the expiry deletes as absent.
    case .expiry: return jobs.isRunning
    case .drop(let keyspace): return jobs == .running(keyspace)
    }
  }

  private func conflict(with kind: PendingWrite.Kind, in keyspace: KeyspaceID?) -> Conflict {
    if kind == .expiry { return CPEngineFault.expiryOvertakesRedisJob.isPlanted ? .none : .expiry }
    if kind == .restore { return .write }
    guard let keyspace, claimed.contains(keyspace) else { return .none }
    return kind == .drop ? .drop(keyspace) : .write
  }

  // MARK: Barriers

  mutating func proposed(_ write: PendingWrite, at index: LogIndex) {
    switch hasClaims ? conflict(with: write.kind, in: write.keyspace) : .none {
    case .write, .drop: setBarrier(at: index)
    case .expiry: lastExpiry = index
    case .none: break
    }
  }

  mutating func claim(_ keyspace: KeyspaceID, lastIndex: LogIndex) {
    guard !claimed.contains(keyspace) else { return }
    claimed.append(keyspace)
    setBarrier(at: lastIndex)
  }

  mutating func setBarrier(at index: LogIndex) {
    if !CPEngineFault.redisJobSkipsBarrier.isPlanted { barrier = index }
  }

  func mayStartJob(applied: LogIndex) -> Bool { !isPaused && applied >= barrier }

  /// Whether an expiry that is not applied yet may have a later wall time than a job that starts
  /// now. It could then delete a collection that the job still finds alive.
  func hasLaterExpiry(on replica: borrowing RaftReplica, now: Now) -> Bool {
    guard replica.appliedIndex < lastExpiry else { return false }
    return replica.raft.logTimeMilliseconds > now.wallMilliseconds
  }

  // MARK: Pauses

  /// A pause that replaces another keeps its deadline, so that no write waits beyond the timeout.
  /// The release arrives about three round trips after the hold.
  mutating func beginPause(
    _ attempt: UInt64, requested: TimeAmount, _ network: NetworkTimes, now: Instant
  ) {
    let length: TimeAmount = max(requested, Self.pauseTimeout + network.roundTrip * 4)
    pausingAttempt = attempt
    pauseDeadline = min(pauseDeadline, now + length)
  }

  mutating func expirePause() {
    if isPaused { pauseDeadline = .zero }
  }

  mutating func endPause() {
    pausingAttempt = nil
    pauseDeadline = .distantFuture
  }
}
