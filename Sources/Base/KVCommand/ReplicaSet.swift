package import KVBase

/// Who replicates a group.
package struct ReplicaSet: Hashable, Sendable {
  /// The version of the map that made it so: a change elsewhere leaves it as it is.
  package var epoch: Epoch
  /// The first is the preferred leader, unless `LeaderChoices` names another.
  package var voters: [ReplicaID]
  package var learners: [ReplicaID]
  /// Where the group is on its way to; `nil`: nowhere.
  package var move: ReplicaMove?

  package init(epoch: Epoch, voters: [ReplicaID], learners: [ReplicaID] = []) {
    self.epoch = epoch
    self.voters = voters
    self.learners = learners
  }

  package var nodes: [NodeID] { (voters + learners).map(\.node) }

  /// The voters once the move, if there is one, is done.
  package var nextVoters: [ReplicaID] { move?.voters ?? voters }
  /// The voters that the move adds.
  package var incoming: [ReplicaID] { nextVoters.filter { !voters.contains($0) } }
  /// A move was aborted, and the group has yet to drop the replicas that it added.
  package var isMovingBack: Bool {
    move.map { $0.voters == voters && $0.learners == learners } ?? false
  }

  package func replica(on node: NodeID) -> ReplicaID? {
    (voters + learners).first { $0.node == node }
  }

  /// Whether the replica has a place in the group, now or when it has moved.
  package func names(_ replica: ReplicaID) -> Bool {
    voters.contains(replica) || learners.contains(replica) || move?.names(replica) ?? false
  }

  /// u64 epoch; voters and learners: u32 count, u64 ids; u8 whether there is a move, and that: u32
  /// number, voters, learners, those that leave, u8 stage, u64 epoch.
  package func encode(into writer: inout ByteWriter) {
    writer.append(epoch.rawValue)
    Self.encode(voters, into: &writer)
    Self.encode(learners, into: &writer)
    writer.append(move != nil)
    guard let move else { return }
    writer.append(move.number)
    Self.encode(move.voters, into: &writer)
    Self.encode(move.learners, into: &writer)
    Self.encode(move.leaving, into: &writer)
    writer.append(move.stage.rawValue)
    writer.append(move.epoch.rawValue)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    epoch = Epoch(try reader.read(UInt64.self))
    voters = try Self.replicas(from: &reader)
    learners = try Self.replicas(from: &reader)
    guard !voters.isEmpty else { throw .invalid("map: a group without voters") }
    guard try reader.readBool() else { return }
    var move = ReplicaMove(
      number: try reader.read(UInt32.self), voters: try Self.replicas(from: &reader),
      learners: try Self.replicas(from: &reader), leaving: try Self.replicas(from: &reader))
    guard !move.voters.isEmpty else { throw .invalid("map: a group without voters") }
    move.stage = try MoveStage(from: &reader)
    move.epoch = Epoch(try reader.read(UInt64.self))
    self.move = move
  }

  private static func encode(_ replicas: [ReplicaID], into writer: inout ByteWriter) {
    writer.append(UInt32(replicas.count))
    for replica in replicas { writer.append(replica.rawValue) }
  }

  private static func replicas(from reader: inout ByteReader) throws(WireError) -> [ReplicaID] {
    let count = try reader.readCount(
      limit: Limits.replicasPerGroup, minimumSize: 8, what: "replicas")
    var replicas: [ReplicaID] = []
    for _ in 0..<count { replicas.append(ReplicaID(rawValue: try reader.read(UInt64.self))) }
    return replicas
  }
}

/// How far a partition's ap replicas have moved. The replicas of its Raft group follow them.
package enum MoveStage: UInt8, Sendable {
  /// The stable time stands still, once all replicas know of the move.
  case announced = 0
  /// New replicas are being filled.
  case copying = 1
  /// Reads and writes need quorums of the present replicas and of those to come.
  case joint = 2
  /// Those to come hold everything. What has no ap records begins here.
  case ready = 3

  /// Both sets of replicas count.
  package var isJoint: Bool { self == .joint || self == .ready }

  package init(from reader: inout ByteReader) throws(WireError) {
    let raw = try reader.read(UInt8.self)
    guard let stage = MoveStage(rawValue: raw) else {
      throw .unknownValue(what: "stage of a move", value: UInt64(raw))
    }
    self = stage
  }
}

/// Who is to replicate a group from now on. Its leader takes it there: it adds the new replicas as
/// learners, lets them catch up, and then changes who votes.
package struct ReplicaMove: Hashable, Sendable {
  /// Of all moves of the cluster. A replica that it adds has this as its ordinal.
  package var number: UInt32
  package var voters: [ReplicaID]
  package var learners: [ReplicaID]
  /// Of moves that this one has taken the place of: they may vote until it is done.
  package var leaving: [ReplicaID]
  package var stage = MoveStage.ready
  /// The version of the map that announced it, and from `joint` on the one that made it so.
  package var epoch = Epoch(0)

  package init(
    number: UInt32, voters: [ReplicaID], learners: [ReplicaID], leaving: [ReplicaID] = []
  ) {
    self.number = number
    self.voters = voters
    self.learners = learners
    self.leaving = leaving
  }

  package func names(_ replica: ReplicaID) -> Bool {
    voters.contains(replica) || learners.contains(replica) || leaving.contains(replica)
  }

  package func replica(on node: NodeID) -> ReplicaID? {
    (voters + learners).first { $0.node == node }
  }
}
