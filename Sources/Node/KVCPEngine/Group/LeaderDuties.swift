internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVState

/// The tasks of a group's leader other than replication: leadership transfers, progress monitoring,
/// cleanup of dropped keyspaces, sagas, expiry and replica moves.
struct LeaderDuties: Sendable {
  /// Interval between leadership transfer attempts by a leader whose state store cannot keep up.
  private static let transferRetryInterval = TimeAmount.seconds(1)

  /// The node that should lead the group according to the cluster map, which may be this node;
  /// `nil` if there is no preference or no eligible node. See `ClusterMap.nextLeader`.
  private var preferredLeader: NodeID?
  private var balance = LeaderBalance()
  private var progress = ProgressMonitor()
  private var nextTransferAttempt = Instant.zero
  private var drops: DropProposals
  /// The version of the last version entry that this replica proposed in its current leadership.
  private var proposedVersion = ClusterVersion.first
  var stepDowns = StepDownLog()
  var sagas: SagaDriver
  var moves = MoveDriver()
  var expiry = ExpiryDriver()
  private let layout: PassedByAddress = nil

  init(of group: GroupID, dropped: KeyspaceIDSet) {
    drops = DropProposals(dropped: dropped)
    sagas = SagaDriver(of: group)
  }

  /// The number of keyspaces that the replica's state has dropped.
  var dropped: Int { drops.dropped.count }

  var nextDeadline: Instant { min(sagas.nextDeadline, expiry.nextDeadline) }

  func hasDropped(_ keyspace: KeyspaceID) -> Bool { drops.dropped.contains(keyspace) }

  func prefers(leaderOtherThan node: NodeID) -> Bool {
    preferredLeader != nil && preferredLeader != node
  }

  /// The time in which progress was not monitored does not count as a stall.
  mutating func resumeMonitoring(now: Instant) { progress.restart(now: now) }

  mutating func exclude(_ pause: LocalPause) { progress.exclude(pause) }

  /// Reports a step of a large write, which does not advance the applied index.
  mutating func stepApplied(now: Instant) { progress.stepApplied(now: now) }

  mutating func setPreferredLeader(_ node: NodeID?) {
    if node != preferredLeader { balance.preferenceChanged() }
    preferredLeader = node
  }

  mutating func roleChanged(isLeader: Bool, leader: NodeID?, now: Instant) {
    expiry = ExpiryDriver()
    if isLeader {
      progress.restart(now: now)
    } else {
      proposedVersion = .first
      drops.leadershipEnded()
      sagas.leadershipEnded()
    }
    balance.roleChanged(
      isLeader: isLeader, preferredLeads: leader != nil && leader == preferredLeader, now: now)
  }

  /// Performs a maintenance task. Returns false if the task gave no input to the Raft core.
  mutating func perform(
    _ duty: ReplicaDuty, on replica: inout RaftReplica, hasScanningWrites: Bool,
    in turn: inout CPTurn
  ) -> Bool {
    let now = turn.now.instant
    switch duty {
    case .nodeUnreachable(let node):
      guard !replica.isLeader else { return false }
      replica.raft.nodeUnreachable(node, now: now)
    case .stepDown: stepDowns.stepDown(.diskStalled, &replica, now: now)
    case .checkProgress where replica.raft.isQuarantined:
      // Such a replica leads only until another voter has its entries.
      let last = replica.raft.lastIndex
      guard
        replica.raft.progress.contains(where: {
          !$0.isLearner && !$0.isQuarantined && $0.match == last
        })
      else { return false }
      stepDowns.stepDown(.quarantined, &replica, now: now)
    case .checkProgress(let grace):
      progress.grace = grace
      progress.networkDelay = turn.status.peers.network.delay
      // The monitor must be consulted in every role.
      let isReady = replica.raft.steadySuccessor(.immediate, now: now) != nil
      let cause = progress.causeToStepDown(
        replica.raft, applied: replica.appliedIndex, hasScanningWrites: hasScanningWrites,
        hasHealthySuccessor: isReady, now: now)
      guard let cause else { return false }
      stepDowns.stepDown(cause, &replica, now: now)
    case .transferLeadership:
      guard let best = successor(in: replica.raft, turn.status, now: now) else { return false }
      stepDowns.transfer(to: best.replica, .stopping, &replica, now: now)
    case .shedLeadership:
      // Only a healthy, nearly caught-up follower would do better than this node.
      guard now >= nextTransferAttempt,
        var best = successor(in: replica.raft, turn.status, now: now), best.isReady
      else { return false }
      if !turn.status.disk.isFull {
        let steady: Successor? = replica.raft.steadySuccessor(.afterCatchUp, now: now) {
          turn.status.peers.connection(to: $0) != nil && !turn.status.peers.sick.contains($0)
        }
        guard let steady else { return false }
        best = steady
      }
      nextTransferAttempt = now + Self.transferRetryInterval
      let cause: StepDownCause = turn.status.disk.isFull ? .diskFull : .overloaded
      stepDowns.transfer(to: best.replica, cause, &replica, now: now)
    }
    return true
  }

