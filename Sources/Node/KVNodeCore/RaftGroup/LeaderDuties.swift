internal import KVBase
internal import KVRaft

/// What a group's leader does beside replicating.
struct LeaderDuties: Sendable {
  /// Of a leader whose store can't keep up, from one attempt to hand over to the next.
  private static let yieldPause = TimeAmount.seconds(1)

  /// See `ClusterMap.nextLeader`.
  private var preferredLeader: NodeID?
  private var balance = LeaderBalance()
  private var progress = ProgressWatch()
  private var nextYield = Instant.zero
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

  /// Whether it is to step down, since it makes no progress and another could. To be asked in any
  /// role.
  mutating func makesNoProgress(
    _ raft: borrowing RaftCore, applied: LogIndex, now: Instant
  ) -> Bool {
    let successor = raft.bestSuccessor(.atOnce, now: now)
    return progress.mustStepDown(
      raft, applied: applied, hasFitSuccessor: successor?.isReady ?? false, now: now)
  }

  /// Who could do better than a leader whose store can't keep up, where it is time to ask.
  mutating func fitSuccessor(
    in raft: borrowing RaftCore, _ context: borrowing ShardContext, now: Instant
  ) -> ReplicaID? {
    guard now >= nextYield, let best = Self.successor(in: raft, context, now: now), best.isReady
    else { return nil }
    nextYield = now + Self.yieldPause
    return best.replica
  }

  /// Who takes over best once it has caught up, of those that can be told to.
  static func successor(
    in raft: borrowing RaftCore, _ context: borrowing ShardContext, now: Instant
  ) -> Successor? {
    raft.bestSuccessor(.onceCaughtUp, now: now) { context.peers.connection(to: $0) != nil }
  }

  /// The preferred node, where it should take over now.
  mutating func preferredSuccessor(
    in raft: borrowing RaftCore, _ context: borrowing ShardContext, now: Instant
  ) -> ReplicaID? {
    guard let preferredLeader, preferredLeader != context.node,
      !context.peers.suspected.contains(preferredLeader),
      context.peers.isUp(preferredLeader, for: LeaderBalance.settlingTime, now: now),
      let target = raft.progress.first(where: { $0.replica.node == preferredLeader }),
      balance.attempts(target, lastIndex: raft.lastIndex, now: now)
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
