import KVBase
import KVCommand
import KVRaft
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVDriver
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// A node whose disk and state store cannot keep up stays within its memory bound, whatever clients
/// send. The bound covers the core and the data that it has passed to the driver.
@Suite struct NodeMemoryTests {
  private static let partitions = 32
  /// The number of client connections to each node.
  private static let connections: UInt64 = 16
  /// The bound from docs/reference/limits.md, without the part for RocksDB.
  private static let bound =
    RaftLimits.nodeUncommittedBytes + MemoryLimits().undurableBytes + RaftLimits.nodeTailBytes
    + MemoryLimits().heldReadBytes + StateLimits.nodeLookupBytes

  /// Returns one key for each partition. Keys that start with it belong to the same partition.
  private func keys(_ cluster: TestCluster) -> [Bytes] {
    var keys = [Bytes?](repeating: nil, count: Self.partitions)
    var number = 0
    while keys.contains(nil) {
      let key = Bytes("{\(number)}")
      let partition = Int(cluster.group(of: key).partition?.rawValue ?? 0)
      keys[partition] = keys[partition] ?? key
      number += 1
    }
    return keys.compactMap(\.self)
  }

  private static func encoded(_ request: Request) -> Bytes {
    var writer = ByteWriter()
    request.encode(into: &writer)
    return writer.take()
  }

  /// Returns a conditional put of 1 MiB, which must look up the existing record.
  private static func put(_ key: Bytes) -> Bytes {
    let value = Bytes([UInt8](repeating: 7, count: Limits.valueBytes))
    let body = CommandBody.mutate(
      keyspace: .default, key: key, .put(value: value, condition: .ifPresent))
    var writer = ByteWriter()
    let command = Command(session: .none, body: body)
    command.encode(into: &writer)
    return encoded(Request(.mutate(command, encoded: writer.take())))
  }

  /// Returns a read request that occupies 256 KiB.
  private static func get(_ key: Bytes) -> Bytes {
    let padding = [UInt8](repeating: 1, count: Limits.keyBytes - 16)
    let keys = (0..<64).map { Bytes(key.array + padding + [$0]) }
    return encoded(
      Request(.read(.multiGet(keyspace: .default, keys: keys)), deadline: .seconds(60)))
  }

  /// A client workload in which `writes` percent of the requests are writes.
  private struct Load {
    let writes: Int
    /// The leader and the encoded requests for each key.
    let requests: [(leader: Int, put: Bytes, get: Bytes)]
    private var sent = 0
    private var written = 0

    init(_ cluster: TestCluster, _ keys: [Bytes], writes: Int) {
      self.writes = writes
      requests = keys.map {
        (cluster.leader(of: $0) ?? 0, NodeMemoryTests.put($0), NodeMemoryTests.get($0))
      }
    }

    /// Sends one burst of requests that includes `count` writes. Each request goes to its key's
    /// leader.
    mutating func send(writes count: Int, to cluster: TestCluster) throws {
      var batches = cluster.nodes.map { _ in [(ConnectionID, UInt32, Bytes)]() }
      let end = written + count
      while written < end {
        let isWrite = sent * writes / 100 != (sent + 1) * writes / 100
        sent += 1
        if isWrite { written += 1 }
        let request = requests[(isWrite ? written : sent) % requests.count]
        // Each request arrives in its own buffer.
        let payload = (isWrite ? request.put : request.get).detached()
        let client = ConnectionID(1 + UInt64(sent) % NodeMemoryTests.connections)
        batches[request.leader].append((client, UInt32(sent), payload))
      }
      for (node, batch) in batches.enumerated() { try cluster.send(node, batch) }
      try cluster.deliver()
    }
  }

  /// Five percent of the requests are writes.
  @Test(.fullOnly) func aNodeHoldsNoMoreThanItsBound() throws {
    let cluster = try TestCluster(partitions: Self.partitions)
    try cluster.run(milliseconds: 500)
    // Half of the load goes to partitions that the first node leads.
    let all = keys(cluster)
    let own = all.filter { cluster.leader(of: $0) == 0 }
    let others = all.filter { cluster.leader(of: $0) != 0 }
    try #require(own.count >= 8)
    for key in own {
      let value = Bytes([UInt8](repeating: 7, count: Limits.valueBytes))
      let done = try cluster.roundTrip(0, cluster.put(key, value), timeout: 200)
      guard case .applied? = done else {
        Issue.record("the put failed: \(String(describing: done))")
        return
      }
    }
    var load = Load(
      cluster, others.indices.flatMap { [own[$0 % own.count], others[$0]] }, writes: 5)
    // The node's entries first wait for record lookups on disk, and then its disk stalls.
    let node = cluster.nodes[0]
    node.holdsLookups = true
    try load.send(writes: 20, to: cluster)
    try cluster.run(milliseconds: 20)
    node.isDiskStuck = true
    for _ in 0..<5 {
      try load.send(writes: 40, to: cluster)
      try cluster.run(milliseconds: 10)
    }
    let held = HeldMemory.of(
      node.core, node.stuckWrites, node.driver.state.applies.lookups, node.lookedUp)
    #expect(
      held <= Self.bound, "the node holds \(held >> 20) MiB, but the limit is \(Self.bound >> 20)")
    // The load must be high enough to test the bound.
    #expect(held > Self.bound / 3, "\(held >> 20) MiB")
  }
}
