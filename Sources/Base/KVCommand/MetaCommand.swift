package import KVBase

/// What changes the cluster map; applied by the meta group.
package enum MetaCommand: Hashable, Sendable {
  /// `quorum` is for mode `ap`.
  case createKeyspace(
    name: String, mode: KeyspaceMode, quorum: QuorumSettings = QuorumSettings())
  case dropKeyspace(name: String)
  /// Records the incarnation of a member at first contact, and its address; refused where another
  /// incarnation is recorded.
  case registerMember(MemberRecord)
  /// A node that may join, by its id, address and zone.
  case addMember(MemberRecord)
  /// The node is to leave: its replicas move to others.
  case removeMember(NodeID)
  /// The node's disk, of this incarnation, is lost for good: another one may take its place, under
  /// the same id.
  case replaceMember(NodeID, incarnation: UInt64)
  /// The node is to hand over its leaderships.
  case drainMember(NodeID)
  /// A node that is drained or leaving is active again.
  case undrainMember(NodeID)
  /// These nodes are to lead these groups; refused where one of them is no voter.
  case preferLeaders([LeaderChoice])
  /// Sets `MovePolicy.isPaused`.
  case pauseMoves(Bool)
  /// Sets the limits of `MovePolicy`; 0 is the default.
  case limitMoves(atOnce: UInt16, bytesPerSecond: UInt64)
  /// Pauses moves, and aborts those of partitions that are under way.
  case abortMoves
  /// The group goes back to the replicas that it had before this move.
  case abortMove(GroupID, number: UInt32)
  /// The group is to be replicated by these nodes; the preferred leader first.
  case move(GroupID, voters: [NodeID], learners: [NodeID])
  /// The ap replicas of the group have come so far with this move.
  case advanceMove(GroupID, number: UInt32, to: MoveStage)
  /// The group has done this move.
  case concludeMove(GroupID, number: UInt32)
  /// A node that leaves and holds nothing any more.
  case forgetMember(NodeID)
  /// The first version of the map, once; later ones change nothing.
  indirect case form(ClusterMap)

  /// Only the meta group's leader proposes it; a client that sends it is refused.
  package var isInternal: Bool {
    switch self {
    case .createKeyspace, .dropKeyspace, .addMember, .removeMember, .replaceMember, .drainMember,
      .undrainMember, .preferLeaders, .pauseMoves, .limitMoves, .abortMoves:
      false
    case .registerMember, .abortMove, .move, .advanceMove, .concludeMove, .forgetMember, .form: true
    }
  }
}
