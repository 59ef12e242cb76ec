import KVBase
import KVCommand
import KVWire
import Testing

@testable import KVClusterReports

@Suite struct FailureToleranceTests: ClusterSamples {
  /// Five nodes in the zones a, b, c, a and b.
  private func fiveNodes(_ partitions: [[UInt32]], down: [Int] = []) -> ClusterStatus {
    var members = (1...5).map(Self.member)
    for (at, zone) in "abcab".enumerated() { members[at].zone = String(zone) }
    let sets = ([[1, 2, 3, 4, 5]] + partitions).map { nodes in
      ReplicaSet(epoch: Epoch(1), voters: nodes.map { ReplicaID(node: NodeID($0)) })
    }
    var found = status(
      ClusterMap(forming: 9, members: members, replicaSets: sets, defaultMode: .cp))
    for node in down { found.rows[node - 1].report = nil }
    return found
  }

  private let spread: [[UInt32]] = [[1, 2, 3], [3, 4, 5], [1, 3, 5], [2, 3, 4]]

  private func tolerance(_ status: ClusterStatus) -> String? {
    status.json()["failure_tolerance"]?.line
  }

  private func expected(_ nodes: Int, zones: String = "", stopped: Int = 0) -> String {
    let names = zones.map { "\"\($0)\"" }.joined(separator: ",")
    return #"{"nodes":\#(nodes),"zones":[\#(names)],"partitions_without_majority":\#(stopped)}"#
  }

  @Test func theReplicasDecideAndNotTheNumberOfNodes() {
    #expect(tolerance(fiveNodes(spread)) == expected(1, zones: "abc"))
    let everywhere = [[UInt32]](repeating: [1, 2, 3, 4, 5], count: 4)
    #expect(tolerance(fiveNodes(everywhere)) == expected(2, zones: "abc"))
    #expect(tolerance(fiveNodes(spread, down: [4])) == expected(0, zones: "a"))
    #expect(tolerance(fiveNodes(spread, down: [4, 5])) == expected(0, stopped: 1))
  }

  @Test func aZoneWithTwoReplicasOfAPartitionCannotFail() {
    #expect(
      FailureTolerance(fiveNodes([[1, 3, 4]] + spread.dropFirst())).text
        == "Failure tolerance: any 1 node can fail without stopping a partition. The loss of zone "
        + "b or c stops no partition. The loss of zone a stops partitions.")
  }

  @Test func twoZonesThatBothHaveMajoritiesGetAWarning() {
    var twoZones = fiveNodes(spread)
    for (at, zone) in "aaabb".enumerated() { twoZones.view.map.members[at].zone = String(zone) }
    #expect(FailureTolerance(twoZones).text.contains("the loss of neither zone a nor zone b"))
    twoZones.view.map.members[3].zone = "a"
    #expect(!FailureTolerance(twoZones).text.contains("Warning"))
  }

  @Test func aDeadZoneIsNotSpare() {
    #expect(tolerance(fiveNodes(spread, down: [1, 4])) == expected(0))
  }

  @Test func followersWithoutALinkCannotReplaceTheirLeader() {
    var cut = status(map())
    cut.rows[1].report?.peers = [.init(node: NodeID(3), link: .lost, sinceMilliseconds: 9000)]
    #expect(tolerance(cut) == expected(0))
    #expect(FailureTolerance(cut).text.contains("Without a link"))
    let safe = (1...3).map { StopSafety(.node(NodeID($0)), cut, earlier: cut, unfit: []).isSafe }
    #expect(safe == [false, true, true])
  }

  @Test func aNodeWithSeveralBrokenLinksCountsAsOneFailure() {
    var cut = fiveNodes([[UInt32]](repeating: [1, 2, 3, 4, 5], count: 4))
    cut.rows[0].report?.peers = (3...5).map {
      .init(node: NodeID($0), link: .lost, sinceMilliseconds: 9000)
    }
    #expect(tolerance(cut) == expected(1, zones: "ac"))
  }

  @Test func aNodeThatIsNotReadyIsUnfit() {
    var row: ClusterStatus.Row = status(map()).rows[0]
    var health = HealthReport(
      node: row.node.node, groupsWithLeader: 3, groups: 3, isShuttingDown: false)
    #expect(!row.isUnfit(given: health) && row.isUnfit(given: nil))
    row.report?.waitsFor = "the cluster version must be raised"
    #expect(row.isUnfit(given: health))
    row.report?.waitsFor = ""
    health.isShuttingDown = true
    #expect(row.isUnfit(given: health))
  }

  @Test func laggingAndUnfitReplicasDoNotCount() {
    var ahead = status(map())
    let earlier = ahead.commits
    for at in 0..<2 { ahead.rows[at].report?.groups[2].commit = LogIndex(7) }
    #expect(tolerance(ahead) == expected(0))
    ahead.earlierCommits = earlier
    #expect(tolerance(ahead) == expected(1))
    ahead.rows[1].isUnfit = true
    #expect(tolerance(ahead) == expected(0))
  }
}
