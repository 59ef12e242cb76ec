internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// The ap replicas of a partition, as seen by one of them.
///
/// A replica move has a joint phase, in which a quorum consists of a quorum of the old replicas and
/// a quorum of the new ones, each by the size of its own set. A joint quorum intersects every old
/// and every new quorum, so nodes can enter and leave the phase at different times. No node uses
/// the new replicas alone until all nodes have stopped using the old replicas alone.
///
/// The set is immutable. It is a class because nearly every operation takes it as an argument, and
/// a reference is cheaper to pass than its arrays.
final class QuorumSet: Sendable {
  /// The old or the new replica set. Replicas that were declared lost count toward `size`, but are
  /// not in `live` and never respond.
  private struct Side: Sendable {
    var live: [ReplicaID]
    var size: Int
  }

  let own: ReplicaID
  /// The replicas that receive updates. The first one drives anti-entropy rounds.
  let replicas: [ReplicaID]
  let others: [ReplicaID]
  /// `others` in the order in which reads ask them: by node ID, starting after this node. A node
  /// thus asks the same peer for most partitions, and the peers share the load evenly.
  let readOrder: [ReplicaID]
  /// The cluster map epoch that established this replica set or announced a change to it. Every
  /// message carries this epoch.
  let epoch: Epoch
  /// The epoch since which the quorum requirements have been unchanged.
  let quorumEpoch: Epoch
  /// The stage of the current replica move, or `nil` if there is none.
  let stage: MoveStage?
  private let sides: [Side]

  /// Returns `nil` if `node` has no replica in `set`. `members` determines which replicas have been
  /// declared lost.
  init?(_ set: ReplicaSet, members: [MemberRecord] = [], own node: NodeID) {
    let present = Side(live: members.live(of: set.voters), size: set.voters.count)
    let next = set.move.map { Side(live: members.live(of: $0.voters), size: $0.voters.count) }
    stage = set.move?.stage
    let isJoint = stage?.isJoint ?? false
    let joining = stage == .announced ? nil : next?.live.first { $0.node == node }
    guard let own = present.live.first(where: { $0.node == node }) ?? joining else { return nil }
    self.own = own
    var sides = [present] + [next].compactMap { isJoint ? $0 : nil }
    replicas =
      present.live + sides.dropFirst().flatMap(\.live).filter { !present.live.contains($0) }
    others = replicas.filter { $0 != own }
    readOrder = others.sorted {
      $0.node.rawValue &- node.rawValue < $1.node.rawValue &- node.rawValue
    }
    epoch = set.apEpoch
    quorumEpoch = isJoint ? epoch : set.epoch
    if APEngineFault.jointQuorumIgnored.isPlanted, sides.count > 1 { sides[1] = sides[0] }
    if APEngineFault.oldQuorumSizeKept.isPlanted, sides.count > 1 { sides[1].size = present.size }
    self.sides = sides
  }

  /// Creates a set with only the local replica, for a replica that has left its partition.
  init(left node: NodeID) {
    own = ReplicaID(node: node)
    replicas = [own]
    others = []
    readOrder = []
    epoch = Epoch(.max)
    quorumEpoch = epoch
    stage = nil
    sides = [Side(live: replicas, size: 1)]
  }

  /// Creates the set in which a replica that has left finishes the writes that it has sent.
  ///
  /// Each write has read the clocks of a quorum on both sides of `joint`. Its version is
  /// valid only for these sides, so this returns `nil` unless `set` is one of them.
  init?(_ set: ReplicaSet, members: [MemberRecord], succeeding joint: QuorumSet) {
    let present = Side(live: members.live(of: set.voters), size: set.voters.count)
    // The move that aborts another is joint, but has the same replicas on both sides.
    let hasTwoSides = set.move.map { $0.stage.isJoint && Set($0.voters) != Set(set.voters) }
    guard joint.isJoint, hasTwoSides != true, !present.live.contains(joint.own),
      joint.sides.contains(where: { $0.size == present.size && Set($0.live) == Set(present.live) })
    else { return nil }
    own = joint.own
    replicas = present.live
    others = present.live
    readOrder = present.live
    epoch = set.apEpoch
    quorumEpoch = set.epoch
    stage = set.move?.stage
    sides = [present]
  }

  var count: Int { replicas.count }
  /// Whether a quorum must be reached among both the old and the new replicas.
  var isJoint: Bool { sides.count > 1 }
  var drivesAntiEntropy: Bool { replicas.first == own }
  /// Whether this replica is new and must first copy the partition's data from the others.
  var isCopying: Bool { !replicas.contains(own) }
  /// Whether anti-entropy may raise the stable time, up to which all replicas agree. That time is
  /// frozen while new replicas copy the data, so that every copied page is complete up to the same
  /// time.
  var canAdvanceStable: Bool { stage != .announced && stage != .copying }

  /// Whether responses from `replicas` satisfy the consistency level.
  func isMet(_ level: Consistency, by replicas: [ReplicaID]) -> Bool {
    isMet(level) { replicas.contains($0) }
  }

  /// Whether the replicas that `counts` accepts satisfy the consistency level.
  @inline(__always)
  func isMet(_ level: Consistency, counting counts: (ReplicaID) -> Bool) -> Bool {
    for side in sides {
      var count = 0
      for replica in side.live where counts(replica) { count += 1 }
      if count < level.needed(of: side.size) { return false }
    }
    return true
  }

  /// Whether this replica and the connected ones satisfy the consistency level.
  func isReachable(_ level: Consistency, _ peers: borrowing PeerTable) -> Bool {
    isMet(level) { $0 == own || peers.connection(to: $0.node) != nil }
  }

  /// Whether the consistency level can be met without the `missing` replicas.
  func canBeMetWithout(_ missing: [ReplicaID], at level: Consistency) -> Bool {
    missing.isEmpty || isMet(level) { !missing.contains($0) }
  }

  /// Returns the number of replicas that the consistency level needs. In a joint phase this is only
  /// an estimate, so use `isMet` to check actual responses.
  func needed(_ level: Consistency) -> Int {
    let most = sides.reduce(1) { max($0, level.needed(of: $1.size)) }
    // A joint quorum counts as at least two replicas. Even with a replication factor of 1, a move
    // from node A to node B needs responses from both A and B.
    return isJoint && level.needed(of: 2) > 1 ? max(2, most) : most
  }

  /// Returns this replica, followed by the other replicas whose nodes are connected.
  func reachable(_ peers: borrowing PeerTable) -> [ReplicaID] {
    var reachable = [own]
    for replica in others where peers.connection(to: replica.node) != nil {
      reachable.append(replica)
    }
    return reachable
  }
}

extension ReplicaSet {
  /// Returns the latest epoch in which `node` is not part of this replica set. The node must have
  /// no current replica in the set.
  func epochWithout(_ node: NodeID) -> Epoch {
    guard let move else { return epoch }
    let comesBack = move.replica(on: node) != nil
    return comesBack ? Epoch(move.epoch.rawValue - 1) : max(epoch, move.epoch)
  }
}
