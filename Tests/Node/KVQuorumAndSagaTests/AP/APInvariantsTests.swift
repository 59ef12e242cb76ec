import KVBase
import KVCommand
import KVLeaderless
import KVLog
import KVNodeContract
import KVState
import KVWire
import Testing

@testable import KVAPEngine

@Suite struct APInvariantsTests {
  /// One replica of three, with the parts of an engine that the invariants relate it to.
  private struct Engine {
    var replica: APReplica
    var shared: APSharedState
    var active = ActivePartitions()

    init(stable: UInt64 = 0) throws {
      var random = SeededRandom(seed: 1)
      shared = APSharedState(at: Now(instant: .zero, wallMilliseconds: 0), random: &random)
      var stored = APStatus(partition: PartitionID(0))
      stored.stable = HybridTime(stable)
      stored.fence = HybridTime(5)
      let voters = (1...3).map { ReplicaID(node: NodeID($0)) }
      let set = try #require(QuorumSet(ReplicaSet(epoch: Epoch(1), voters: voters), own: NodeID(1)))
      replica = APReplica(stored, in: set, since: .zero, random: &random)
    }

    var broken: String? {
      APInvariants.brokenInvariant(of: [replica], scheduledBy: active, sharing: shared)
    }

    /// Starts a request without notifying `active`.
    mutating func start(_ body: APRequest.Body) {
      let request = APRequest(
        body: body, settings: APSettings(), level: .one, deadline: .distantFuture, terms: .none)
      let status = NodeStatus(TestCluster.configuration(1, of: 3, partitions: 1))
      var outputs = NodeOutputs()
      let isServed = replica.request(
        request, from: .sagaStep(1), using: &shared, given: status, into: &outputs)
      #expect(isServed)
    }
  }

  private let name = KeyName(KeyspaceID(9), "k")

  @Test func aStableTimeAboveTheFenceIsReported() throws {
    #expect(try Engine(stable: 5).broken == nil)
    #expect(try Engine(stable: 6).broken?.contains("above the write fence") == true)
  }

  @Test func aReplicaAtTheIndexOfAnotherPartitionIsReported() throws {
    let engine = try Engine()
    let broken = APInvariants.brokenInvariant(
      of: [nil, engine.replica], scheduledBy: engine.active, sharing: engine.shared)
    #expect(broken?.hasSuffix("the replica is at index 1") == true)
  }

  @Test func aWriteThatNothingWouldAdvanceIsReported() throws {
    var engine = try Engine()
    engine.start(.write(name, "value"))
    #expect(engine.broken?.hasSuffix("clock responses do not wake the replica") == true)
    engine.active.waiting.insert(0)
    #expect(engine.broken?.hasSuffix("ticks skip the replica") == true)
    engine.active.touch(0)
    #expect(engine.broken == nil)
  }

  @Test func aMultiGetThatReadsNoKeyIsReported() throws {
    var engine = try Engine()
    engine.active.touch(0)
    engine.start(.multiGet([name]))
    #expect(engine.broken == nil)
    engine.start(.multiGet([]))
    #expect(engine.broken?.hasSuffix("is unfinished, but reads no key") == true)
  }

  @Test func aQueueThatDiffersFromTheUnsentWritesIsReported() {
    #expect(APInvariants.brokenQueue([2, 1], unsent: [1, 2]) == nil)
    #expect(APInvariants.brokenQueue([1], unsent: [1, 2]) != nil)
    #expect(APInvariants.brokenQueue([1, 1], unsent: [1]) != nil)
  }

  /// A replica that returns to the node continues from the sequence number in the saved status. If
  /// a record were still to be applied, the state would skip the returning replica's first record.
  @Test func aReplicaThatLeftIsNotClearedBeforeItsLastRecordIsApplied() {
    var random = SeededRandom(seed: 1)
    var shared = APSharedState(at: Now(instant: .zero, wallMilliseconds: 0), random: &random)
    var stored = APStatus(partition: PartitionID(0))
    stored.latest = HybridTime(5)
    var replica = APReplica(stored, in: QuorumSet(left: NodeID(1)), since: .zero, random: &random)
    var batch = LogBatch()
    var outputs = NodeOutputs()
    replica.leave()
    // The second check of the map comes while the first record is durable but not yet applied.
    for sequence: UInt64 in 1...2 {
      replica.clear(asOf: Epoch(1))
      replica.flush(into: &batch, fragmentBytes: LeaderlessLimits.recordBytes)
      guard batch.take(maxBytes: .max) != nil else { continue }
      replica.persisted(through: sequence, end: .zero, using: &shared, into: &outputs)
    }
    stored.latest = .zero
    stored.sequence = 1
    let status = NodeStatus(TestCluster.configuration(1, of: 1, partitions: 1))
    replica.applied(stored, using: &shared, given: status, into: &outputs)
    #expect(replica.isCleared)
    #expect(outputs.apApplies.flatMap(\.batches).last?.sequence == replica.appliedStatus.sequence)
  }

  @Test func aCounterThatDiffersFromItsSumIsReported() throws {
    var waiting = try Engine()
    waiting.shared.usage.waitingWriteBytes.add(7)
    #expect(waiting.broken == "the counter of bytes of waiting writes is 7, but their sum is 0")
    var inFlight = try Engine()
    inFlight.shared.inFlight.sent(9, to: NodeID(2))
    #expect(inFlight.broken?.hasSuffix("is 9, but their sum is 0") == true)
  }
}
