import KVBase
import Testing

@testable import KVRaft

/// Pauses and queued data explain a peer's silence, but confirm nothing.
@Suite struct SilenceTests {
  private func follower() -> Solo {
    var solo = Solo(log: [1])
    solo.receive(.heartbeat(round: 7), term: 1, from: 2)
    return solo
  }

  private func leaderWithALease() -> Solo {
    var solo = Solo()
    solo.leadAndCommit()
    _ = solo.core.nextToApply(maxBytes: 1 << 20)
    solo.core.applied(through: solo.core.commitIndex)
    let round = solo.tick(at: solo.core.nextDeadline).heartbeats[0].heartbeat.round
    solo.receive(.heartbeatResponse(.init(round: round)), term: 1, from: 2)
    #expect(solo.core.leaseRead(now: solo.now) != nil)
    return solo
  }

  /// Returns the milliseconds until the role changes, or `limit`.
  private func stream(to solo: inout Solo, from node: UInt32, limit: UInt64 = 5_000) -> UInt64 {
    let role = solo.core.role
    let start = solo.now
    while solo.core.role == role, solo.now - start < .milliseconds(limit) {
      solo.now = solo.now + .milliseconds(10)
      solo.core.noteBulkData(from: NodeID(node), at: solo.now, into: &solo.out)
      solo.core.noteSignOfLife(of: NodeID(node), at: solo.now)
      #expect(solo.tick(at: solo.now).readiness.isEmpty)
    }
    return (solo.now - start).milliseconds
  }

  @Test(arguments: [(2, 2_090...2_400), (3, 300...600)] as [(UInt32, ClosedRange<UInt64>)])
  func onlyTheLeadersDataDelaysAnElection(node: UInt32, expected: ClosedRange<UInt64>) {
    var solo = follower()
    let time = stream(to: &solo, from: node)
    #expect(expected.contains(time))
  }

  @Test func aWaitingFollowerConfirmsNoRoundAndWithholdsNoVote() {
    var solo = follower()
    solo.now = solo.now + .milliseconds(200)
    solo.core.noteBulkData(from: NodeID(2), at: solo.now, into: &solo.out)
    #expect(solo.turn().to(2).map(\.message.body) == [.heartbeatResponse(.init(round: 0))])
    #expect(solo.core.age(now: solo.now) == nil)
    let out = solo.receive(.vote(1, 1, pre: true), term: 2, from: 3)
    #expect(out.voteResponse?.response.granted == true)
  }

  @Test func nothingDelaysTheFailoverFromADeadProcess() {
    var solo = follower()
    solo.core.nodeUnreachable(NodeID(2), now: solo.now)
    solo.now = solo.now + .milliseconds(100)
    solo.core.exclude(LocalPause(length: .milliseconds(100), end: solo.now))
    let time = stream(to: &solo, from: 2)
    #expect(time <= 40)
  }

  @Test func aFollowersDataDelaysCheckQuorumButConfirmsNothing() throws {
    var solo = leaderWithALease()
    _ = try solo.askToRead()
    _ = stream(to: &solo, from: 2, limit: 1_000)
    #expect(solo.core.role == .leader && solo.core.leaseRead(now: solo.now) == nil)
    #expect(try #require(solo.core.age(now: solo.now)) >= .seconds(1))
    let rest = stream(to: &solo, from: 2)
    #expect(rest <= 1_100)
  }

  @Test(arguments: [false, true]) func aCandidateAwaitsALiveVoterUnlessOneRefused(isSplit: Bool) {
    var solo = follower()
    solo.receive(.timeoutNow, term: 1, from: 2)
    solo.sync()
    if isSplit {
      solo.receive(.voteResponse(.init(isPreVote: false, granted: false)), term: 2, from: 3)
    }
    let time = stream(to: &solo, from: 2)
    #expect((isSplit ? 300...600 : 2_000...2_700).contains(time))
  }

  @Test func aVoterAwaitsItsCandidateBehindData() {
    var solo = Solo(log: [1])
    solo.receive(.vote(1, 1), term: 2, from: 2)
    solo.sync()
    let time = stream(to: &solo, from: 2)
    #expect((2_090...2_400).contains(time))
  }

  @Test(arguments: [false, true]) func aPauseMovesOnlyAnEarlierTimeout(isHeardFirst: Bool) {
    var solo = follower()
    solo.now = solo.now + .seconds(5)
    if isHeardFirst { solo.receive(.heartbeat(), term: 1, from: 2) }
    let deadline = solo.core.nextDeadline
    solo.core.exclude(LocalPause(length: .seconds(5), end: solo.now))
    #expect(solo.core.nextDeadline == deadline + .seconds(isHeardFirst ? 0 : 5))
  }

  @Test func aPauseCountsAgainstTheLeaseAndTheAgeButNotAgainstFollowers() throws {
    var solo = leaderWithALease()
    solo.now = solo.now + .seconds(5)
    solo.core.exclude(LocalPause(length: .seconds(5), end: solo.now))
    #expect(solo.core.leaseRead(now: solo.now) == nil)
    #expect(try #require(solo.core.age(now: solo.now)) >= .seconds(5))
    solo.tick(at: solo.now + .milliseconds(290))
    #expect(solo.core.role == .leader)
    solo.tick(at: solo.now + .milliseconds(10))
    #expect(solo.core.role == .follower)
  }

  @Test func aLargeProbeIsRepeatedWithoutItsEntries() throws {
    var solo = Solo()
    solo.lead()
    try solo.propose(String(repeating: "x", count: 32 << 10))
    let counts = (0..<3).flatMap { _ in
      solo.now = solo.now + .milliseconds(30)
      let out = solo.receive(.heartbeatResponse(.init(round: 0)), term: 1, from: 2)
      return out.appends.map(\.request.entries.count)
    }
    #expect(counts == [2, 0, 0])
    // The response to an empty probe shows that the entries were lost.
    #expect(solo.acknowledge(.zero, from: 2).appends.map(\.request.entries.count) == [2])
  }
}
