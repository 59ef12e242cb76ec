import KVBase
import KVCommand
import KVState
import KVWire
import Testing

@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct ContendedRunTests {
  @Test func aDecisionEndsTheRunBeforeIt() throws {
    let pair = try TwoPhaseCluster()
    func applied() throws -> UInt64 {
      let machines = pair.cluster.nodes[pair.coordinator].machines
      return try #require(machines.status(of: GroupID(1))).appliedIndex.rawValue
    }
    let before = try applied()
    let replies = try (0..<10).map { _ in try pair.begin(holding: .prepare) }
    try pair.release()
    #expect(replies.allSatisfy { $0()?.transactionResult != nil })
    #expect(try pair.stored() == "11 11")
    #expect(try applied() - before < 25)
  }
}
