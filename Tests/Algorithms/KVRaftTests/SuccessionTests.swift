import KVBase
import Testing

@testable import KVRaft

/// The choice of a successor when a leader steps down, and the replicas that must not be chosen.
@Suite struct SuccessionTests {
  /// Returns the leader of three replicas in term 1. Replica 3 has every entry, and 2 needs a
  /// snapshot.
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

  @Test func section3_10_aFollowerThatNeedsASnapshotIsNotAskedToCampaign() throws {
    var solo = try whereFollower2NeedsASnapshot()
    says(.unhealthy, 3, &solo)
    #expect(stepDown(&solo).timeoutNowTargets == [r(3)])
    // It is not chosen even if no other follower is available.
    solo = try whereFollower2NeedsASnapshot()
    for _ in 0..<12 {
      says([], 2, &solo)
      solo.tick(at: solo.core.nextDeadline)
    }
    #expect(solo.core.role == .leader)
    #expect(stepDown(&solo).timeoutNowTargets == [])
  }

  /// It would lose the election, because a majority has longer logs.
  @Test func section5_4_1_aFollowerThatLacksCommittedEntriesIsNotAskedToCampaign() throws {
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

  @Test func aHealthyFollowerIsPreferred() throws {
    var solo = Solo()
    solo.leadAndCommit()
    says(.unhealthy, 2, &solo)
    #expect(stepDown(&solo).timeoutNowTargets == [r(3)])
  }

  /// The candidate's disk stalls while the votes are in flight.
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
    // Its next election keeps the original deadline.
    #expect(solo.core.nextDeadline == deadline)
    solo.tick(at: deadline)
    #expect(solo.core.role == .preCandidate)
  }
}
