import KVBase
import KVLog
import KVRaft
import Testing

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// What the followers of a node have to apply is bounded for each group, and for all together.
@Suite struct BacklogBoundTests {
  private static let mebibyte = Bytes([UInt8](repeating: 7, count: 1 << 20))

  /// Follows node 2, and has so many entries of 1 MiB committed and not applied.
  private func follower(_ group: UInt32, holding count: UInt64) -> RaftCore {
    let own = ReplicaID(node: NodeID(1))
    let leader = ReplicaID(node: NodeID(2))
    let outline = LogOutline(
      baseIndex: .zero, baseTerm: .zero, configuration: GroupConfiguration(voters: [own, leader]))
    var core = RaftCore(
      group: GroupID(group), id: own, settings: RaftSettings(),
      recovery: RaftRecovery(hardState: HardState(), outline: outline, appliedIndex: .zero),
      random: SeededRandom(seed: 1), now: .zero)
    let entries = (0..<count).map {
      LogEntry(
        index: LogIndex($0 + 1), term: Term(1), kind: .command, logTimeMilliseconds: 0,
        payload: Self.mebibyte)
    }
    var outputs = RaftOutputs()
    core.receive(
      RaftMessage(
        term: Term(1),
        body: .append(
          .init(
            previousIndex: .zero, previousTerm: .zero, commit: LogIndex(count), round: 1,
            entries: entries))), from: leader, now: .zero, into: &outputs)
    return core
  }

  @Test func onlyAFullDiskMakesAFollowerReportBothFlags() {
    var host = NodeStatus(WorkerBench.configuration)
    host.isUnderPressure = true
    var shared = CPSharedState(
      linearizableReads: .readIndex, snapshots: SnapshotBudget(firstTransfer: 1))
    var backlog = FollowerBacklog()
    let behind = follower(1, holding: UInt64(host.backlogLimit >> 20) + 1)
    #expect(backlog.condition(behind, host, &shared) == .refusesEntries)
    #expect(backlog.condition(follower(1, holding: 0), host, &shared) == .unhealthy)
    host.disk.level = .full
    #expect(backlog.condition(behind, host, &shared) == .all)
  }

  @Test func theNodesBoundHoldsWhereNoGroupHasReachedItsOwn() {
    let host = NodeStatus(WorkerBench.configuration)
    var shared = CPSharedState(
      linearizableReads: .readIndex, snapshots: SnapshotBudget(firstTransfer: 1))
    let each: UInt64 = 6
    let groups = UInt32(NodeLimits.nodeBacklogBytes >> 20) / UInt32(each) + 1
    var full: [UInt32] = []
    var backlogs: [FollowerBacklog] = []
    for group in 1...groups {
      var backlog = FollowerBacklog()
      if backlog.condition(follower(group, holding: each), host, &shared).contains(.refusesEntries)
      {
        full.append(group)
      }
      backlogs.append(backlog)
    }
    #expect(full == [groups])
    // One that holds little goes on.
    var idle = FollowerBacklog()
    #expect(idle.condition(follower(groups + 1, holding: 0), host, &shared).isEmpty)
    // Another one leaves: there is room again.
    backlogs[0].close(&shared)
    let last = backlogs.count - 1
    #expect(
      backlogs[last].condition(follower(groups, holding: each), host, &shared) == .refusesEntries)
    #expect(backlogs[last].condition(follower(groups, holding: 1), host, &shared).isEmpty)
  }
}
