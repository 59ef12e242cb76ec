import KVBase
import KVCommand
import KVLeaderless
import KVNodeContract
import KVState
import KVWire
import Testing

/// Requests to ap keyspaces, and their replies.
extension TestCluster {
  static let apKey: Bytes = "cart"

  static func withAPKeyspace(
    _ settings: APSettings = APSettings(), nodes: Int = 3, partitions: Int = 2,
    recentKeys: Int = ReplicaLimits().recentKeys,
    adjust: (inout NodeConfiguration) -> Void = { _ in }
  ) throws -> (TestCluster, KeyspaceID) {
    let cluster = try TestCluster(
      nodes: nodes, partitions: partitions, recentKeys: recentKeys, adjust: adjust)
    try cluster.run(milliseconds: 1500)
    return (cluster, try cluster.createAPKeyspace("carts", settings))
  }

  func createAPKeyspace(
    _ name: String, _ settings: APSettings, seenBy node: Int = 0
  ) throws -> KeyspaceID {
    let meta = try #require(leader(of: .meta, seenBy: node))
    let created = try roundTrip(
      meta, mutation(.meta(.createKeyspace(name: name, mode: .ap, quorum: settings))),
      timeout: 500)
    guard case .applied(.keyspace(let keyspace), _) = created else {
      throw TestFailure("\(String(describing: created))")
    }
    // Wait until every node's clock ceiling is durable.
    try run(milliseconds: 1500)
    return keyspace.id
  }

  /// Sends the puts to a node in one turn, and returns their streams.
  func sendPuts(
    _ keyspace: KeyspaceID, _ puts: [(key: Bytes, value: Bytes)],
    at node: Int, _ level: Consistency
  ) throws -> [UInt32] {
    try send(
      puts.map { put in
        var request = mutation(
          .mutate(keyspace: keyspace, key: put.key, .put(value: put.value)))
        request.consistency = level
        return request
      }, at: node)
  }

  func send(
    _ requests: [Request], at node: Int
  ) throws -> [UInt32] {
    let sent = requests.map { request in
      var writer = ByteWriter()
      request.encode(into: &writer)
      nextStream += 1
      return (ConnectionID(1), nextStream - 1, writer.take())
    }
    try send(node, sent)
    return sent.map(\.1)
  }

  func replies(_ streams: [UInt32], at node: Int) -> [Reply] {
    nodes[node].replies.filter { streams.contains($0.stream) }.map(\.reply)
  }

  /// Returns `count` keys of one partition.
  func keys(
    of partition: UInt16, _ count: Int, _ prefix: String = "key"
  ) -> [Bytes] {
    let group = GroupID(partition: PartitionID(partition))
    return Array(
      (0...).lazy.map { Bytes("\(prefix)-\($0)") }.filter { self.group(of: $0) == group }
        .prefix(count))
  }

  struct TestFailure: Error {
    var what: String
    init(_ what: String) { self.what = what }
  }

  func apPut(
    _ keyspace: KeyspaceID, _ value: Bytes?, at node: Int,
    _ level: Consistency, key: Bytes = apKey, terms: APRequestOptions? = nil, timeout: UInt64 = 2000
  ) throws -> Reply? {
    var request = mutation(
      .mutate(
        keyspace: keyspace, key: key, value.map { .put(value: $0) } ?? .delete(condition: .always)))
    request.consistency = level
    request.apOptions = terms
    return try roundTrip(node, request, timeout: timeout)
  }

  func apGet(
    _ keyspace: KeyspaceID, at node: Int, _ level: Consistency,
    key: Bytes = apKey, terms: APRequestOptions? = nil
  ) throws -> Reply? {
    try roundTrip(
      node,
      Request(.read(.get(keyspace: keyspace, key: key)), consistency: level, apOptions: terms),
      timeout: 2000)
  }

  static func values(_ reply: Reply?) throws -> [Bytes] {
    guard case .values(let found, _) = reply else {
      throw TestFailure("\(String(describing: reply))")
    }
    return found.values.compactMap(\.value)
  }

  static func receipt(_ reply: Reply?) throws -> APReceipt {
    switch reply {
    case .stored(let receipt), .values(_, let receipt): return receipt
    default: throw TestFailure("\(String(describing: reply))")
    }
  }

  static func failure(_ reply: Reply?) throws -> Failure {
    guard case .failed(let failure) = reply else {
      throw TestFailure("\(String(describing: reply))")
    }
    return failure
  }
}
