import KVBase
import KVCommand
import KVLeaderless
import KVNodeContract
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeCore

/// Without a fault, no change of the cluster makes a request wait for its deadline.
@Suite struct ChangesUnderLoadTests {
  /// Keeps requests of every kind in flight on every node, and checks their replies.
  private struct Load {
    let cluster: TestCluster
    let carts: KeyspaceID
    /// The nodes that stay in the cluster. A removed node stops with a fatal error.
    let staying: Range<Int>
    private(set) var pending: [(node: Int, stream: UInt32, kind: Int, sentAt: UInt64)] = []
    var acknowledged = 0

    private func request(_ kind: Int) -> Request {
      let keyspace = kind.isMultiple(of: 2) ? carts : .default
      let key = Bytes("key-\(cluster.nextStream)")
      let scan = ScanCommand(
        keyspace: keyspace, from: "", to: nil, descending: false, keysOnly: true, limit: 1)
      var request =
        switch kind / 2 {
        case 0: cluster.mutation(.mutate(keyspace: keyspace, key: key, .put(value: "v")))
        case 1: Request(.read(.get(keyspace: keyspace, key: key)))
        default: Request(.read(.scan(scan)), group: GroupID(1))
        }
      request.deadline = .seconds(30)
      return request
    }

    /// Replaces each finished request with another one, and advances the clock by one tick.
    mutating func step(sends: Bool = true) throws {
      for node in cluster.nodes.indices where sends {
        guard staying.contains(node) || cluster.nodes[node].fatal == nil else { continue }
        let busy = pending.filter { $0.node == node }.map(\.kind)
        let kinds = (0..<6).filter { !busy.contains($0) }
        let streams = try cluster.send(kinds.map(request), at: node)
        pending += zip(kinds, streams).map { (node, $1, $0, cluster.milliseconds) }
      }
      try cluster.run(milliseconds: 10)
      for node in cluster.nodes.indices {
        for answer in cluster.nodes[node].replies {
          guard let at = pending.firstIndex(where: { $0.stream == answer.stream }) else { continue }
          guard pending.remove(at: at).kind == 0 else { continue }
          if case .stored = answer.reply { acknowledged += 1 }
          // A client cannot repeat an ap write whose outcome is unknown.
          #expect(answer.reply.refusal?.notStarted != false)
        }
        cluster.nodes[node].replies = []
      }
      // A new replica ignores updates until it has the map, which costs one retransmission.
      let hanging = pending.filter { cluster.milliseconds - $0.sentAt > 1500 }
      try #require(hanging.isEmpty)
    }
  }

