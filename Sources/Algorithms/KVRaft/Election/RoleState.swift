internal import KVBase

/// A replica's role in its current term, with the data specific to that role (Raft paper figure 4,
/// plus the pre-candidate of dissertation §9.6). The leader's arrays are stored directly in
/// `RaftCore` instead, so that they can be mutated in place.
enum RoleState: Sendable, Equatable {
  /// `leader` is `nil` until an append, heartbeat or snapshot offer from this term's leader
  /// arrives. A non-voter also resets it to `nil` after an election timeout.
  case follower(leader: ReplicaID?)
  case preCandidate
  /// The candidate's own vote counts once the persist request `ownVote` is durable.
  case candidate(ownVote: PersistToken)
  case leader

  var isLeader: Bool {
    if case .leader = self { return true }
    return false
  }

  /// The leader that this follower knows of; `nil` if it knows of none or in any other role.
  var knownLeader: ReplicaID? {
    if case .follower(let leader) = self { return leader }
    return nil
  }
}
