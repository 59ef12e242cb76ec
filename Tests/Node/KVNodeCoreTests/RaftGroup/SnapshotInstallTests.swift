import KVBase
import KVCommand
import KVLog
import KVState
import KVWire
import Testing

@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// What a replica knows after a snapshot has taken the place of its log and state.
@Suite struct SnapshotInstallTests {
  @Test func aSnapshotOfTheMetaGroupBringsTheMap() throws {
    let cluster = try TestCluster(partitions: 1) {
      $0.flushBytes = 1
      $0.logKeepBytes = 1
    }
    try cluster.run(milliseconds: 1_000)
    let leader = try #require(cluster.leader(of: .meta))
    let behind = (leader + 1) % 3
    let last = try #require(cluster.nodes[behind].report(.meta, cluster.now)).last
    try cluster.setDown(behind)
    let made = try cluster.ask(
      leader, cluster.mutation(.meta(.createKeyspace(name: "carts", mode: .cp))), timeout: 200)
    guard case .applied(.keyspace(_), _)? = made else {
      Issue.record("not created: \(String(describing: made))")
      return
    }
    try cluster.run(milliseconds: 1_500)
    #expect(try #require(cluster.nodes[leader].report(.meta, cluster.now)).base > last)
    try cluster.restart(behind)
    try cluster.run(milliseconds: 1_000)
    let status = try #require(cluster.nodes[behind].machines.status(of: .meta))
    #expect(status.generation > Generation(1))
    #expect(cluster.nodes[behind].map == cluster.nodes[leader].map)
    #expect(cluster.nodes[behind].map.keyspace(named: "carts") != nil)
  }

  /// An image is committed state, whoever leads.
  @Test func anImageThatIsWholeIsInstalledWithoutALeader() throws {
    var bench = WorkerBench()
    let transfer = try bench.beginInstall()
    #expect(try bench.receiveChunk())
    bench.step(transfer, .stepDone(problem: nil))
    // It is being made durable, and the leader is gone.
    for _ in 0..<100 where bench.report?.role != .preCandidate {
      bench.tick()
      bench.persisted(bench.endTurn().batch)
    }
    #expect(bench.report?.role == .preCandidate)
    let (index, term) = WorkerBench.snapshot
    var status = WorkerBench.status(through: index, term: term)
    status.generation = Generation(2)
    bench.step(transfer, .installed(status))
    bench.persisted(bench.endTurn().batch)
    #expect(try #require(bench.report).applied == index)
  }

  /// A chunk that was refused, and a sender that is gone for good.
  @Test(arguments: ["the chunk does not follow the last one", nil])
  func whatWasInstalledOfASnapshotGivenUpIsDeleted(_ problem: String?) throws {
    var bench = WorkerBench()
    let transfer = try bench.beginInstall()
    if let problem {
      #expect(try bench.receiveChunk())
      bench.step(transfer, .stepDone(problem: problem))
    }
    var deleted: [Generation] = []
    for _ in 0..<6_100 {
      bench.tick()
      let (asked, batch) = bench.endTurn()
      bench.persisted(batch)
      for case .abandonInstall(GroupID(1), let generation) in asked.snapshots {
        deleted.append(generation)
      }
    }
    #expect(deleted == [Generation(2)])
  }

  @Test func whatASnapshotHasDroppedIsNotDroppedAgain() throws {
    var bench = WorkerBench()
    let transfer = try bench.beginInstall()
    #expect(try bench.receiveChunk())
    bench.step(transfer, .stepDone(problem: nil))
    let (index, term) = WorkerBench.snapshot
    var status = WorkerBench.status(through: index, term: term)
    status.generation = Generation(2)
    status.droppedKeyspaces.insert(KeyspaceID(5))
    bench.step(transfer, .installed(status))
    bench.persisted(bench.endTurn().batch)
    #expect(try #require(bench.report).applied == index)
    bench.lead()
    /// What the leader writes where the map has dropped these. Ap replicas write it for themselves.
    func written(_ dropped: [KeyspaceID]) -> Int {
      var map = Bootstrap.map(WorkerBench.configuration, clusterID: 5) { _ in 1 }
      map.dropped = KeyspaceIDSet()
      for keyspace in dropped { map.dropped.insert(keyspace) }
      bench.give(.map(map))
      bench.give(.maintainKeyspaces)
      let records = bench.endTurn().batch?.records ?? []
      return records.count { record in if case .data = record { false } else { true } }
    }
    #expect(written([KeyspaceID(5)]) == 0)
    #expect(written([KeyspaceID(5), KeyspaceID(6)]) == 1)
  }
}
