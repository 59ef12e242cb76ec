import KVBase
import Testing

@testable import KVRaft

/// Any peer that can connect may send any term. A replica refuses a term far beyond its own,
/// because that could exhaust the terms.
@Suite struct TermBoundTests {
  private static let bodies: [RaftMessage.Body] = [
    .heartbeat(), .append(), .vote(9, 9), .vote(9, 9, transfer: true), .timeoutNow,
    .voteResponse(.init(isPreVote: false, granted: false)),
    .appendResponse(.init(outcome: .accepted(match: .zero), round: 0)),
    .heartbeatResponse(.init(round: 0)),
  ]

  @Test(arguments: bodies.indices)
  func aTermFarBeyondItsOwnIsNotEntered(at: Int) throws {
    var solo = Solo(log: [1])
    for term in [UInt64.max, UInt64.max - 1] {
      let out = solo.receive(Self.bodies[at], term: term, from: 2)
      #expect(solo.core.term == Term(1) && out.sends.isEmpty)
    }
    // It can still campaign, lead, and follow a correct leader.
    solo.lead()
    #expect(solo.core.term == Term(2))
    solo.receive(.heartbeat(), term: 3, from: 3)
    #expect(solo.core.term == Term(3) && solo.core.leader == r(3))
  }

  @Test func aTermIsEnteredUpToTheLongestJump() {
    var solo = Solo(log: [1])
    solo.receive(.heartbeat(), term: 2 + RaftLimits.termJump, from: 2)
    #expect(solo.core.term == Term(1))
    solo.receive(.heartbeat(), term: 1 + RaftLimits.termJump, from: 2)
    #expect(solo.core.term == Term(1 + RaftLimits.termJump))
  }

  /// The maximum cannot be exceeded in small steps either.
  @Test func noTermAboveTheHighestIsEntered() {
    let highest = RaftLimits.highestTerm
    var solo = Solo(log: [1], hardState: HardState(term: Term(highest - 1)))
    solo.receive(.heartbeat(), term: highest + 1, from: 2)
    #expect(solo.core.term == Term(highest - 1))
    solo.receive(.heartbeat(), term: highest, from: 2)
    #expect(solo.core.term == Term(highest))
  }

  @Test func aSnapshotOfATermFarBeyondItsOwnIsRefused() {
    var solo = Solo(log: [1])
    let isNeeded = solo.core.offeredSnapshot(
      from: r(2), term: Term(.max), index: LogIndex(9), snapshotTerm: Term(3), now: solo.now,
      into: &solo.out)
    #expect(!isNeeded && solo.core.term == Term(1))
  }
}
