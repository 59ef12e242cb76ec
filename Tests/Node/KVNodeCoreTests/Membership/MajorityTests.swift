import KVBase
import KVCommand
import KVWire
import Testing

@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct MajorityTests {
  /// The first group is the meta group.
  private func map(_ groups: [[UInt32]]) -> ClusterMap {
    var map = ClusterMap.empty
    map.replicaSets = groups.map {
      ReplicaSet(epoch: Epoch(1), voters: $0.map { ReplicaID(node: NodeID($0)) })
    }
    return map
  }

  @Test(
    arguments: [
      // Node 4 has no vote.
      ([[1, 2, 3], [1, 2, 3]], [3, 4], true), ([[1, 2, 3], [1, 2, 3]], [2, 3], false),
      // The nodes 3 to 6 are one zone.
      ([[1, 2, 3], [1, 2, 4], [1, 2, 5]], [3, 4, 5, 6], true),
      ([[1, 2, 3], [3, 4, 5], [1, 4, 5]], [1, 2], true),
      // Neither side has a quorum in the last partition.
      ([[1, 2, 3], [1, 2], [2, 3]], [3], true), ([[1, 2], [1, 2]], [2], false),
      // The meta group breaks the tie.
      ([[1, 2, 3], [1], [2]], [2], true), ([[1, 2, 3], [1], [2]], [2, 3], false),
    ] as [([[UInt32]], [UInt32], Bool)])
  func onlyVotersCount(groups: [[UInt32]], absent: [UInt32], expected: Bool) {
    #expect(map(groups).hasMajority(without: absent.map { NodeID($0) }) == expected)
  }

  @Test func twoSidesAreNeverBothTheMajority() {
    var random = SeededRandom(seed: 112)
    let nodes: [UInt32] = Array(1...7)
    for round in 0..<500 {
      let groups: [[UInt32]] = (0...1 << random.below(3)).map { _ in
        nodes.filter { _ in random.below(2) == 0 }
      }
      let sides: [UInt64] = nodes.map { _ in random.below(3) }
      let majorities: Int = (0..<3 as Range<UInt64>).count { side in
        let absent: [UInt32] = nodes.filter { sides[Int($0) - 1] != side }
        return map(groups).hasMajority(without: absent.map { NodeID($0) })
      }
      #expect(majorities <= 1, "round \(round)")
    }
  }

  @Test func aMemberThatHasNeverStartedDoesNotCount() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1_000)
    let add = MetaCommand.addMember(MemberRecord(node: NodeID(4), directoryID: 0, address: "h:4"))
    let leader = try #require(cluster.leader(of: .meta))
    _ = try cluster.roundTrip(leader, cluster.mutation(.meta(add)), timeout: 1_000)
    try cluster.run(milliseconds: 500)
    try #require(cluster.nodes[0].core.map.members.count == 4)

    var own: OwnVitals = cluster.nodes[0].core.reports.host.vitals
    let slow = TimeAmount.milliseconds(200)
    own.syncs = Waits(lasting: slow, recent: slow, peak: slow)
    let peer = Vitals(unreachable: [NodeID(4)])
    #expect(Symptom.diagnose(own, peers: [peer, peer])?.kind == .diskSlow)

    try cluster.setDown(2)
    try cluster.run(milliseconds: 1_000)
    #expect(cluster.nodes[0].core.waitsFor.isEmpty)
    try cluster.setDown(1)
    try cluster.run(milliseconds: 1_000)
    #expect(cluster.nodes[0].core.waitsFor.hasPrefix("waiting for a majority"))
  }
}
