import KVBase
import KVCommand
import KVRaft
import KVState
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// Helpers that drive snapshot transfers of group 1 step by step.
extension WorkerBench {
  /// Creates a leader that has compacted the entries that its learner on node 2 needs, and runs it
  /// until it opens a snapshot.
  mutating func openImage() throws -> TransferID {
    let group = GroupID(1)
    feed(
      .addReplica(
        group, Self.own, ReplicaSet(epoch: Epoch(1), voters: [Self.own], learners: [Self.other])))
    lead()
    for _ in 0..<3 { _ = put() }
    lead()
    let report = try #require(report)
    feed(
      .flushed([
        FlushedGroup(
          group: group, index: report.applied, firstForFollowers: nil, firstForTransfers: nil)
      ]))
    #expect(try #require(self.report).base == report.applied)
    for _ in 0..<200 {
      tick()
      let (asked, batch) = endTurn()
      persisted(batch)
      for case .open(let transfer, group) in asked.snapshots { return transfer }
      for message in try asked.messages() where message.term == report.term {
        if let answer = Self.answer(to: message.body) { try receive(answer, term: report.term) }
      }
    }
    Issue.record("no snapshot was opened: \(String(describing: self.report))")
    throw CancellationError()
  }

  /// Returns the response of a learner with an empty log.
  private static func answer(to body: PeerMessage.Body) -> PeerMessage.Body? {
    switch body {
    case .raft(.append(let append)):
      let outcome = RaftMessage.AppendResponse.Outcome.rejected(
        previousIndex: append.previousIndex, hint: .zero, hintTerm: .zero)
      return .raft(.appendResponse(.init(outcome: outcome, round: append.round)))
    case .raft(.heartbeat(let heartbeat)):
      return .raft(.heartbeatResponse(.init(round: heartbeat.round)))
    default: return nil
    }
  }

  /// The last entry of the snapshot that node 2 offers, and its term.
  static let snapshot = (index: LogIndex(50), term: Term(2))

  /// Creates an empty follower of node 2 that has started to install a snapshot and waits for the
  /// first chunk.
  mutating func beginInstall() throws -> TransferID {
    feed(
      .addReplica(
        GroupID(1), Self.own, ReplicaSet(epoch: Epoch(1), voters: [Self.other, Self.own])))
    persisted(endTurn().batch)
    let (index, term) = Self.snapshot
    try receive(.snapshot(.offer(transfer: 4, index: index, term: term)), term: term)
    let (asked, batch) = endTurn()
    persisted(batch)
    guard case .beginInstall(let transfer, _, _)? = asked.snapshots.first else {
      Issue.record("the offer was not accepted")
      throw CancellationError()
    }
    step(transfer, .stepDone(problem: nil))
    return transfer
  }

  /// Delivers the snapshot's only chunk, and returns whether the worker installs it.
  mutating func receiveChunk() throws -> Bool {
    let chunk = SnapshotMessage.chunk(transfer: 4, sequence: 0, isLast: true, bytes: "chunk")
    try receive(.snapshot(chunk), term: Self.snapshot.term)
    return endTurn().asked.snapshots.contains { if case .installChunk = $0 { true } else { false } }
  }

  mutating func step(_ transfer: TransferID, _ step: SnapshotStep) {
    worker.snapshotStep(transfer, step, now: now, &outputs)
  }

  /// Returns the status of a single-voter group that has applied the entries through `index`.
  static func status(through index: LogIndex, term: Term) -> GroupStatus {
    var status = NodeRecovery.Group(
      new: GroupID(1), generation: Generation(1),
      configuration: GroupConfiguration(voters: [own]), map: nil
    ).status
    status.appliedIndex = index
    status.appliedTerm = term
    return status
  }
}
