import KVBase
import KVLog
import KVState
import Testing

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// A new replica catches up through configurations that list an earlier replica on its node. If it
/// restarts meanwhile, it must not adopt that replica's ID, because it lacks its votes and entries.
@Suite struct ReplicaIdentityTests {
  private let group = GroupID(1)
  private let new = ReplicaID(node: NodeID(1), ordinal: 9)

  /// Entry 2 names the lost replica as a voter; entry 5 adds the new one.
  private func recovered(through last: UInt64) -> NodeRecovery.Group {
    let voters = [WorkerBench.own, WorkerBench.other]
    let empty = GroupConfiguration(voters: [], learners: [new])
    let configurations = [
      IndexedConfiguration(index: .zero, configuration: empty),
      IndexedConfiguration(index: LogIndex(2), configuration: .init(voters: voters)),
      IndexedConfiguration(
        index: LogIndex(5), configuration: .init(voters: voters, learners: [new])),
    ]
    var found = NodeRecovery.Group(
      new: group, generation: Generation(1), configuration: empty, map: nil)
    found.log = RecoveredLog(
      hardState: HardState(term: Term(1)), generation: Generation(1), baseIndex: .zero,
      baseTerm: .zero, lastIndex: LogIndex(last),
      termRuns: [TermRun(term: Term(1), firstIndex: LogIndex(1))],
      configurations: configurations.filter { $0.index <= LogIndex(last) })
    found.status.appliedIndex = LogIndex(last)
    found.status.appliedTerm = Term(1)
    return found
  }

  @Test(arguments: [1, 3, 6] as [UInt64]) func aNewReplicaKeepsItsIDAcrossARestart(last: UInt64) {
    #expect(recovered(through: last).identity(on: NodeID(1)) == new)
  }

  @Test func compactionKeepsAConfigurationThatListsTheNewReplica() {
    var bench = WorkerBench([recovered(through: 6)])
    func compactions(flushed index: UInt64) -> Int {
      let flushed = FlushedGroup(
        group: group, index: LogIndex(index), firstForFollowers: nil, firstForTransfers: nil)
      bench.feed(.flushed([flushed]))
      return bench.endTurn().asked.compactions.count
    }
    #expect(compactions(flushed: 4) == 0)
    #expect(compactions(flushed: 5) == 1)
  }
}
