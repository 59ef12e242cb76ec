import KVBase
import KVCommand
import KVWire
import Testing

@testable import KVClientCore

@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  private let options = CallOptions(keyspace: "config")
  private let add = ClientOperation.mutate(key: "k", .add(delta: 1))

  @Test(arguments: [nil, ClientFault.unknownWriteFollowsName])
  func anUnknownWriteReachesTheNewKeyspace(fault: ClientFault?) {
    let cluster = FakeCluster.withReplacedKeyspace()
    cluster.answerAll { [unowned cluster] _ in
      let dropped = FakeCluster.failure(.unknownKeyspace, code: .notFound)
      return cluster.sentRequests.count == 1 ? .disconnect : .reply(dropped)
    }
    _ = FaultPlanting.with(fault: fault) { cluster.run(add, options) }
    #expect(cluster.sentKeyspaces.contains(8) == (fault != nil))
  }

  /// The Redis port runs a rejected command again in the new keyspace.
  @Test(arguments: [nil, ClientFault.dropHidesEarlierAttempt])
  func anUnknownRedisCallIsRejected(fault: ClientFault?) {
    let cluster = FakeCluster.withReplacedKeyspace(first: .disconnect)
    let increment = ClientOperation.redis(RedisCall(.pipeline, [["incr", "k"]]), PartitionID(5))
    let rejection = FaultPlanting.with(fault: fault) { cluster.rejection(increment, options) }
    #expect((rejection != nil) == (fault != nil))
  }

  @Test(arguments: [nil, ClientFault.plannedCallFollowsName])
  func aPlannedWriteReachesTheNewKeyspace(fault: ClientFault?) {
    let cluster = FakeCluster.withReplacedKeyspace()
    var options = options
    options.plannedKeyspace = KeyspaceID(7)
    _ = FaultPlanting.with(fault: fault) { cluster.run(add, options) }
    #expect(cluster.sentKeyspaces.contains(8) == (fault != nil))
  }
}
