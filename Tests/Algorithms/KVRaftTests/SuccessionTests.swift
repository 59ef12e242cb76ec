import KVBase
import Testing

@testable import KVRaft

/// Who takes over from a leader that gives leadership up, and who must not become one.
@Suite struct SuccessionTests {
  /// Of three, leads in term 1. 3 holds everything; 2 needs a snapshot.
  private func whereFollower2NeedsASnapshot() throws -> Solo {
    var solo = Solo()
    solo.leadAndCommit()
    for _ in 0..<5 { try solo.propose() }
    solo.turn()
    let last = solo.core.lastIndex
    solo.acknowledge(last, from: 3)
    solo.sync()
    _ = solo.core.nextToApply(maxBytes: .max)
    solo.core.applied(through: last)
    solo.core.compacted(through: last)
    let out = solo.receive(
      .appendResponse(
        .init(
          outcome: .rejected(previousIndex: LogIndex(2), hint: LogIndex(1), hintTerm: Term(1)),
          round: 0)), term: 1, from: 2)
    #expect(out.snapshotsNeeded == [r(2)])
    return solo
  }

  private func says(
    _ condition: FollowerCondition, _ replica: UInt32, _ solo: inout Solo
  ) {
    solo.receive(
      .heartbeatResponse(.init(round: 0, condition: condition)), term: 1, from: replica)
  }

  private func stepDown(_ solo: inout Solo) -> RaftOutputs {
    solo.core.stepDown(now: solo.now, into: &solo.out)
    return solo.turn()
  }

  @Test func section3_10_oneThatNeedsASnapshotIsNotAskedToCampaign() throws {
    var solo = try whereFollower2NeedsASnapshot()
    says(.unhealthy, 3, &solo)
    #expect(stepDown(&solo).timeoutNowTargets == [r(3)])
    // Nor where nobody else is there.
    solo = try whereFollower2NeedsASnapshot()
    for _ in 0..<12 {
      says([], 2, &solo)
      solo.tick(at: solo.core.nextDeadline)
    }
    #expect(solo.core.role == .leader)
    #expect(stepDown(&solo).timeoutNowTargets == [])
  }

  /// It would lose: a majority holds more.
  @Test func section5_4_1_oneThatLacksWhatIsCommittedIsNotAskedToCampaign() throws {
    var solo = Solo()
    solo.leadAndCommit()
    let index = try solo.propose()
    solo.turn()
    solo.sync()
    solo.acknowledge(index, from: 3)
    #expect(solo.core.commitIndex == index)
    says(.unhealthy, 3, &solo)
    #expect(stepDown(&solo).timeoutNowTargets == [r(3)])
  }

  @Test func aFitOneIsAskedBeforeOneThatIsNot() throws {
    var solo = Solo()
    solo.leadAndCommit()
    says(.unhealthy, 2, &solo)
    #expect(stepDown(&solo).timeoutNowTargets == [r(3)])
  }

  /// Its disk does nothing any more; the votes are on their way.
  @Test(arguments: [RaftRole.preCandidate, .candidate]) func aCandidateThatStepsDownDoesNotLead(
    role: RaftRole
  ) {
    var solo = Solo()
    solo.tick(at: solo.core.nextDeadline)
    if role == .candidate {
      solo.receive(.voteResponse(.init(isPreVote: true, granted: true)), term: 1, from: 2)
      solo.sync()
    }
    #expect(solo.core.role == role)
    let deadline = solo.core.nextDeadline
    _ = stepDown(&solo)
    for voter in [2, 3] as [UInt32] {
      solo.receive(
        .voteResponse(.init(isPreVote: role == .preCandidate, granted: true)), term: 1,
        from: voter)
    }
    #expect(solo.core.role == .follower)
    // It tries again when it would have.
    #expect(solo.core.nextDeadline == deadline)
    solo.tick(at: deadline)
    #expect(solo.core.role == .preCandidate)
  }
}
