import KVBase
import KVLeaderless
import KVLog
import KVNodeContract
import KVState
import Testing

@testable import KVAPEngine

@Suite struct APInvariantsTests {
  private func brokenInvariant(
    stable: UInt64 = 0, _ change: (inout APSharedState) -> Void = { _ in }
  ) -> String? {
    var random = SeededRandom(seed: 1)
    var node = APSharedState(ceiling: .zero, latest: .zero, &random)
    var status = APStatus(partition: PartitionID(0))
    status.stable = HybridTime(stable)
    status.fence = HybridTime(5)
    let replica = APReplica(status, QuorumSet(left: NodeID(1)), since: .zero, &random)
    change(&node)
    return APInvariants.brokenInvariant([replica], node)
  }

  @Test func aStableTimeAboveTheFenceIsReported() {
    #expect(brokenInvariant(stable: 5) == nil)
    #expect(brokenInvariant(stable: 6)?.contains("above the write fence") == true)
  }

  /// A replica that returns to the node continues from the sequence number in the saved status. If
  /// a record were still to be applied, the state would skip the returning replica's first record.
  @Test func aReplicaThatLeftIsNotClearedBeforeItsLastRecordIsApplied() {
    var random = SeededRandom(seed: 1)
    var node = APSharedState(ceiling: .zero, latest: .zero, &random)
    var status = APStatus(partition: PartitionID(0))
    status.latest = HybridTime(5)
    var replica = APReplica(status, QuorumSet(left: NodeID(1)), since: .zero, &random)
    var (batch, outputs) = (LogBatch(), NodeOutputs())
    replica.leave()
    // The second check of the map comes while the first record is durable but not yet applied.
    for sequence: UInt64 in 1...2 {
      replica.clear(asOf: Epoch(1))
      replica.flush(into: &batch, fragmentBytes: LeaderlessLimits.recordBytes)
      guard batch.take(maxBytes: .max) != nil else { continue }
      replica.persisted(sequence, end: .zero, &node, &outputs)
    }
    status.latest = .zero
    status.sequence = 1
    let host = NodeStatus(TestCluster.configuration(1, of: 1, partitions: 1))
    replica.applied(status, now: Now(instant: .zero, wallMilliseconds: 0), &node, host, &outputs)
    #expect(replica.isCleared)
    #expect(outputs.apApplies.flatMap(\.batches).last?.sequence == replica.status.sequence)
  }

  @Test func aCounterThatDiffersFromItsSumIsReported() {
    let waiting = brokenInvariant { $0.waitingBytes = 7 }
    #expect(waiting == "the counter of bytes of waiting writes is 7, but their sum is 0")
    let inFlight = brokenInvariant { $0.sent(9, to: NodeID(2)) }
    #expect(inFlight?.hasSuffix("is 9, but their sum is 0") == true)
  }
}
