import KVBase
import KVLog
import KVRaft
import Testing

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// The apply backlog of a node's followers is bounded per group and for the whole node.
@Suite struct BacklogBoundTests {
  private static let mebibyte = Bytes([UInt8](repeating: 7, count: 1 << 20))

  /// Returns a follower of node 2 with `count` committed but unapplied entries of 1 MiB.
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

  private static var turn: CPTurn {
    CPTurn(
      WorkerBench.configuration, firstTransfer: 1, now: Now(instant: .zero, wallMilliseconds: 0))
  }

  @Test func onlyAFullDiskMakesAFollowerReportBothFlags() {
    var turn = Self.turn
    turn.status.isUnderPressure = true
    var backlog = FollowerBacklog()
    let behind = follower(1, holding: UInt64(turn.status.backlogLimit >> 20) + 1)
    #expect(backlog.condition(of: behind, in: &turn) == .refusesEntries)
    #expect(backlog.condition(of: follower(1, holding: 0), in: &turn) == .unhealthy)
    turn.status.disk.level = .full
    #expect(backlog.condition(of: behind, in: &turn) == [.refusesEntries, .unhealthy])
  }

  @Test func theNodeLimitAppliesEvenIfNoGroupHasReachedItsOwn() {
    var turn = Self.turn
    let each: UInt64 = 6
    let groups = UInt32(NodeLimits.nodeBacklogBytes >> 20) / UInt32(each) + 1
    var full: [UInt32] = []
    var backlogs: [FollowerBacklog] = []
    for group in 1...groups {
      var backlog = FollowerBacklog()
      if backlog.condition(of: follower(group, holding: each), in: &turn).contains(.refusesEntries)
      {
        full.append(group)
      }
      backlogs.append(backlog)
    }
    #expect(full == [groups])
    // A follower without a backlog still accepts entries.
    var idle = FollowerBacklog()
    #expect(idle.condition(of: follower(groups + 1, holding: 0), in: &turn).isEmpty)
    // Closing another follower frees its share of the limit.
    backlogs[0].close(in: &turn)
    let last = backlogs.count - 1
    #expect(
      backlogs[last].condition(of: follower(groups, holding: each), in: &turn) == .refusesEntries)
    // The node's backlog must fall to half of its limit too.
    #expect(!backlogs[last].condition(of: follower(groups, holding: 1), in: &turn).isEmpty)
    for at in 1..<last / 2 { backlogs[at].close(in: &turn) }
    #expect(backlogs[last].condition(of: follower(groups, holding: 1), in: &turn).isEmpty)
  }
}
