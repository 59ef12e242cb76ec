internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVSaga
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
  enum Write: Sendable {
    case command(Bytes, Caller)
    case `internal`(CommandBody)
  }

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
  func mustWait(_ command: Bytes, for jobs: LeaderJobs.Activity) -> Bool {
    guard !isPaused else { return true }
    return (jobs != .idle || !deferred.writes.isEmpty) && conflict(with: command) == .write
      && !CPEngineFault.writeOvertakesRedisJob.isPlanted
  }

  func mustWait(_ body: CommandBody, for jobs: LeaderJobs.Activity) -> Bool {
    guard jobs != .idle else { return false }
    switch conflict(with: body) {
    case .none: return false
    case .write: return true
    // A later job has a later time, so it treats everything that the expiry deletes as absent.
    case .expiry: return jobs.isRunning
    case .drop(let keyspace): return jobs == .running(keyspace)
    }
  }

  /// Keeps a client's command that must wait. Returns a failure if there is no room.
  mutating func keep(_ command: Bytes, of caller: Caller, in turn: inout CPTurn) -> Failure? {
    let limits = turn.shared.uncommitted
    if isPaused {
      guard held.hasRoom, !limits.isFull else {
        return turn.status.overloaded("writes that wait for a backup")
      }
      held.append(.command(command, caller))
    } else {
      guard
        deferred.hasRoom && !limits.isFull
          || deferred.hasRoomInReserve && !limits.isReserveFull && LeaseReserve.admits(command)
      else { return turn.status.overloaded("writes that wait for Redis commands") }
      deferred.append(.command(command, caller))
    }
    return nil
  }

  /// Keeps an internal command until a job has ended. Returns false if there is no room.
  mutating func keep(_ body: CommandBody) -> Bool {
    guard deferred.hasRoom else { return false }
    deferred.append(.internal(body))
    return true
  }

  /// Returns the deferred writes if they may be proposed now. They must not be deferred again.
  mutating func takeDeferred(beside jobs: LeaderJobs.Activity) -> [Write] {
    isPaused || jobs.isRunning ? [] : deferred.removeAll()
  }

  private func conflict(with command: Bytes) -> Conflict {
    (try? Command(decoding: command)).map { conflict(with: $0.body) } ?? .none
  }

  private func conflict(with body: CommandBody) -> Conflict {
    var keyspace: KeyspaceID?
    switch body {
    case .expireDue, .expireDueWithHistory, .sweep, .expire:
      return CPEngineFault.expiryOvertakesRedisJob.isPlanted ? .none : .expiry
    case .restore: return .write
    case .mutate(let id, _, _): keyspace = id
    case .dropKeyspaceRecords(let id): return claimed.contains(id) ? .drop(id) : .none
    case .transaction(let transaction): keyspace = transaction.keyspace
    case .begin(let plan): keyspace = plan.transaction.keyspace
    case .twoPhase(let message): keyspace = message.keyspace
    case .saga(let entry):
      if case .message(let message, _)? = try? SagaEntry(decoding: entry) {
        keyspace = message.operation.keyspace
      }
    case .expireSessions, .endSession, .version, .digestState, .backupHold, .backupRelease,
      .raiseVersions, .history, .openHistory, .raiseRevisions, .meta, .redis, .stage:
      break
    }
    return keyspace.map(claimed.contains) == true ? .write : .none
  }

  // MARK: Barriers

  mutating func proposed(_ command: Bytes, at index: LogIndex) {
    if conflict(with: command) == .write { setBarrier(at: index) }
  }

  mutating func proposed(_ body: CommandBody, at index: LogIndex) {
    switch hasClaims ? conflict(with: body) : .none {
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
  mutating func endPause() -> [Write] {
    pausingAttempt = nil
    pauseDeadline = .distantFuture
    return held.removeAll()
  }

  /// Forgets everything, and returns the writes that were waiting.
  mutating func endTerm() -> [Write] {
    defer { self = WriteOrder() }
    return held.writes + deferred.writes
  }
}

/// Writes in the order of their arrival.
private struct WaitingWrites: Sendable {
  private(set) var writes: [WriteOrder.Write] = []
  private(set) var bytes = 0

  var hasRoom: Bool { writes.count < CPLimits.waitingWrites }
  var hasRoomInReserve: Bool { writes.count < CPLimits.waitingWrites + CPLimits.reservedProposals }

  mutating func append(_ write: WriteOrder.Write) {
    writes.append(write)
    if case .command(let command, _) = write { bytes += command.count }
  }

  mutating func removeAll() -> [WriteOrder.Write] {
    defer { self = WaitingWrites() }
    return writes
  }
}
