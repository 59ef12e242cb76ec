import KVBase
import KVCommand
import KVDriver
import KVLog
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Tests which nodes may admit an empty node, which could be a member that has lost its disk. No
/// write that was acknowledged with the lost disk may be lost.
struct AdmissionTests {
  /// Bootstraps nodes 1 and 2 without node 3. Returns the indexes of the leader and the follower.
  private func formWithoutThird(
    _ cluster: TestCluster
  ) throws -> (leader: Int, follower: Int) {
    for at in 0...1 { try cluster.start(at, with: cluster.madeLog(at)) }
    try cluster.run(milliseconds: 5_000)
    let leader = try #require(cluster.leader(of: .meta, seenBy: 0))
    #expect(cluster.nodes[leader].map.isBootstrapped)
    return (leader, 1 - leader)
  }

  private func key(_ number: Int) -> Bytes { Bytes("key\(number)") }

  /// Puts the keys, and returns those that were acknowledged.
  private func put(_ keys: Range<Int>, _ cluster: TestCluster, at nodes: [Int]) throws -> [Int] {
    try keys.filter { number in
      for at in nodes {
        if case .applied? = try cluster.roundTrip(at, cluster.put(key(number), "1"), timeout: 1000)
        {
          return true
        }
      }
      return false
    }
  }

  /// Returns the keys that a read reports as absent.
  private func lost(_ keys: [Int], _ cluster: TestCluster, at nodes: [Int]) throws -> [Int] {
    try keys.filter { number in
      for at in nodes {
        let reply = try cluster.roundTrip(at, cluster.get(key(number)), timeout: 500)
        if case .read(.record(let record), _)? = reply { return record == nil }
      }
      return false
    }
  }

  /// Returns node 3 with an empty disk.
  private func blankThird(_ cluster: TestCluster) throws -> TestNode {
    try TestNode(
      TestCluster.configuration(3, of: 3, partitions: 4, directoryID: 3333),
      log: TestCluster.makeLog(node: 3), state: MemoryState(), now: cluster.now)
  }

  /// A follower with a stalled disk keeps its last known leader for the duration of the stall.
  @Test(.fullOnly) func aStalledFollowerDoesNotAdmitAWipedNode() throws {
    let cluster = try TestCluster(down: 0..<3)
    let (leader, follower) = try formWithoutThird(cluster)
    cluster.nodes[follower].isDiskStuck = true
    _ = try put(100..<120, cluster, at: [leader])
    try cluster.run(milliseconds: 400)
    cluster.cut = [[2, follower], [follower, 2]]
    try cluster.setUp(2)
    try cluster.run(milliseconds: 5_000)
    let acknowledged = try put(0..<20, cluster, at: [leader, 2, leader])
    #expect(acknowledged.count == 20)
    #expect(cluster.nodes[follower].map.member(NodeID(3))?.directoryID == 0)

    try cluster.cutDial(follower, leader)
    try cluster.cutDial(leader, follower)
    try cluster.setDown(leader)
    try cluster.setDown(2)
    try cluster.run(milliseconds: 30_000)
    cluster.cut = []
    try cluster.setUp(2, blankThird(cluster))
    try cluster.run(milliseconds: 1_000)
    #expect(cluster.nodes[2].replicas.isEmpty)
    let stalled = cluster.nodes[follower]
    stalled.isDiskStuck = false
    for number in stalled.stuck { try stalled.feed(.persisted(number), cluster.now) }
    try cluster.run(milliseconds: 10_000)
    #expect(try lost(acknowledged, cluster, at: [follower, 2]) == [])
    try cluster.restart(leader)
    try cluster.run(milliseconds: 5_000)
    #expect(cluster.nodes[leader].fatal == nil)
    #expect(try lost(acknowledged, cluster, at: [leader, follower]) == [])
  }

  /// A follower that receives heartbeats but whose responses are lost has a leader, yet lacks
  /// committed entries.
  @Test(.fullOnly) func aLaggingFollowerDoesNotAdmitAWipedNode() throws {
    let cluster = try TestCluster(down: 0..<3)
    let (leader, follower) = try formWithoutThird(cluster)
    try cluster.setUp(2)
    for _ in 0..<500 where cluster.nodes[2].replicas.isEmpty { try cluster.run(milliseconds: 10) }
    // The follower can no longer dial its peers, but their connections to it still work. If it
    // reached the third node, the leaders would move there.
    for peer in [leader, 2] { try cluster.cutDial(follower, peer) }
    try cluster.run(milliseconds: 6_000)
    let acknowledged = try put(0..<20, cluster, at: [leader, 2, leader])
    #expect(!acknowledged.isEmpty)
    #expect(cluster.nodes[follower].map.member(NodeID(3))?.directoryID == 0)

    try cluster.setDown(2)
    cluster.cut = [[follower, leader], [2, leader], [leader, 2]]
    try cluster.setUp(2, blankThird(cluster))
    try cluster.run(milliseconds: 1_000)
    #expect(cluster.nodes[2].replicas.isEmpty)
    try cluster.setDown(leader)
    try cluster.run(milliseconds: 10_000)
    #expect(try lost(acknowledged, cluster, at: [follower, 2]) == [])
  }

