internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// Checks a replica's apply backlog against the per-group and per-node limits, and derives the
/// `FollowerCondition` that the replica reports to its leader.
struct FollowerBacklog: Sendable {
  /// This replica's contribution to the node's total backlog, in bytes.
  private var counted = 0
  /// Whether the replica refuses new entries because of its apply backlog. Once the committed part
  /// of the backlog has exceeded the limit, it must fall to half the limit before entries are
  /// accepted again.
  private var isFull = false
  var space = FollowerSpace()

  mutating func condition(of raft: borrowing RaftCore, in turn: inout CPTurn) -> FollowerCondition {
    let bytes = raft.backlogBytes
    turn.shared.backlogBytes += bytes - counted
    counted = bytes
    let limit = turn.status.backlogLimit
    let small = min(NodeLimits.smallBacklogBytes, limit / 2)
    // Computing the committed part scans the whole backlog, so skip it if the backlog is small.
    let mayBeFull = bytes >= small
    let committed = mayBeFull ? raft.committedBacklogBytes : 0
    let isNodeFull = turn.shared.backlogBytes > turn.status.sharedBacklogLimit / (isFull ? 2 : 1)
    let bound = isFull ? limit / 2 : limit
    isFull = committed > bound || isNodeFull && committed >= small
    if CPEngineFault.backlogUnbounded.isPlanted { isFull = false }
    var condition: FollowerCondition = isFull || space.isPaused ? .refusesEntries : []
    let mustNotLead = turn.status.mustNotLead(raft.group)
    let isUnfit = turn.status.isDiskStalled || turn.status.isUnderPressure || mustNotLead
    // Either flag keeps the replica from being chosen to lead.
    if turn.status.disk.isFull || condition.isEmpty && isUnfit {
      condition.insert(.unhealthy)
    }
    if turn.status.isShuttingDown {
      condition.insert(turn.status.clusterVersion >= .sixth ? .stopping : .unhealthy)
    }
    return condition
  }

  /// Subtracts this replica's backlog from the node's total when the replica is removed.
  mutating func close(in turn: inout CPTurn) {
    turn.shared.backlogBytes -= counted
    counted = 0
  }
}

/// Makes an unhealthy replica let others campaign first, because a replica that cannot store or
/// apply committed entries would be a poor leader. It still campaigns if no other leader emerges,
/// unless its disk is stalled or its node awaits the raise of the cluster version.
enum Candidacy {
  /// How long an unhealthy replica delays its campaign, in election timeouts.
  private static let campaignDelay: UInt64 = 8

  /// Returns whether the Raft core's timers may run. They never run while the disk is stalled,
  /// because they could cause a log write. If committed entries are not yet durable, the state
  /// store is under pressure or the replica is quarantined, they run only on the leader or after a
  /// long time without a leader.
  static func mayTick(_ raft: RaftCore, in turn: inout CPTurn) -> Bool {
    guard !turn.status.isDiskStalled, raft.role == .leader || !turn.status.mustNotLead(raft.group)
    else { return false }
    guard raft.role != .leader,
      turn.status.isUnderPressure || raft.stableIndex < raft.commitIndex || raft.isQuarantined
    else { return true }
    return raft.timeWithoutQuorum(now: turn.now.instant) >= turn.status.electionTimeout
      * campaignDelay
  }
}
