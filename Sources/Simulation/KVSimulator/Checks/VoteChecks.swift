import KVBase
import KVNodeCore
import KVRaft

/// Counts the votes of each election from outside, by the last configuration in the winner's log.
/// An election by any other voters is a second quorum, whether or not two leaders come of it.
struct VoteChecks {
  private struct Candidacy: Hashable {
    var group: GroupID
    var term: Term
    var candidate: ReplicaID
  }

  /// For look-up only.
  private var granted: [Candidacy: [ReplicaID]] = [:]

  mutating func sent(_ message: PeerMessage) {
    guard case .raft(.voteResponse(let vote)) = message.body, vote.granted, !vote.isPreVote else {
      return
    }
    let candidacy = Candidacy(group: message.group, term: message.term, candidate: message.to)
    granted[candidacy, default: []].append(message.from)
  }

  /// What is wrong with the election that a node has just won; `nil`: nothing.
  func problem(
    withLeader node: Int, of id: GroupID, in term: Term, _ raft: RaftChecks
  ) -> String? {
    let group = raft.groups[Int(id.rawValue)]
    guard let leader = group.identities.present[node],
      let configuration = group.configurations.inForce(at: group.replicas[node])
    else { return nil }
    let votes = [leader] + granted[Candidacy(group: id, term: term, candidate: leader), default: []]
    for voters in [configuration.voters, configuration.outgoing]
    where !voters.isEmpty && voters.count(where: votes.contains) * 2 <= voters.count {
      return "\(leader) leads \(id) in term \(term) by the votes of \(votes), which are no "
        + "majority of \(voters)"
    }
    return nil
  }
}
