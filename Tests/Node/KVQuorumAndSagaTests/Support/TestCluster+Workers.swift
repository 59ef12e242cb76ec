import KVBase
import KVCommand
import KVWire
import Testing

@testable import KVNodeContract

extension TestCluster {
  /// A running cluster with eight partitions.
  static func withWorkers(
    _ count: Int, nodes: Int = 3, adjust: (inout NodeConfiguration) -> Void = { _ in }
  ) throws -> TestCluster {
    let cluster = try TestCluster(nodes: nodes, partitions: 8) {
      $0.workers = WorkerLayout(count: count)
      adjust(&$0)
    }
    try cluster.run(milliseconds: 3_000)
    return cluster
  }

  func key(in group: GroupID) throws -> Bytes {
    try #require((0...).lazy.map { Bytes("k\($0)") }.first { self.group(of: $0) == group })
  }

  func key(ofWorker worker: Int) throws -> Bytes {
    let layout = nodes[0].configuration.workers
    return try key(
      in: #require((1...8).map { GroupID($0) }.first { layout.owner(of: $0) == worker }))
  }

  func store(_ key: Bytes, _ value: Bytes = "v") throws {
    let reply = try roundTrip(try #require(leader(of: key)), put(key, value), timeout: 200)
    try #require(reply != nil && reply?.refusal == nil, "\(reply as Any)")
  }

  /// Polls the keys' partitions from their start, and returns the reply within 100 ms.
  func poll(_ keys: [Bytes], at node: Int = 0) throws -> [WatchProgress]? {
    let partitions = keys.compactMap { group(of: $0).partition }.sorted()
    let watch = WatchRequest(
      keyspace: .default, range: KeyRange(prefix: "k"),
      cursors: partitions.map { .init($0, after: .zero) }, waitMilliseconds: 30_000)
    guard case .watch(let parts)? = try roundTrip(node, Request(.watch(watch)), timeout: 100) else {
      return nil
    }
    return parts
  }
}
