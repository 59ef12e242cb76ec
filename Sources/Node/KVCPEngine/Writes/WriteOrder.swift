internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Decides when a group's leader may propose a write or start a job, and keeps the writes that must
/// wait. Only the leader appends in its term, so none of this state is replicated.
///
/// A write is normally proposed as it arrives. Three rules change that:
///
/// - **Hold.** Between a backup's hold entry and its release, clients' commands wait and internal
///   ones are refused. The backup checks its cut itself, so a hold may end at any time.
/// - **Deferral.** A job reads the state first and proposes its effects later. Suppose that it
///   reads n = 5 to increment it, and a put of n = 100 is proposed meanwhile. The job's entry would
///   overwrite 100 with 6. A call therefore *claims* its keyspace for the rest of the term, and
///   while any call waits or runs, a write in a claimed keyspace waits until a job has ended.
/// - **Barrier.** A job sees only the applied state and the effects of earlier jobs. The next job
///   therefore waits until that put is applied. After a new claim, it waits for the whole log.
///
/// Jobs and other writes thus take turns, and neither can starve the other. This type proposes
/// nothing. `GroupWrites` asks `mustWait` about a write, and then either has it kept or proposes it
/// and reports its index.
struct WriteOrder: Sendable {
  private enum Conflict: Equatable { case none, expiry, write, drop(KeyspaceID) }

  /// The time after which a hold ends without its release, for example because the client died.
  private static let pauseTimeout = TimeAmount.seconds(1)

  private(set) var pausingAttempt: UInt64?
  private(set) var pauseDeadline = Instant.distantFuture
  private var held = WaitingWrites()
  private var deferred = WaitingWrites()
  private var claimed: [KeyspaceID] = []
  private var barrier = LogIndex.zero

  var isPaused: Bool { pausingAttempt != nil }
  var hasClaims: Bool { !claimed.isEmpty }
  /// Whether a write can be proposed without asking or reporting.
  var isUnrestricted: Bool { !isPaused && !hasClaims }
  var isEmpty: Bool { !isPaused && deferred.writes.isEmpty }
  /// The size of the clients' commands that wait.
  var bytes: Int { held.bytes + deferred.bytes }

  // MARK: Before a proposal

  /// A client's command does not overtake the deferred ones.
  func mustWait(_ write: PendingWrite, for jobs: LeaderJobs.Activity) -> Bool {
    guard !isPaused else { return true }
    return (jobs != .idle || !deferred.writes.isEmpty)
      && conflict(with: write.kind, in: write.keyspace) == .write
      && !CPEngineFault.writeOvertakesRedisJob.isPlanted
  }

  func mustWait(_ kind: PendingWrite.Kind, in keyspace: KeyspaceID?, for jobs: LeaderJobs.Activity)
    -> Bool
  {
    guard jobs != .idle else { return false }
    switch conflict(with: kind, in: keyspace) {
    case .none: return false
    case .write: return true
    // A later job has a later time, so it treats everything that the expiry deletes as absent.
    case .expiry: return jobs.isRunning
    case .drop(let keyspace): return jobs == .running(keyspace)
    }
  }

  /// Keeps a client's command that must wait. Returns a failure if there is no room.
  mutating func keep(_ write: PendingWrite, in turn: inout CPTurn) -> Failure? {
    let limits = turn.shared.uncommitted
    if isPaused {
      guard held.hasRoom, !limits.isFull else {
        return turn.status.overloaded("writes that wait for a backup")
      }
      held.append(write)
    } else {
      guard
        deferred.hasRoom && !limits.isFull
          || deferred.hasRoomInReserve && !limits.isReserveFull && write.usesReserve
      else { return turn.status.overloaded("writes that wait for Redis commands") }
      deferred.append(write)
    }
    return nil
  }

  /// Keeps an internal command until a job has ended. Returns false if there is no room.
  mutating func keep(_ write: PendingWrite) -> Bool {
    guard deferred.hasRoom else { return false }
    deferred.append(write)
    return true
  }

  /// Returns the deferred writes if they may be proposed now. They must not be deferred again.
  mutating func takeDeferred(beside jobs: LeaderJobs.Activity) -> [PendingWrite] {
    isPaused || jobs.isRunning ? [] : deferred.removeAll()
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
    case .none, .expiry: break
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

  // MARK: Holds

  /// A hold that replaces another keeps its deadline, so that no write waits beyond the timeout.
  mutating func beginPause(_ attempt: UInt64, now: Instant) {
    pausingAttempt = attempt
    pauseDeadline = min(pauseDeadline, now + Self.pauseTimeout)
  }

  /// Returns the commands that have waited for the hold. They may still have to wait for a job.
  mutating func endPause() -> [PendingWrite] {
    pausingAttempt = nil
    pauseDeadline = .distantFuture
    return held.removeAll()
  }

  /// Forgets everything, and returns the writes that were waiting.
  mutating func endTerm() -> [PendingWrite] {
    defer { self = WriteOrder() }
    return held.writes + deferred.writes
  }
}

/// Writes in the order of their arrival.
private struct WaitingWrites: Sendable {
  private(set) var writes: [PendingWrite] = []
  private(set) var bytes = 0

  var hasRoom: Bool { writes.count < CPLimits.waitingWrites }
  var hasRoomInReserve: Bool { writes.count < CPLimits.waitingWrites + CPLimits.reservedProposals }

  mutating func append(_ write: PendingWrite) {
    writes.append(write)
    if write.caller != nil { bytes += write.command.count }
  }

  mutating func removeAll() -> [PendingWrite] {
    defer { self = WaitingWrites() }
    return writes
  }
}
