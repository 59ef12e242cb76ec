import KVBase
import Testing

@testable import KVRaft

/// Every log write waits in a queue for longer than an election timeout.
@Suite struct SlowDiskTests {
  @Test(arguments: [400, 1_500], 1...10 as ClosedRange<UInt64>)
  func aLeaderIsElectedAlthoughEveryVoteIsSlow(delay: UInt64, seed: UInt64) {
    var options = Cluster.Options()
    options.disk = delay...delay
    let cluster = Cluster(GroupConfiguration(1...3), seed: seed, options: options)
    cluster.startAll()
    let isLed = cluster.run(within: delay * 30) {
      cluster.hosts.contains { $0.core?.hasCommittedInOwnTerm ?? false }
    }
    let terms = cluster.hosts.compactMap { $0.core?.term.rawValue }.max() ?? 0
    #expect(isLed && terms <= 10, "\(terms) terms in \(cluster.now)")
    #expect(cluster.findings.isEmpty)
  }

  /// Once its own vote is durable, a candidate allows the other voters' disks just as much time.
  @Test func aCandidateKeepsItsTermUntilItsOwnVoteIsDurable() {
    var solo = Solo(log: [1])
    solo.sync()
    solo.tick(at: solo.core.nextDeadline)
    solo.receive(.voteResponse(.init(isPreVote: true, granted: true)), term: 2, from: 2)
    #expect(solo.core.role == .candidate)
    for _ in 0..<5 { solo.tick(at: solo.core.nextDeadline) }
    #expect(solo.core.role == .candidate && solo.core.term == Term(2))
    // It refuses a pre-vote, because a real vote would be durable even later.
    let answer = solo.receive(.vote(1, 1, pre: true), term: 3, from: 2).voteResponse
    #expect(answer?.response.granted == false)
    let asked = solo.now
    solo.sync()
    while solo.core.role == .candidate { solo.tick(at: solo.core.nextDeadline) }
    #expect(solo.core.role == .preCandidate && solo.now - asked >= .milliseconds(1_500))
  }

  /// One voter is dead, and the request to the other is lost with its connection.
  @Test func aCandidateThatWaitsForVotesRepeatsItsRequests() {
    var solo = Solo(log: [1])
    solo.sync()
    solo.tick(at: solo.core.nextDeadline)
    solo.receive(.voteResponse(.init(isPreVote: true, granted: true)), term: 2, from: 2)
    let stallEnd = solo.now + .seconds(5)
    while solo.now < stallEnd { solo.tick(at: solo.core.nextDeadline) }
    solo.sync()
    let asked = solo.now
    let again = solo.tick(at: solo.core.nextDeadline).voteRequests
    #expect(solo.now - asked <= solo.core.settings.electionTimeout * 2)
    #expect(again.map(\.send.to) == [r(2), r(3)])
    #expect(again.allSatisfy { !$0.request.isPreVote && $0.send.message.term == Term(2) })
    solo.receive(.voteResponse(.init(isPreVote: false, granted: true)), term: 2, from: 2)
    #expect(solo.core.role == .leader)
  }
}
