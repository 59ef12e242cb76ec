import KVBase
import KVNodeContract
import TestSupport
import Testing

@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct StepDownLogTests {
  private let cluster: TestCluster
  private let leader: Int

  init() throws {
    cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 2_000)
    leader = try #require(cluster.leader(of: GroupID(1)))
    cluster.nodes[leader].notes = []
  }

  private func causes(after milliseconds: UInt64) throws -> [Substring] {
    try cluster.run(milliseconds: milliseconds)
    return cluster.nodes[leader].notes.filter { $0.hasPrefix("stepped down in partition 0, term ") }
      .compactMap { $0.split(separator: ": ").last }
  }

  @Test func anIsolatedLeaderNamesTheMissingMajority() throws {
    cluster.loses = { [leader] from, to, _ in from == leader || to == leader }
    #expect(try causes(after: 1_000) == ["no majority responded within the election timeout"])
  }

  @Test func aStoppingNodeNamesItsTransfer() throws {
    try cluster.nodes[leader].feed(.shutdown, cluster.now)
    #expect(try causes(after: 200) == ["transferred, because the node is stopping"])
  }

  @Test func aLeaderWithAStalledDiskNamesIt() throws {
    cluster.nodes[leader].isDiskStuck = true
    _ = try cluster.roundTrip(leader, cluster.put("k", "v"))
    #expect(try causes(after: 900) == ["the disk is stalled"])
  }

  @Test func anOverloadedLeaderNamesItsStore() throws {
    cluster.nodes[leader].isUnderPressure = true
    #expect(try causes(after: 900) == ["transferred, because the state store is overloaded"])
  }

  @Test func aLeaderWhoseReplicaIsRemovedNamesThat() {
    var bench = WorkerBench()
    bench.feed(.addReplica(GroupID(1), WorkerBench.own, WorkerBench.alone))
    bench.lead()
    bench.remove(GroupID(1))
    let notes = bench.endTurn().asked.events.compactMap { event -> String? in
      if case .note(_, let text) = event { text } else { nil }
    }
    #expect(
      notes.contains("stepped down in partition 0, term 1: this replica is no longer a voter"))
  }

  @Test(.fullOnly) func theNextLeaderNamesTheReturnToThePreferredOne() throws {
    try cluster.setDown(leader)
    try cluster.run(milliseconds: 1_000)
    try cluster.restart(leader)
    try cluster.run(milliseconds: 10_000)
    let notes: [String] = cluster.nodes.flatMap(\.notes)
    let own = notes.filter { $0.hasPrefix("stepped down in partition 0,") }
    #expect(own.contains { $0.hasSuffix("transferred to the preferred leader") })
  }
}
