import KVBase
import Testing

@testable import KVRaft

/// The rounds for reads go only to the majority that responds first.
@Suite struct PromptVoterTests {
  /// Returns a leader whose last periodic round was confirmed by `order`.
  private func leader(of voters: ClosedRange<UInt32>, confirmedBy order: [UInt32]) -> Solo {
    var solo = Solo(of: GroupConfiguration(voters))
    solo.leadAndCommit()
    for _ in 0..<2 {
      let round = solo.tick(at: solo.core.nextDeadline).heartbeats[0].heartbeat.round
      for peer in order {
        solo.receive(.heartbeatResponse(.init(round: round)), term: 1, from: peer)
      }
    }
    return solo
  }

  @Test func aReadAsksOnlyTheFirstMajority() throws {
    var solo = leader(of: 1...5, confirmedBy: [5, 3, 2, 4])
    let ticket = try solo.askToRead()
    let asked = solo.turn().heartbeats
    #expect(asked.map(\.to) == [r(3), r(5)])
    let response = RaftMessage.Body.heartbeatResponse(.init(round: asked[0].heartbeat.round))
    #expect(solo.receive(response, term: 1, from: 3).reads.isEmpty)
    #expect(solo.receive(response, term: 1, from: 5).readiness.map(\.through) == [ticket])
  }

  @Test func aSilentVoterDelaysOnlyOneRound() throws {
    var solo = leader(of: 1...3, confirmedBy: [3, 2])
    let ticket = try solo.askToRead()
    #expect(solo.turn().heartbeats.map(\.to) == [r(3)])
    #expect(solo.core.nextDeadline == solo.now + .milliseconds(5))
    let again = solo.tick(at: solo.core.nextDeadline).heartbeats
    #expect(again.map(\.to) == [r(2), r(3)])
    #expect(solo.core.nextDeadline > solo.now)
    let response = RaftMessage.Body.heartbeatResponse(.init(round: again[0].heartbeat.round))
    #expect(solo.receive(response, term: 1, from: 2).readiness.map(\.through) == [ticket])
    _ = try solo.askToRead()
    #expect(solo.turn().heartbeats.map(\.to) == [r(2)])
  }

  @Test func readsAskAllVotersWhileNoBroadcastIsConfirmed() throws {
    var solo = leader(of: 1...3, confirmedBy: [3, 2])
    _ = try solo.askToRead()
    solo.turn()
    solo.tick(at: solo.core.nextDeadline)
    _ = try solo.askToRead()
    #expect(solo.turn().heartbeats.map(\.to) == [r(2), r(3)])
  }

  @Test func aNewConfigurationAsksAllVoters() throws {
    var solo = leader(of: 1...3, confirmedBy: [3, 2])
    _ = try solo.core.proposeConfiguration(
      voters: [r(1), r(2), r(4)], learners: [], wallMilliseconds: 0, now: solo.now, into: &solo.out)
    _ = try solo.askToRead()
    #expect(Set(solo.turn().heartbeats.map(\.to)) == [r(2), r(3), r(4)])
  }
}
