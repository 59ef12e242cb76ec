import KVBase
internal import KVCPEngine
import KVNodeCore
import KVRaft

/// Recounts the votes of each election against the latest configuration in the winner's log.
///
/// Winning without a majority of that configuration is a violation even if no second leader is
/// elected, because it shows that two disjoint quorums are possible.
struct VoteChecks {
  private struct Candidacy: Hashable {
    var group: GroupID
    var term: Term
    var candidate: ReplicaID
  }

  /// The replicas that granted their vote to each candidacy. Used only for lookups, so dictionary
  /// order cannot affect a run.
  private var granted: [Candidacy: [ReplicaID]] = [:]

  mutating func sent(_ message: PeerMessage) {
    guard case .raft(.voteResponse(let vote)) = message.body, vote.granted, !vote.isPreVote else {
      return
    }
    let candidacy = Candidacy(group: message.group, term: message.term, candidate: message.to)
    granted[candidacy, default: []].append(message.from)
  }

  /// Checks the election that `node` has just won. Returns a description of the violation, or `nil`
  /// if the node had the required majorities.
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
      return "\(leader) became leader of \(id) in term \(term) without a majority: it got votes "
        + "from \(votes), and the voters are \(voters)"
    }
    return nil
  }
}