  @Test(
    arguments: [
      (3, MetaCommand.setReplication(1)), (1, .setReplication(3)), (2, .drainMember(NodeID(1))),
      (3, .removeMember(NodeID(1))), (1, .abortMoves),
      (3, .dropKeyspace(name: "carts")), (3, .setDefaultLevel(name: "carts", .all)),
    ], [ConflictPolicy.lastWriteWins, .siblings])
  func everyRequestGetsAPromptReply(
    _ test: (factor: Int, change: MetaCommand), _ conflict: ConflictPolicy
  ) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(
      APSettings(conflict: conflict), partitions: 1
    ) {
      $0.replication = test.factor
    }
    cluster.hasLatency = true
    let first = if case .removeMember = test.change { 1 } else { 0 }
    var load = Load(cluster: cluster, carts: carts, staying: first..<cluster.nodes.count)
    for _ in 0..<10 { try load.step() }
    let meta = try #require(cluster.leader(of: .meta))
    if case .abortMoves = test.change {
      _ = try cluster.send([cluster.mutation(.meta(.setReplication(3)))], at: meta)
      var isJoint: Bool { cluster.nodes[meta].map.replicaSets[1].move?.stage == .joint }
      for _ in 0..<2000 where !isJoint { try load.step() }
      try #require(isJoint)
    }
    let before = cluster.nodes[meta].map.epoch
    _ = try cluster.send([cluster.mutation(.meta(test.change))], at: meta)
    var quietSteps = 0
    for _ in 0..<2000 where quietSteps < 30 {
      try load.step()
      let isQuiet = cluster.nodes[load.staying].allSatisfy {
        $0.map.epoch > before && !$0.map.isChangingMembers
      }
      quietSteps = isQuiet ? quietSteps + 1 : 0
      if !isQuiet { load.acknowledged = 0 }
    }
    while !load.pending.isEmpty { try load.step(sends: false) }
    #expect(quietSteps == 30)
    if case .dropKeyspace = test.change {} else { #expect(load.acknowledged > 0) }
    let replicas = cluster.nodes[0].map.replicaSets[1].voters.count
    if case .setReplication(let factor) = test.change { #expect(replicas == factor) }
    if case .abortMoves = test.change { #expect(replicas == test.factor) }
    #expect(cluster.nodes[load.staying].allSatisfy { $0.errors.isEmpty && $0.fatal == nil })
  }

  /// One replica is down when the update is sent, and the other one never receives it.
  @Test func aNewEpochSendsAWriteToASkippedReplica() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(nodes: 4, partitions: 1) {
      $0.replication = 3
    }
    let meta = try #require(cluster.leader(of: .meta))
    var replicas = cluster.nodes[meta].map.replicaSets[1].voters.map { Int($0.node.rawValue) - 1 }
    let skipped = replicas.remove(at: replicas[0] == meta ? 1 : 0)
    try cluster.setDown(skipped)
    var receivers: Set<Int> = []
    cluster.loses = { _, to, frame in
      let isUpdate = frame.quorumMessages.contains { if case .update = $0 { true } else { false } }
      if isUpdate { receivers.insert(to) }
      return isUpdate
    }
    var put = cluster.mutation(.mutate(keyspace: carts, key: TestCluster.apKey, .put(value: "tea")))
    put.consistency = .quorum
    put.deadline = .seconds(10)
    _ = try cluster.send([put], at: replicas[0])
    try cluster.run(milliseconds: 50)
    try cluster.setUp(skipped)
    try cluster.run(milliseconds: 1500)
    try #require(receivers == [replicas[1]])
    _ = try cluster.send([cluster.mutation(.meta(.setReplication(4)))], at: meta)
    for _ in 0..<800 where !receivers.contains(skipped) { try cluster.run(milliseconds: 10) }
    #expect(receivers.contains(skipped))
  }

  /// The factor falls from 3 to 1, and the messages of the old epoch are lost.
  @Test(arguments: [true, false]) func aWriteFinishesOnTheLastReplica(isLeaving: Bool) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(partitions: 1)
    let meta = try #require(cluster.leader(of: .meta))
    _ = try cluster.roundTrip(meta, cluster.mutation(.meta(.setReplication(1))), timeout: 100)
    func move(at node: Int) -> ReplicaMove? { cluster.nodes[node].map.replicaSets[1].move }
    cluster.hasLatency = true
    for _ in 0..<1000 where move(at: meta)?.stage != .ready { try cluster.run(milliseconds: 10) }
    let last = Int(try #require(move(at: meta)).voters[0].node.rawValue) - 1
    let coordinator = isLeaving ? (last + 1) % 3 : last
    cluster.loses = { _, _, frame in
      frame.quorumMessages.contains {
        switch $0 {
        case .update: move(at: coordinator) != nil
        case .read: true
        default: false
        }
      }
    }
    defer { cluster.loses = { _, _, _ in false } }
    let get = Request(.read(.get(keyspace: carts, key: TestCluster.apKey)))
    let read = try cluster.send([get], at: coordinator)
    let reply = try cluster.apPut(carts, "tea", at: coordinator, .quorum, timeout: 900)
    #expect(move(at: coordinator) == nil)
    #expect(try TestCluster.receipt(reply).responders.contains(NodeID(UInt32(last + 1))))
    let reasons = cluster.replies(read, at: coordinator).map(\.refusal?.reason)
    #expect(reasons == [isLeaving ? .notReplica : .noQuorum])
    #expect(try TestCluster.values(cluster.apGet(carts, at: last, .one)) == ["tea"])
  }

  /// The writes have not read the clocks of any other set, so their versions could be too low.
  @Test func onlyASideOfTheJointSetCanFinishItsWrites() throws {
    func replicas(_ nodes: [UInt32]) -> [ReplicaID] { nodes.map { ReplicaID(node: NodeID($0)) } }
    var moving = ReplicaSet(epoch: Epoch(3), voters: replicas([1, 2, 3]))
    moving.move = ReplicaMove(number: 7, voters: replicas([2, 3]), learners: [])
    let joint = try #require(QuorumSet(moving, own: NodeID(1)))
    for nodes in [[3, 2], [2], [2, 4], [2, 3, 4]] as [[UInt32]] {
      let next = ReplicaSet(epoch: Epoch(9), voters: replicas(nodes))
      #expect((QuorumSet(next, members: [], succeeding: joint) != nil) == (nodes == [3, 2]))
      var moved = ReplicaSet(epoch: Epoch(9), voters: replicas([2, 3]))
      moved.move = ReplicaMove(number: 8, voters: replicas(nodes), learners: [])
      moved.move?.stage = .ready
      #expect((QuorumSet(moved, members: [], succeeding: joint) != nil) == (nodes == [3, 2]))
    }
  }
}
