import KVBase
import KVCommand
import KVState
import KVWire
import Testing

@testable import KVNodeContract
@testable import KVQuorumAndSagaTests

/// A cluster with one partition, in which the partition's leader outlives the other nodes.
struct Survivor {
  let cluster: TestCluster
  let carts: KeyspaceID
  let group = GroupID(1)
  let at: Int

  var node: TestNode { cluster.nodes[at] }
  var others: [Int] { (0..<3).filter { $0 != at } }

  /// Writes "a" to a cp keyspace and "cart" to an ap keyspace, and waits for one second.
  init() throws {
    (cluster, carts) = try TestCluster.withAPKeyspace(partitions: 1)
    at = try #require(cluster.leader(of: group))
    _ = try cluster.roundTrip(at, cluster.put("a", "1"), timeout: 100)
    _ = try cluster.apPut(carts, "1", at: at, .quorum, key: "cart")
    try cluster.run(milliseconds: 1000)
  }

  /// Stops the other nodes, and appends a put of "b" that the survivor cannot commit.
  func loseMajority() throws {
    for other in others { try cluster.setDown(other) }
    _ = try cluster.roundTrip(at, cluster.put("b", "1"))
    let report = try #require(node.report(group, cluster.now))
    try #require(report.last > report.commit)
  }

  /// Restarts the survivor without its unflushed state. `change` alters its saved commit marks.
  func crash(_ change: (inout NodeConfiguration) -> Void = { _ in }) throws {
    let marks = node.commitMarks.last
    try cluster.restart(at, losingPower: true) {
      $0.commitMarks = marks
      change(&$0)
    }
    try cluster.run(milliseconds: 1100)
  }

  enum Outcome: Equatable { case found, missing, incomplete, other(String) }

  func read(_ key: Bytes, _ level: Consistency = .stale) throws -> Outcome {
    switch try cluster.roundTrip(at, cluster.get(key, level), timeout: 100) {
    case .read(.record(let record), _): return record == nil ? .missing : .found
    case .failed(let failure) where failure.message.hasPrefix("replica is incomplete"):
      return .incomplete
    case let reply: return .other("\(String(describing: reply))")
    }
  }
}
