internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVSaga
internal import KVState
internal import KVWire

/// Decides which entries and snapshots a replica stores while its node's disk is full.
///
/// Entries that add no data are always stored, so a replica that is up to date keeps following
/// deletes, drops and configuration changes. The meta group is small and exempt, so the node learns
/// of every drop. For other entries and for snapshots, a voter uses the reserve in two cases:
///
/// - The group needs it. Either no majority has space, or an entry that the replica declined is
///   still uncommitted when the leader sends it again. Only the latter applies at
///   `DiskLevel.critical`. A replica that is far behind also needs `CatchUpRoom.anyPurpose`.
/// - A keyspace was dropped, and the replica must catch up to reach the entry that deletes its
///   records. Deleting them earlier would change the results of the entries in between. At
///   `DiskLevel.critical`, only a snapshot is admitted, until the room is exhausted.
///
/// Otherwise the replica pauses: it reports `FollowerCondition.refusesEntries` for a time that
/// doubles, and then lets the leader try again.
struct FollowerSpace: Sendable {
  private static let shortestPause = TimeAmount.milliseconds(250)
  private static let longestPause = TimeAmount.seconds(2)
  /// After a large drop, the leader trims its log and offers a snapshot without the keyspace. The
  /// replica waits this long for it, because the log would first bring more of the dropped data.
  private static let snapshotWait = TimeAmount.seconds(15)
  /// A replica that lacks more committed entries than this is far behind.
  private static let shortLag = 64

  private var pausedUntil: Instant?
  private var nextPause = FollowerSpace.shortestPause
  /// The entry that caused the last pause.
  private var declined = LogIndex.zero
  /// When the replica learned of a drop that it has not applied yet.
  private var dropSeenAt: Instant?
  /// Whether any other property may differ from its initial value.
  private(set) var needsReset = false

  var isPaused: Bool { pausedUntil != nil }

  /// Updates `isPaused` before a message is handled. Returns false for a part of a snapshot that is
  /// declined.
  mutating func admits(
    _ message: PeerMessage, on replica: borrowing RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    guard turn.status.disk.isFull, message.group != .meta else { return reset() }
    let now = turn.now.instant
    let voters = replica.raft.configuration.voters
    let isVoter = replica.raft.configuration.isVoter(replica.raft.id)
    let mayUseReserve = isVoter && turn.status.disk.level < .critical
    let isNeeded = mayUseReserve && !turn.status.hasMajorityWithSpace(voters)
    if isNeeded, turn.status.disk.catchUpRoom == .anyPurpose { return reset() }
    needsReset = true
    let awaitsDrop = turn.status.disk.droppedKeyspaces > replica.applying.dropped.count
    let hasRoom = turn.status.disk.catchUpRoom != .exhausted
    dropSeenAt = isVoter && hasRoom && awaitsDrop ? dropSeenAt ?? now : nil
    if let dropSeenAt {
      let isSnapshot = if case .snapshot = message.body { true } else { false }
      if isSnapshot || mayUseReserve && now - dropSeenAt >= Self.snapshotWait {
        pausedUntil = nil
        return true
      }
    }
    if let pausedUntil, now >= pausedUntil { self.pausedUntil = nil }
    switch message.body {
    case .raft(.append(let append)) where !isPaused:
      let last = replica.raft.lastIndex
      let first = append.entries.first { $0.index > last && Self.addsData($0, turn.status) }
      guard let entry = first else { return true }
      let isFarBehind = append.commit > last && append.commit - last > Self.shortLag
      // Deletes and drops cannot commit before an earlier entry does. The leader limits the size
      // of its uncommitted entries.
      let blocksLog = isVoter && append.commit < min(declined, entry.index)
      if blocksLog || isNeeded && !isFarBehind {
        nextPause = Self.shortestPause
      } else {
        declined = entry.index
        pause(now: now)
      }
      return true
    case .snapshot(.offer(let transfer, _, _)), .snapshot(.chunk(let transfer, _, _, _)):
      if !isPaused { pause(now: now) }
      replica.send(
        .done(transfer: transfer, succeeded: false), to: message.from, in: &turn, &outputs)
      return false
    case .raft, .snapshot, .retain: return true
    }
  }

  private mutating func reset() -> Bool {
    if needsReset, !CPEngineFault.fullDiskPausesForever.isPlanted { self = FollowerSpace() }
    return true
  }

  private mutating func pause(now: Instant) {
    pausedUntil = now + nextPause
    nextPause = min(nextPause * 2, Self.longestPause)
  }

  /// A saga's entries count, because the other replicas may keep starting sagas.
  private static func addsData(_ entry: LogEntry, _ status: NodeStatus) -> Bool {
    guard entry.kind == .command, let command = try? Command(decoding: entry.payload) else {
      return false
    }
    if case .saga = command.body { return true }
    // The leader admits the parts of a deletion by its own free space, which may be larger.
    if case .stage(let part) = command.body, status.disk.catchUpRoom == .exhausted {
      return part != .abort
    }
    return command.addsData || command.copiesValues(in: status.historyKeyspaces)
  }
}

