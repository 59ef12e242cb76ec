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

/// Tests a replica whose log and state are replaced by a snapshot.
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
    let made = try cluster.roundTrip(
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

  /// A snapshot contains only committed state, so it is valid under any leader.
  @Test func aCompleteSnapshotIsInstalledWithoutALeader() throws {
    var bench = WorkerBench()
    let transfer = try bench.beginInstall()
    #expect(try bench.receiveChunk())
    bench.step(transfer, .stepDone(problem: nil))
    // The leader disappears while the snapshot is being made durable.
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

  /// The transfer is abandoned because a chunk is rejected or because the sender never returns.
  @Test(arguments: ["the chunk does not follow the last one", nil])
  func thePartialStateOfAnAbandonedSnapshotIsDeleted(_ problem: String?) throws {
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

  @Test func aKeyspaceDroppedInASnapshotIsNotDroppedAgain() throws {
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
    /// Counts the log records that the leader writes after the map drops these keyspaces. The
    /// records of ap replicas are excluded, because each of those writes its own.
    func written(_ dropped: [KeyspaceID]) -> Int {
      var map = Bootstrap.map(WorkerBench.configuration, clusterID: 5) { _ in 1 }
      map.dropped = KeyspaceIDSet()
      for keyspace in dropped { map.dropped.insert(keyspace) }
      bench.feed(.map(map))
      bench.feed(.maintainKeyspaces)
      let records = bench.endTurn().batch?.records ?? []
      return records.count { record in if case .data = record { false } else { true } }
    }
    #expect(written([KeyspaceID(5)]) == 0)
    #expect(written([KeyspaceID(5), KeyspaceID(6)]) == 1)
  }
}
