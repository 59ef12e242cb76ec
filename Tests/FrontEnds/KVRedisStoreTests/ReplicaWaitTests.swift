import KVBase
import KVClient
import KVClientCore
import KVCommand
import KVFrontEnd
import KVLeaderless
import KVRedisCommands
import KVWire
import Testing

@testable import KVRedisStore

/// WAIT and WAITAOF on three replicas. A majority acknowledges each write.
@Suite struct ReplicaWaitTests {
  private final class Replicas: ClusterAccess {
    /// The applied index of the nodes 1 to 3. The third applies one entry after each question.
    let applied = Locked<[UInt64]>([9, 9, 0])
    let requests = Locked(0)

    func perform(_ operation: ClientOperation, _: CallOptions, as _: FrontEndUser) async -> Outcome
    {
      requests.withLock { $0 += 1 }
      guard case .watch(let node, let watch) = operation else {
        var map = ClusterMap.empty
        map.keyspaces = [KeyspaceDescriptor(id: KeyspaceID(100), name: "redis", mode: .cp)]
        let voters: [ReplicaID] = (1...3).map { ReplicaID(node: NodeID($0)) }
        map.replicaSets = Array(repeating: ReplicaSet(epoch: Epoch(1), voters: voters), count: 3)
        return .map(ClusterView(map: map, leaders: []))
      }
      let index: UInt64 = applied.withLock { all in
        defer { if node == NodeID(3) { all[2] += 1 } }
        return all[Int(node.rawValue) - 1]
      }
      return .watch(
        watch.cursors.map {
          let isBehind: Bool = watch.hasMarks && $0.after.rawValue > index
          return WatchProgress($0.partition, isBehind ? .unavailable : .ok, through: $0.after)
        })
    }

    func createPinnedKeyspace(_: String, for _: FrontEndUser) async throws(KVError) {}
  }

  private let replicas = Replicas()
  private let caller: Caller

  init() throws { caller = try Fixture().caller() }

  private func record(_ outcome: Outcome, keyspace: UInt32 = 100) {
    caller.order.writes.withLock { $0.record(outcome, in: KeyspaceID(keyspace)) }
  }

  private func write(at index: UInt64, in partition: UInt16 = 0, keyspace: UInt32 = 100) {
    let receipt = KVWire.Receipt(
      served: .commit, node: NodeID(1), group: GroupID(partition: PartitionID(partition)),
      term: Term(1), index: LogIndex(index), replicas: 2)
    record(.applied(.done, receipt), keyspace: keyspace)
  }

  private func run(_ line: String, in keyspace: String = "redis") async throws -> String {
    let wait = try ReplicaWait(line.split(separator: " ").map { Bytes(String($0)) })
    return await wait.run(Requests(cluster: replicas, caller: caller), keyspace: keyspace).summary
  }

  @Test func aMajorityNeedsNoRequest() async throws {
    write(at: 3)
    #expect(try await [run("wait 1 0"), run("waitaof 1 1 0")] == [":1", "[:1 :1]"])
    #expect(replicas.requests.withLock { $0 } == 0)
  }

  @Test(arguments: [2, 5]) func theLastReplicaMustHaveEveryPartitionsWrite(wanted: Int) async throws
  {
    write(at: 3)
    write(at: 1, in: 1)
    #expect(try await run("wait \(wanted) 0") == ":2")
    #expect(replicas.applied.withLock { $0[2] } == 4)
    write(at: 9, in: 1)
    #expect(try await run("wait 0 0") == ":1")
  }

  @Test func aReplicaThatStaysBehindIsNotCounted() async throws {
    replicas.applied.withLock { $0 = [1 << 40, 1 << 40, 0] }
    write(at: 1 << 40)
    #expect(try await run("waitaof 0 2 30") == "[:1 :1]")
  }

  @Test func aWriteThatEndsLateDoesNotReplaceALaterOne() async throws {
    write(at: 8)
    write(at: 1)
    #expect(try await run("wait 2 0") == ":2")
    #expect(replicas.applied.withLock { $0[2] } == 9)
  }

  /// The partition may also have the connection's earlier writes in another keyspace.
  @Test func aWriteInADroppedKeyspaceKeepsItsCopies() async throws {
    write(at: 8, keyspace: 101)
    #expect(try await run("wait 2 0") == ":1")
  }

  @Test func aConnectionWithoutWritesCountsTheReplicasThatRespond() async throws {
    #expect(try await run("wait 2 0") == ":2")
    #expect(try await run("wait 2 0", in: "unused") == ":2")
  }

  @Test(arguments: [(0, true, ":0 [:0 :0]"), (2, true, ":1 [:1 :1]"), (2, false, ":1 [:0 :0]")])
  func anAPWriteCountsItsAcknowledgements(count: UInt32, isSynced: Bool, expected: String)
    async throws
  {
    let receipt = APReceipt(
      level: .one, node: NodeID(1), partition: PartitionID(0), version: .zero, clock: .zero,
      responders: (0..<count).map { NodeID($0 + 1) }, isSynced: isSynced)
    record(.stored(receipt))
    #expect(try await run("wait 2 0") + " " + run("waitaof 1 2 0") == expected)
  }

  @Test(arguments: ["wait x 0", "wait 1 -1", "wait 1 x", "waitaof 2 0 0", "waitaof 0 -1 0"])
  func invalidArgumentsAreRefused(line: String) async {
    await #expect(throws: CommandError.self) { try await run(line) }
  }
}
