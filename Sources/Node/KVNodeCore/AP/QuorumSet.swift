internal import KVBase
internal import KVCommand
internal import KVWire

/// Who replicates a partition in the ap plane, seen from one of them.
///
/// While replicas move there is a joint phase: whatever is read or written then needs a quorum of
/// the replicas from before and one of those to come. So it meets everybody's, and both may be in
/// use at one time; nobody uses those from before alone any more when those to come are used alone.
struct QuorumSet: Sendable {
  /// The replicas from before, or those to come. The lost ones count in `size`, and answer nothing.
  private struct Side: Sendable {
    var live: [ReplicaID]
    var size: Int
  }

  let own: ReplicaID
  /// Those that are sent updates. The first one drives rounds.
  let replicas: [ReplicaID]
  let others: [ReplicaID]
  /// The version of the map that made it so, or has announced that it will change. Messages carry
  /// it.
  let epoch: Epoch
  /// The one since which the same quorums are needed.
  let era: Epoch
  /// `nil`: nobody moves.
  let stage: MoveStage?
  private var sides: [Side]

  /// `members`: they say which replicas are lost. `nil`: the node has no part in it.
  init?(_ set: ReplicaSet, members: [MemberRecord] = [], own node: NodeID) {
    let present = Side(live: members.live(of: set.voters), size: set.voters.count)
    let next = set.move.map { Side(live: members.live(of: $0.voters), size: $0.voters.count) }
    stage = set.move?.stage
    let isJoint = stage?.isJoint ?? false
    let joining = stage == .announced ? nil : next?.live.first { $0.node == node }
    guard let own = present.live.first(where: { $0.node == node }) ?? joining else { return nil }
    self.own = own
    sides = [present] + [next].compactMap { isJoint ? $0 : nil }
    replicas =
      present.live + sides.dropFirst().flatMap(\.live).filter { !present.live.contains($0) }
    others = replicas.filter { $0 != own }
    epoch = max(set.epoch, set.move?.epoch ?? set.epoch)
    era = isJoint ? epoch : set.epoch
  }

  /// Of a replica that has left: nobody is with it.
  init(left node: NodeID) {
    own = ReplicaID(node: node)
    replicas = [own]
    others = []
    epoch = Epoch(.max)
    era = epoch
    stage = nil
    sides = [Side(live: replicas, size: 1)]
  }

  var count: Int { replicas.count }
  /// Two quorums are needed.
  var isJoint: Bool { sides.count > 1 }
  var drives: Bool { replicas.first == own }
  /// This replica is new, and has to get what the others have first.
  var isFilling: Bool { !replicas.contains(own) }
  /// While new replicas are filled the stable time stands still: what they read of a replica at
  /// different moments is then whole up to it.
  var raisesStable: Bool { stage != .announced && stage != .copying }

  /// Whether these are enough for a level.
  func isMet(_ level: Consistency, by replicas: [ReplicaID]) -> Bool {
    for side in sides {
      var count = 0
      for replica in side.live where replicas.contains(replica) { count += 1 }
      if count < level.needed(of: side.size) { return false }
    }
    return true
  }

  /// Whether there are enough others for a level.
  func canDoWithout(_ missing: [ReplicaID], at level: Consistency) -> Bool {
    missing.isEmpty || isMet(level, by: replicas.filter { !missing.contains($0) })
  }

  /// The least number of replicas that may be enough for a level.
  func needed(_ level: Consistency) -> Int {
    let most = sides.reduce(1) { max($0, level.needed(of: $1.size)) }
    // Two sides of one replica each may have none in common.
    return isJoint && level.needed(of: 2) > 1 ? max(2, most) : most
  }

  /// Those that can be sent to, this one first.
  func reachable(_ peers: borrowing PeerTable) -> [ReplicaID] {
    var reachable = [own]
    for replica in others where peers.connection(to: replica.node) != nil {
      reachable.append(replica)
    }
    return reachable
  }

  #if PlantedFaults
    func planting(_ fault: PlantedFault?) -> QuorumSet {
      var set = self
      if fault == .jointQuorumIgnored, isJoint { set.sides[1] = sides[0] }
      return set
    }
  #endif
}

extension ReplicaSet {
  /// The last version of the replicas in which the node, which has none of them, had no part.
  func epochWithout(_ node: NodeID) -> Epoch {
    guard let move else { return epoch }
    let comesBack = move.replica(on: node) != nil
    return comesBack ? Epoch(move.epoch.rawValue - 1) : max(epoch, move.epoch)
  }
}
