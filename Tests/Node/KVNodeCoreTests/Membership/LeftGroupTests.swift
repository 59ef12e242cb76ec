import KVBase
import KVCommand
import KVRaft
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Tests reads at a replica that its group has removed, and messages with an implausible term.
@Suite struct LeftGroupTests {
  private let group = GroupID(1)

  /// Returns node 1's replica in a group of two, whose preferred leader is node 2.
  private func follower() throws -> WorkerBench {
    var bench = WorkerBench()
    bench.feed(
      .addReplica(
        group, WorkerBench.own,
        ReplicaSet(epoch: Epoch(1), voters: [WorkerBench.other, WorkerBench.own])))
    bench.persisted(bench.endTurn().batch)
    _ = bench.endTurn()
    return bench
  }

  private func entry(_ index: UInt64, _ configuration: GroupConfiguration) -> LogEntry {
    var writer = ByteWriter()
    configuration.encode(into: &writer)
    return LogEntry(
      index: LogIndex(index), term: Term(2), kind: .configuration, logTimeMilliseconds: 1,
      payload: writer.take())
  }

  /// A removed replica receives no more entries, so a waiting read could never be served.
  @Test func aWaitingReadFailsWhenItsReplicaLeavesTheGroup() throws {
    var bench = try follower()
    let waiting = bench.get(.session, after: LogIndex(100))
    #expect(bench.endTurn().asked.answers().isEmpty)
    let both = [WorkerBench.own, WorkerBench.other]
    let entries = [
      entry(1, GroupConfiguration(voters: [WorkerBench.other], outgoing: both)),
      entry(2, GroupConfiguration(voters: [WorkerBench.other])),
    ]
    let append = RaftMessage.AppendRequest(
      previousIndex: .zero, previousTerm: .zero, commit: LogIndex(1), round: 1, entries: entries)
    try bench.receive(.raft(.append(append)), term: Term(2))
    // The read keeps waiting, because the uncommitted removal may still be rolled back.
    let (asked, batch) = bench.endTurn()
    #expect(asked.answers().isEmpty)
    bench.persisted(batch)
    _ = bench.endTurn()
    let committed = RaftMessage.AppendRequest(
      previousIndex: LogIndex(2), previousTerm: Term(2), commit: LogIndex(2), round: 2,
      entries: [])
    try bench.receive(.raft(.append(committed)), term: Term(2))
    var answers = bench.endTurn().asked.answers()
    try expectNotReplica(answers[waiting])
    // A later read fails immediately.
    let late = bench.get(.session, after: LogIndex(100))
    answers = bench.endTurn().asked.answers()
    try expectNotReplica(answers[late])
  }

  private func expectNotReplica(_ reply: KVWire.Reply?) throws {
    guard case .failed(let failure)? = reply else {
      Issue.record("a removed replica did not refuse the read: \(String(describing: reply))")
      return
    }
    #expect(failure.reason == .notReplica && failure.notStarted)
    #expect(failure.leader == NodeID(2))
  }

  /// The maximum term has no successor, so a node that entered it could never hold another
  /// election.
  @Test(arguments: [UInt64.max, UInt64.max - 1])
  func aTermFarBeyondTheGroupsIsAProtocolViolation(term: UInt64) throws {
    var bench = try follower()
    for body in [
      PeerMessage.Body.raft(.heartbeat(.init(commit: .zero, round: 1))), .raft(.timeoutNow),
      .snapshot(.offer(transfer: 4, index: LogIndex(3), term: Term(2))),
    ] {
      #expect(throws: WireError.self) { try bench.receive(body, term: Term(term)) }
    }
    _ = bench.endTurn()
    #expect(try #require(bench.report).term == .zero)
    // A plausible term is accepted.
    try bench.receive(.raft(.heartbeat(.init(commit: .zero, round: 1))), term: Term(7))
    _ = bench.endTurn()
    #expect(try #require(bench.report).term == Term(7))
  }
}