  /// Returns the best successor among the connected peers, assuming that it may catch up first.
  /// A sick peer is chosen only if no other is ready. Returns `nil` unless this replica leads and
  /// no transfer is in progress.
  private func successor(
    in raft: borrowing RaftCore, _ status: NodeStatus, now: Instant
  ) -> Successor? {
    guard raft.role == .leader, !raft.isTransferring else { return nil }
    let healthy: Successor? = raft.bestSuccessor(.afterCatchUp, now: now) {
      status.peers.connection(to: $0) != nil && !status.peers.sick.contains($0)
    }
    if let healthy, healthy.isReady { return healthy }
    return raft.bestSuccessor(.afterCatchUp, now: now) { status.peers.connection(to: $0) != nil }
  }

  /// Returns the replica on the preferred node, if it should take over leadership now. A sick
  /// leader chooses any healthy voter if that replica is not ready.
  mutating func preferredSuccessor(
    in raft: borrowing RaftCore, _ status: NodeStatus, now: Instant
  ) -> ReplicaID? {
    guard raft.role == .leader, !raft.isTransferring,
      let preferredLeader, preferredLeader != status.node
    else { return nil }
    let isSick: Bool = status.peers.sick.contains(status.node)
    // The followers of a leader with a slow network always lack its latest entries.
    let end: LogIndex = isSick ? raft.commitIndex : raft.lastIndex
    func isReady(_ peer: RaftCore.PeerProgress) -> Bool {
      !status.peers.suspected.contains(peer.replica.node)
        && status.peers.isUp(peer.replica.node, for: LeaderBalance.minimumUptime, now: now)
        && peer.isReadyToLead && end - peer.match <= LeaderBalance.transferLag
    }
    var target = raft.progress.first { $0.replica.node == preferredLeader && isReady($0) }
    if target == nil, isSick {
      target = raft.progress.first { !status.peers.sick.contains($0.replica.node) && isReady($0) }
    }
    guard let target, balance.beginAttempt(now: now) else { return nil }
    return target.replica
  }

  mutating func applied(through index: LogIndex, dropped: KeyspaceIDSet?) {
    drops.applied(through: index, dropped: dropped)
  }

  mutating func applied(
    _ result: ApplyResult, on replica: borrowing RaftReplica, in turn: inout CPTurn,
    _ outbox: inout [SagaOutboxEntry]
  ) {
    applied(through: result.index, dropped: result.droppedKeyspaces)
    guard replica.isLeader else { return }
    if let updates = result.sagas {
      let delay: TimeAmount = turn.status.peers.network.delay
      sagas.applied(updates, through: result.index, delay: delay, now: turn.now.instant, &outbox)
    }
    if result.term == replica.raft.term { expiry.applied(result, by: replica.raft, in: &turn) }
  }

  /// Proposes a version entry, once in each leadership. Call it while the group's applied version
  /// is below the cluster's.
  mutating func raiseVersion(
    to version: ClusterVersion, through writes: inout GroupWrites, on replica: inout RaftReplica,
    now: Now
  ) {
    guard version > proposedVersion, replica.isLeader,
      !writes.proposeUpkeep(PendingWrite(.version(version), now: now), to: &replica, now: now)
        .isRefused
    else { return }
    proposedVersion = version
  }

  /// Proposes to delete the records of dropped keyspaces. Returns true if it proposed anything.
  mutating func dropRecords(
    of dropped: KeyspaceIDSet, through writes: inout GroupWrites, on replica: inout RaftReplica,
    now: Now
  ) -> Bool {
    var hasProposed = false
    // A deferred proposal could be dropped, and would still count as in flight.
    for keyspace in drops.due(dropped) where !writes.mustWait(.drop, in: keyspace) {
      let write: PendingWrite = PendingWrite(.dropKeyspaceRecords(keyspace), now: now)
      guard let index = writes.proposeUpkeep(write, to: &replica, now: now).index else { break }
      drops.noteProposed(keyspace, at: index)
      hasProposed = true
    }
    return hasProposed
  }
}
