internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// The tasks of a group's leader other than replication: leadership transfers, progress monitoring,
/// cleanup of dropped keyspaces, sagas and replica moves.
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
  var sagas = SagaDriver()
  var moves = MoveDriver()

  init(dropped: KeyspaceIDSet) { drops = DropProposals(dropped: dropped) }

  mutating func setPreferredLeader(_ node: NodeID?) {
    if node != preferredLeader { balance.preferenceChanged() }
    preferredLeader = node
  }

  mutating func roleChanged(isLeader: Bool, leader: NodeID?, now: Instant) {
    if isLeader {
      progress.leadershipBegan(now: now)
    } else {
      drops.leadershipEnded()
      sagas.leadershipEnded()
    }
    balance.roleChanged(
      isLeader: isLeader, preferredLeads: leader != nil && leader == preferredLeader, now: now)
  }

  /// Returns whether the leader should step down because it has stalled (see `ProgressMonitor`).
  /// Must be called in every role.
  mutating func isStalled(
    _ raft: borrowing RaftCore, applied: LogIndex, now: Instant
  ) -> Bool {
    let successor = raft.bestSuccessor(.immediate, now: now)
    return progress.mustStepDown(
      raft, applied: applied, hasHealthySuccessor: successor?.isReady ?? false, now: now)
  }

  /// Returns a healthy, nearly caught-up successor for a leader whose state store cannot keep up.
  /// Returns `nil` if there is none or the previous attempt was too recent.
  mutating func healthySuccessor(in raft: borrowing RaftCore, _ host: NodeStatus, now: Instant)
    -> ReplicaID?
  {
    guard now >= nextTransferAttempt, let best = Self.successor(in: raft, host, now: now),
      best.isReady
    else { return nil }
    nextTransferAttempt = now + Self.transferRetryInterval
    return best.replica
  }

  /// Returns the best successor among the connected peers, assuming that it may catch up first.
  static func successor(in raft: borrowing RaftCore, _ host: NodeStatus, now: Instant) -> Successor?
  {
    raft.bestSuccessor(.afterCatchUp, now: now) { host.peers.connection(to: $0) != nil }
  }

  /// Returns the replica on the preferred node, if it should take over leadership now.
  mutating func preferredSuccessor(in raft: borrowing RaftCore, _ host: NodeStatus, now: Instant)
    -> ReplicaID?
  {
    guard let preferredLeader, preferredLeader != host.node,
      !host.peers.suspected.contains(preferredLeader),
      host.peers.isUp(preferredLeader, for: LeaderBalance.minimumUptime, now: now),
      let target = raft.progress.first(where: { $0.replica.node == preferredLeader }),
      balance.beginAttempt(target, lastIndex: raft.lastIndex, now: now)
    else { return nil }
    return target.replica
  }

  mutating func applied(through index: LogIndex, dropped: KeyspaceIDSet?) {
    drops.applied(through: index, dropped: dropped)
  }
  func dropsDue(_ all: KeyspaceIDSet) -> [KeyspaceID] { drops.due(all) }
  mutating func noteDropProposed(_ keyspace: KeyspaceID, at index: LogIndex) {
    drops.noteProposed(keyspace, at: index)
  }
}
