import KVBase
import KVCommand
import KVNodeContract
import KVState
import KVWire
import Testing

@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Helpers for tests that compare the replicas of whole nodes with one partition.
protocol VerificationSuite {}

extension VerificationSuite {
  var group: GroupID { GroupID(1) }

  func cluster(nodes: Int = 3, interval: TimeAmount? = nil) throws -> TestCluster {
    let cluster = try TestCluster(nodes: nodes, partitions: 1) { $0.verifyInterval = interval }
    try cluster.run(milliseconds: 3000)
    for key: Bytes in ["a", "b"] {
      _ = try cluster.roundTrip(try leader(cluster), cluster.put(key, "v"), timeout: 500)
    }
    try cluster.run(milliseconds: 200)
    return cluster
  }

  func leader(_ cluster: TestCluster, of group: GroupID = GroupID(1)) throws -> Int {
    try #require(
      cluster.nodes.indices.first {
        !cluster.isDown[$0] && cluster.nodes[$0].report(group, cluster.now)?.role == .leader
      })
  }

  private func awaitLeader(_ cluster: TestCluster, of group: GroupID) throws {
    for _ in 0..<200 {
      let up = cluster.nodes.indices.filter { !cluster.isDown[$0] }
      if up.contains(where: { cluster.nodes[$0].report(group, cluster.now)?.role == .leader }) {
        return
      }
      try cluster.run(milliseconds: 10)
    }
  }

  func followers(_ cluster: TestCluster) throws -> [Int] {
    let leader = try leader(cluster)
    return cluster.nodes.indices.filter {
      $0 != leader && cluster.nodes[$0].replicas.contains(group)
    }
  }

  func removeRecord(_ key: Bytes, from node: TestNode) throws {
    let generation = try #require(node.machines.status(of: group)).generation
    var batch = MemoryBatch()
    batch.delete(key: StateKey(group, generation).record(.default, key))
    try node.machines.store.write(&batch)
  }

  func verify(_ cluster: TestCluster, _ group: GroupID = GroupID(1)) throws
    -> StateComparison
  {
    var after: LogIndex?
    for _ in 0..<2000 {
      // The verdict can depose the leader.
      try awaitLeader(cluster, of: group)
      let request = Request(.verify, after: after, group: group)
      switch try cluster.roundTrip(try leader(cluster, of: group), request) {
      case .admin(.verify(.done(let comparison))): return comparison
      case .admin(.verify(.running(let index))): after = index
      case let reply: throw TestCluster.TestFailure("\(String(describing: reply))")
      }
      try cluster.run(milliseconds: 10)
    }
    throw TestCluster.TestFailure("the comparison did not end")
  }

  func loseVerificationMessages(from sender: Int, _ cluster: TestCluster) {
    cluster.loses = { from, _, frame in
      guard from == sender, frame.type == .peer else { return false }
      var reader = ByteReader(frame.payload)
      var envelope: PeerEnvelope?
      while let payload = try? PeerPayload(from: &reader, after: &envelope) {
        if case .verification = payload { return true }
      }
      return false
    }
  }

  func holdSnapshots(_ holds: Bool, _ cluster: TestCluster) {
    for node in cluster.nodes { node.holdsSnapshots = holds }
  }

  /// Returns the result of a stale read: the value, "absent", or the message of the refusal.
  func value(of key: Bytes, on at: Int, _ cluster: TestCluster) throws -> String {
    switch try cluster.roundTrip(at, cluster.get(key, .stale), timeout: 100) {
    case .read(.record(let record), _): return record?.value.text ?? "absent"
    case .failed(let failure): return failure.message
    case let reply: throw TestCluster.TestFailure("\(String(describing: reply))")
    }
  }

  func alarms(_ cluster: TestCluster) -> [String] {
    cluster.nodes.flatMap { $0.core.health.alarms.map(\.message) }
  }

  func ids(_ positions: Int...) -> [ReplicaID] {
    positions.map { ReplicaID(node: NodeID(UInt32($0 + 1))) }
  }
}