  /// The node applies a new map and receives the HELLO of a wiped node in the same turn.
  @Test func aHelloIsValidatedAgainstAMapAppliedInTheSameTurn() throws {
    let cluster = try TestCluster(nodes: 4, partitions: 1, down: 3..<4)
    try cluster.run(milliseconds: 1_000)
    let leader = try #require(cluster.leader(of: .meta))
    let node = cluster.nodes[(leader + 1) % 3]
    node.holdsApplies = true
    try cluster.setUp(3)
    try cluster.run(milliseconds: 1_000)
    #expect(cluster.nodes[leader].map.member(NodeID(4))?.directoryID == 4000)
    #expect(node.map.member(NodeID(4))?.directoryID == 0)
    let results = try node.machines.apply(node.heldApplies).map(ApplyReport.entries)
    node.holdsApplies = false

    let flags = cluster.nodes[3].configuration
    let hello = Hello(
      role: .node, clusterID: 0, creationDigest: flags.creationDigest, node: NodeID(4),
      directoryID: 4444, isEmptyNode: true, software: "test")
    var writer = ByteWriter()
    hello.encode(into: &writer)
    let frame = Frame(type: .hello, stream: 0, payload: writer.take())
    let lost = ConnectionID(99)
    for input in [.accepted(lost, from: "n4"), .applied(results), .frame(lost, frame)]
      as [NodeInput]
    {
      node.step(input, cluster.now)
    }
    try node.endTurn(cluster.now)
    #expect(node.map.member(NodeID(4))?.directoryID == 4000)
    let answer = try #require(node.frames.last { $0.connection == lost }?.frame)
    #expect(answer.type == .goaway)
    #expect(try Goaway(decoding: answer.payload).reason == .wipedDisk)
  }

  /// A tick that used the older map would remove the replicas that this map does not list.
  @Test func aTickUsesAMapAppliedInTheSameTurn() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1_000)
    let leader = try #require(cluster.leader(of: .meta))
    let node = cluster.nodes[(leader + 1) % 3]
    node.holdsApplies = true
    cluster.nodes[leader].driver.withCore {
      $0.propose(.meta(.createKeyspace(name: "new", mode: .cp)), now: cluster.now, into: &$1)
    }
    try cluster.run(milliseconds: 1_000)
    let results = try node.machines.apply(node.heldApplies).map(ApplyReport.entries)
    node.holdsApplies = false
    #expect(node.map.keyspace(named: "new") == nil)
    node.step(.applied(results), cluster.now)
    node.step(.tick(NodeGauges()), cluster.now)
    #expect(node.map.keyspace(named: "new") != nil)
    try node.endTurn(cluster.now)
  }

  /// An empty node met one peer before that peer became active, and cannot reach the other peer.
  @Test(.fullOnly) func aPeerThatHasBecomeActiveIsAskedAgain() throws {
    let cluster = try TestCluster(down: 0..<3)
    cluster.cut = [[1, 2], [2, 1]]
    try cluster.start(0, with: cluster.madeLog(0))
    try cluster.setUp(2)
    try cluster.start(1, with: cluster.madeLog(1))
    try cluster.run(milliseconds: 20_000)
    #expect(cluster.nodes[0].map.isBootstrapped)
    #expect(!cluster.nodes[2].replicas.isEmpty)
  }
}

/// A node that is not a member of the cluster is refused, instead of waiting forever.
@Suite struct NonMemberTests {
  @Test func aNodeThatIsNotAMemberExitsWithAClearMessage() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 1_000)
    cluster.nodes.append(
      try TestNode(
        TestCluster.configuration(4, of: 4, partitions: 4), log: TestCluster.makeLog(node: 4),
        state: MemoryState(), now: cluster.now))
    cluster.isDown.append(false)
    try cluster.run(milliseconds: 2_000)
    let problem = try #require(cluster.nodes[3].fatal)
    #expect(problem.contains("node 4 is not a member of the cluster"), "\(problem)")
    #expect(problem.contains("nodes 1, 2, 3"), "\(problem)")
    for node in cluster.nodes[0..<3] { #expect(node.fatal == nil) }
  }

  @Test(.fullOnly) func aRemovedNodeExits() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 1_000)
    let leader = try #require(cluster.leader(of: .meta))
    let leaving = (leader + 1) % 3
    cluster.nodes[leader].driver.withCore {
      $0.propose(.meta(.removeMember(NodeID(UInt32(leaving + 1)))), now: cluster.now, into: &$1)
    }
    try cluster.run(milliseconds: 10_000)
    #expect(cluster.nodes[leader].map.members.count == 2)
    let problem = try #require(cluster.nodes[leaving].fatal)
    #expect(problem.contains("has left the cluster"), "\(problem)")
  }
}
