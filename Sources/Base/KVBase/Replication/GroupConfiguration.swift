/// The voters and learners of a Raft group (Raft paper §6, dissertation §4.2 and §4.3).
///
/// `outgoing` is empty except in a joint configuration, in which a decision needs a majority of
/// both `voters` and `outgoing`. All lists are sorted and free of duplicates. A replica is either a
/// voter (in either set) or a learner, never both. An outgoing voter that will become a learner
/// after the joint configuration is listed in `learnersNext`.
package struct GroupConfiguration: Hashable, Sendable {
  package private(set) var voters: [ReplicaID]
  package private(set) var outgoing: [ReplicaID]
  package private(set) var learners: [ReplicaID]
  /// Outgoing voters that become learners when the group leaves the joint configuration.
  package private(set) var learnersNext: [ReplicaID]
  /// The sequence number of the latest replica move that this group has acted on. Moves with a
  /// lower number are finished, even if some node still considers them active.
  package private(set) var move: UInt32

  /// Creates a configuration with sorted, duplicate-free lists. A replica that is in both
  /// `learners` and `voters` becomes only a voter. A replica that is in both `learners` and
  /// `outgoing` is stored in `learnersNext`.
  package init(
    voters: [ReplicaID], outgoing: [ReplicaID] = [], learners: [ReplicaID] = [], move: UInt32 = 0
  ) {
    self.move = move
    self.voters = Self.normalised(voters)
    self.outgoing = Self.normalised(outgoing)
    let learning = Self.normalised(learners).filter { !voters.contains($0) }
    self.learners = learning.filter { !outgoing.contains($0) }
    learnersNext = learning.filter { outgoing.contains($0) }
  }

  private static func normalised(_ replicas: [ReplicaID]) -> [ReplicaID] {
    var result: [ReplicaID] = []
    for replica in replicas.sorted() where result.last != replica { result.append(replica) }
    return result
  }

  package var isJoint: Bool { !outgoing.isEmpty }

  /// The configuration that follows this joint configuration (dissertation §4.3). Equal to `self`
  /// if this configuration is not joint.
  package var afterJoint: GroupConfiguration {
    GroupConfiguration(voters: voters, learners: learners + learnersNext, move: move)
  }

  /// Returns this configuration with `learner` added, or unchanged if that replica is already a
  /// member.
  package func adding(learner: ReplicaID) -> GroupConfiguration {
    guard !contains(learner) else { return self }
    return GroupConfiguration(
      voters: voters, outgoing: outgoing, learners: learners + learnersNext + [learner],
      move: move)
  }

  /// All replicas, sorted and without duplicates.
  package var members: [ReplicaID] { Self.normalised(voters + outgoing + learners) }

  package func isVoter(_ replica: ReplicaID) -> Bool {
    voters.contains(replica) || outgoing.contains(replica)
  }

  package func contains(_ replica: ReplicaID) -> Bool {
    isVoter(replica) || learners.contains(replica)
  }

  /// Encoding: u8 version 2, three lists (each a u32 count and u64 IDs), then u32 move. The lists
  /// are the voters, the outgoing voters, and the learners together with `learnersNext`.
  package func encode(into writer: inout ByteWriter) {
    writer.append(UInt8(2))
    for list in [voters, outgoing, learners + learnersNext] {
      writer.append(UInt32(list.count))
      for replica in list { writer.append(replica.rawValue) }
    }
    writer.append(move)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let version = try reader.read(UInt8.self)
    guard version == 2 else {
      throw .unknownValue(what: "configuration version", value: UInt64(version))
    }
    var lists: [[ReplicaID]] = []
    for _ in 0..<3 {
      let count = try reader.readCount(
        limit: Limits.replicasPerGroup, minimumSize: 8, what: "replicas")
      var list: [ReplicaID] = []
      for _ in 0..<count { list.append(ReplicaID(rawValue: try reader.read(UInt64.self))) }
      lists.append(list)
    }
    self.init(
      voters: lists[0], outgoing: lists[1], learners: lists[2],
      move: try reader.read(UInt32.self))
  }
}

/// A replica's current term and vote (Raft paper figure 2, "persistent state"). Both are written
/// atomically in one record, so that a term is never stored with the vote of another term.
package struct HardState: Hashable, Sendable {
  package var term: Term
  package var vote: ReplicaID?

  package init(term: Term = .zero, vote: ReplicaID? = nil) {
    self.term = term
    self.vote = vote
  }

  /// Encoding: u64 term, u8 has-vote flag, u64 vote.
  package func encode(into writer: inout ByteWriter) {
    writer.append(term.rawValue)
    writer.append(vote != nil)
    writer.append(vote?.rawValue ?? 0)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    term = Term(try reader.read(UInt64.self))
    let voted = try reader.readBool()
    let raw = try reader.read(UInt64.self)
    vote = voted ? ReplicaID(rawValue: raw) : nil
  }
}
