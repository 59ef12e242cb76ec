import KVBase
import KVCommand
import KVWire
import Testing

@Suite struct AvailabilityTests {
  private let everyCPLevel = "linearizable quorum stale / linearizable quorum"

  private func expectVerdict(
    _ scenario: Scenario, _ state: String, _ text: String,
    sourceLocation: SourceLocation = #_sourceLocation
  ) {
    #expect(scenario.json["verdict"]?["state"] == .text(state), sourceLocation: sourceLocation)
    #expect(scenario.json["verdict"]?["text"] == .text(text), sourceLocation: sourceLocation)
  }

  @Test func anOpenHolderWithRoomAcceptsWritesInAllPartitions() {
    var scenario = Scenario(partitions: [[1, 2, 3], [3, 4, 5]], side: [5], leader: nil)
    scenario.holder = HolderReport()
    scenario.holder?.limitBytes = 4096
    #expect(scenario.levels(.ap) == "one:0.5 / one:0.5")
    scenario.holder?.state = .open
    #expect(scenario.levels(.ap) == "one:0.5 / one")
    scenario.holder?.bytes = 4000
    #expect(scenario.levels(.ap) == "one:0.5 / one:0.5")
  }

  @Test func everyLevelWorksInAHealthyCluster() {
    #expect(Scenario().levels(.cp) == everyCPLevel)
    #expect(Scenario().levels(.ap) == "all quorum one / all quorum one")
    expectVerdict(
      Scenario(), "healthy", "All 3 nodes are up. Every keyspace reads and writes at every level.")
  }

  @Test func anUnfinishedRestoreBlocksRequests() {
    #expect(Scenario(restore: .checking).levels(.cp) == "linearizable quorum stale / -")
    expectVerdict(
      Scenario(restore: .loading), "unavailable",
      "A restore is unfinished. The cp keyspaces cannot read or write. The ap keyspaces cannot"
        + " read or write.")
  }

  @Test func theMajoritySideLosesOnlyLevelAll() {
    let scenario = Scenario(side: [1, 2])
    #expect(scenario.levels(.cp) == everyCPLevel)
    #expect(scenario.levels(.ap) == "quorum one / quorum one")
    expectVerdict(
      scenario, "degraded",
      "No response from n3. The ap keyspaces read and write at level quorum.")
  }

  @Test func theMinoritySideKeepsStaleAndOne() {
    let scenario = Scenario(side: [3], leader: nil)
    #expect(scenario.levels(.cp) == "stale / -")
    #expect(scenario.levels(.ap) == "one / one")
    expectVerdict(
      scenario, "unavailable",
      "No response from n1, n2. No leader for 1 of 1 partitions. The cp keyspaces read at level"
        + " stale but cannot write. The ap keyspaces read and write at level one. If a majority of"
        + " the disks is permanently lost, use 'kvnode recover'.")
  }

  @Test func cpNeedsBothALeaderAndAMajority() {
    #expect(Scenario(side: [1]).levels(.cp) == "stale / -")
    #expect(Scenario(leader: nil).levels(.cp) == "stale / -")
    #expect(Scenario(leader: nil).levels(.ap) == "all quorum one / all quorum one")
  }

  @Test func sharesCountPartitions() {
    let scenario = Scenario(
      partitions: [[1, 2, 3], [1, 3, 4], [1, 4, 5], [3, 4, 5]], side: [1, 2])
    #expect(
      scenario.levels(.cp)
        == "linearizable:0.25 quorum:0.25 stale:0.75 / linearizable:0.25 quorum:0.25")
    #expect(scenario.levels(.ap) == "quorum:0.25 one:0.75 / quorum:0.25 one:0.75")
  }

  @Test func aSilentReplicaCountsIfTheCoordinatorReachesIt() {
    #expect(Scenario(side: [1], linked: [(2, .up)]).levels(.cp) == everyCPLevel)
    #expect(Scenario(side: [1], linked: [(2, .suspect)]).levels(.cp) == "stale / -")
  }

  @Test func jointQuorumsNeedTheOldAndTheNewReplicas() {
    var scenario = Scenario(side: [1, 3], move: ([1, 2, 4], .copying))
    #expect(scenario.levels(.ap) == "quorum one / quorum one")
    scenario.move?.stage = .joint
    #expect(scenario.levels(.ap) == "one / one")
    #expect(scenario.levels(.cp) == everyCPLevel)
    scenario.side = [1, 3, 4]
    #expect(scenario.levels(.ap) == "quorum one / quorum one")
  }

  @Test func anIsolatedReplicaThatJoinsOrLeavesOnlyReads() {
    for node: UInt32 in [3, 4] {
      #expect(Scenario(side: [node], move: ([1, 2, 4], .joint)).levels(.ap) == "one / -")
    }
    #expect(Scenario(side: [4], move: ([1, 2, 4], .copying)).levels(.ap) == "- / -")
  }

  @Test func aMovingRaftGroupUsesTheVotersThatItsLeaderReports() {
    var scenario = Scenario(side: [1, 3], move: ([1, 2, 4], .ready))
    #expect(scenario.levels(.cp) == "stale / -")
    scenario.reportedVoters = [1, 2, 3]
    #expect(scenario.levels(.cp) == everyCPLevel)
  }

  @Test func fullDisksStopOnlyWrites() {
    #expect(Scenario(full: [3]).levels(.cp) == everyCPLevel)
    #expect(Scenario(full: [3]).levels(.ap) == "all quorum one / quorum one")
    #expect(Scenario(full: [2, 3]).levels(.cp) == "linearizable quorum stale / -")
    #expect(Scenario(full: [2, 3]).levels(.ap) == "all quorum one / one")
    #expect(Scenario(full: [1, 2, 3]).levels(.ap) == "all quorum one / -")
  }

  @Test func aStalledDiskStoresNoWrite() {
    #expect(Scenario(stalled: [3]).levels(.ap) == "all quorum one / quorum one")
  }

  @Test func aNodeWithASkewedClockCoordinatesNoWrites() {
    #expect(Scenario(side: [3], quarantined: [3]).levels(.ap) == "one / -")
    #expect(Scenario(quarantined: [3]).levels(.ap) == "all quorum one / all quorum one")
  }

  @Test func aReplicaOnALostDiskDoesNotCountAlthoughItsNodeResponds() {
    #expect(Scenario(side: [1, 3], lostDisks: [3]).levels(.cp) == "stale / -")
    #expect(Scenario(side: [3], lostDisks: [3]).levels(.cp) == "- / -")
    #expect(Scenario(lostDisks: [3]).levels(.ap) == "quorum one / quorum one")
  }
}
