package import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft

/// The result of an attempt to advance a replica move.
package enum MoveStep: Hashable, Sendable {
  case wait
  /// These replicas have caught up, but their state has yet to be compared with the voters'.
  case verify([ReplicaID])
  /// A configuration was proposed to the Raft core, which may have rejected it.
  case proposed
  /// The group's committed configuration matches the move.
  case done
}

/// Executes a replica move on the group's leader. It adds the new replicas as learners, waits for
/// them to catch up and to be verified, and then changes the voters in one joint configuration
/// (Raft dissertation §4.2 and §4.3).
///
/// Each call compares the group's current configuration with the move's target. The move therefore
/// continues from wherever an earlier leader or an earlier move left the group.
struct MoveDriver: Sendable {
  /// The leader's last log index at an earlier check of the move. A learner must reach it to count
  /// as caught up. On a saturated link, it has more than one check's time for that, because the
  /// voters lag as far.
  private var goal: (index: LogIndex, since: Instant) = (.zero, .zero)

  mutating func advance(
    _ move: ReplicaMove, verified: [ReplicaID], on leader: inout RaftReplica, in turn: inout CPTurn
  ) -> MoveStep {
    let now = turn.now
    func propose(voters: [ReplicaID], learners: [ReplicaID]) -> MoveStep {
      _ = try? leader.raft.proposeConfiguration(
        voters: voters, learners: learners, move: move.number,
        wallMilliseconds: now.wallMilliseconds, now: now.instant, into: &leader.raftOutputs)
      return .proposed
    }
    let through: LogIndex = goal.index
    if now.instant - goal.since >= turn.status.peers.network.dataWait * 2 {
      goal = (leader.raft.lastIndex, now.instant)
    }
    let current = leader.raft.configuration
    guard !current.isJoint, leader.raft.isConfigurationCommitted else { return .wait }
    // The local cluster map is stale: the group has already started a later move.
    guard current.move <= move.number else { return .wait }
    let target = GroupConfiguration(
      voters: move.voters, learners: move.learners, move: move.number)
    if current == target { return .done }
    let missing = target.members.filter { !current.contains($0) }
    if !missing.isEmpty {
      return propose(voters: current.voters, learners: current.learners + missing)
    }
    let peers = leader.raft.progress
    func hasCaughtUp(_ replica: ReplicaID, holding index: LogIndex) -> Bool {
      guard replica != leader.raft.id else { return true }
      guard let peer = peers.first(where: { $0.replica == replica }), peer.state == .replicate,
        let contact = peer.lastContact
      else { return false }
      return peer.match >= index && now.instant - contact < turn.status.electionTimeout
    }
    let joining = target.voters.filter { !current.voters.contains($0) }
    guard through > .zero, joining.allSatisfy({ hasCaughtUp($0, holding: through) }),
      target.voters.count(where: { hasCaughtUp($0, holding: .zero) }) > target.voters.count / 2
    else { return .wait }
    let unverified = joining.filter { !verified.contains($0) }
    guard unverified.isEmpty else { return .verify(unverified) }
    // A move that only removes voters must not remove every correct copy.
    guard target.voters == current.voters || target.voters.contains(where: verified.contains) else {
      return .verify(target.voters)
    }
    return propose(voters: target.voters, learners: target.learners)
  }
}