/// Decides whether a leader refuses a command for lack of disk space.
enum LeaderSpace {
  static func refusal(
    of encoded: Bytes, by raft: RaftCore, now: Instant, _ status: NodeStatus
  ) -> Failure? {
    guard let command = try? Command(decoding: encoded),
      command.addsData || command.copiesValues(in: status.historyKeyspaces)
    else { return nil }
    return refusalOfData(by: raft, now: now, status)
  }

  static func refusal(of message: TwoPhaseMessage, by raft: RaftCore, in turn: inout CPTurn)
    -> Failure?
  {
    guard let failure = refusalOfAnyData(by: raft, in: &turn) else { return nil }
    return Command(session: .none, body: .twoPhase(message)).addsData ? failure : nil
  }

  /// Returns the reason why nothing can expire in a history keyspace now, if there is one.
  static func refusalOfExpiry(by raft: RaftCore, in turn: inout CPTurn) -> Failure? {
    guard turn.status.disk.isAnyFull, !CPEngineFault.historyExpiresOnFullDisk.isPlanted else {
      return nil
    }
    return refusalOfData(by: raft, now: turn.now.instant, turn.status)
  }

  /// Returns the reason why a command that adds data would be refused now, if there is one.
  static func refusalOfAnyData(by raft: RaftCore, in turn: inout CPTurn) -> Failure? {
    guard turn.status.disk.isAnyFull else { return nil }
    return refusalOfData(by: raft, now: turn.now.instant, turn.status)
  }

  private static func refusalOfData(
    by raft: RaftCore, now: Instant, _ status: NodeStatus
  ) -> Failure? {
    let group = raft.group
    let voters = raft.configuration.voters
    if let failure = status.lackOfSpace(in: group, voters, needed: voters.count / 2 + 1) {
      return failure
    }
    guard status.disk.isFull else { return nil }
    // A new leader does not know its followers' conditions yet.
    let mayTransfer =
      !raft.hasCommittedInOwnTerm || raft.bestSuccessor(.afterCatchUp, now: now)?.isReady ?? false
    return Refusals.diskFull(on: [status.node], in: group, retry: mayTransfer ? .shortly : .never)
  }
}

extension TransactionOperation {
  /// A renewal only replaces a lease's deadline. Refusing it would take every lock from its holder.
  fileprivate var addsData: Bool {
    switch self {
    case .get, .range, .readLease, .mutate(_, .delete, _), .deleteRange, .renewLease, .revokeLease:
      false
    case .mutate, .setLifetime, .grantLease: true
    }
  }
}

extension HistoryRequest {
  /// A delete copies its records into the history, so deletes could use up the reserve.
  fileprivate var addsData: Bool {
    switch self {
    case .operation, .grant, .revoke, .beginImport, .load: true
    case .head, .size, .changes, .versions, .compact, .renew, .lease, .leases, .finishImport: false
    }
  }
}

extension CommandBody {
  /// The steps in a history keyspace always copy values.
  var addsDataInSteps: Bool { if case .redis(let commit) = self { commit.addsData } else { true } }
}

extension Command {
  /// Whether this is a native delete or an expiry in one of these history keyspaces.
  fileprivate func copiesValues(in keyspaces: [KeyspaceID]) -> Bool {
    switch body {
    case .expireDueWithHistory: !CPEngineFault.historyExpiresOnFullDisk.isPlanted
    case .mutate(let keyspace, _, .delete), .expire(let keyspace, _): keyspaces.contains(keyspace)
    case .transaction(let all): keyspaces.contains(all.keyspace) && all.changesKeys
    default: false
    }
  }

  /// Whether this is a client's write that can add data. A command, a report or a signal for a saga
  /// is sent as a put, but only helps the saga to end.
  fileprivate var addsData: Bool {
    if case .restore(let entry) = body, case .rows = entry.step { return true }
    if case .redis(let entry) = body { return entry.addsData }
    if case .stage(let part) = body {
      return (try? Command(decoding: part.payload))?.body.addsDataInSteps ?? false
    }
    if case .history(_, let request) = body { return request.addsData }
    if case .begin(let plan) = body, plan.transaction.idempotencyKey != nil { return true }
    // A finish only moves the writes that its part has stored.
    if let transaction = body.localTransaction {
      return transaction.idempotencyKey != nil
        || [transaction.then, transaction.otherwise].joined().contains(where: \.addsData)
    }
    guard case .mutate(let keyspace, _, let mutation) = body else { return false }
    switch mutation {
    case .delete: return false
    case .add, .append: return true
    case .put(let put):
      return keyspace != .sagas || SagaRequest.isStart(put.value)
    }
  }
}
