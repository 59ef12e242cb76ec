import KVBase
import KVCommand
import KVLog
import KVRaft
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Tests nodes that are bootstrapping or rejoining a cluster.
@Suite struct ReadinessTests {
  /// A node that stopped after creating its replicas and before voting resumes from there. It needs
  /// no admission, and vouches for the empty nodes.
  @Test func aNodeThatStoppedBeforeItsFirstVoteResumesTheBootstrap() throws {
    let cluster = try TestCluster(down: 0..<3)
    let log = try TestCluster.makeLog(node: 1)
    for (at, set) in Bootstrap.replicaSets(cluster.nodes[0].configuration).enumerated() {
      let configuration = GroupConfiguration(voters: set.voters, learners: set.learners)
      try log.append([
        .reset(
          GroupID(UInt32(at)), generation: Generation(1), index: .zero, term: .zero,
          configuration: configuration)
      ])
    }
    try log.sync()
    let node = try TestNode(
      cluster.nodes[0].configuration, log: log.restart(), state: MemoryState(), now: cluster.now)
    try cluster.setUp(0, node)
    for at in 1..<3 { try cluster.setUp(at) }
    try cluster.run(milliseconds: 3_000)
    for node in cluster.nodes {
      #expect(node.map.isBootstrapped && node.map == cluster.nodes[0].map)
      #expect(node.map.members.map(\.directoryID) == [1000, 2000, 3000])
      #expect(node.fatal == nil)
    }
    // The node recovered its replicas instead of creating them again.
    #expect(cluster.nodes[0].begun.isEmpty)
    let leader = try #require(cluster.leader(of: "a"))
    guard case .applied? = try cluster.roundTrip(leader, cluster.put("a", "1"), timeout: 200) else {
      Issue.record("the cluster does not serve")
      return
    }
  }

  @Test func aNodeThatIsNotAdmittedIsNotReady() throws {
    let cluster = try TestCluster(down: 1..<3)
    try cluster.run(milliseconds: 1_000)
    #expect(cluster.nodes[0].replicas.isEmpty)
    guard case .admin(.health(let alone))? = try cluster.roundTrip(0, Request(.health)) else {
      Issue.record("health is not served")
      return
    }
    #expect(alone.groups == 0 && !alone.isReady)
    for at in 1..<3 { try cluster.setUp(at) }
    try cluster.run(milliseconds: 1_000)
    guard case .admin(.health(let formed))? = try cluster.roundTrip(0, Request(.health)) else {
      Issue.record("health is not served")
      return
    }
    #expect(formed.groups == 5 && formed.isReady)
  }

  private func waiting(_ cluster: TestCluster, _ at: Int) throws -> String {
    guard case .admin(.status(let report))? = try cluster.roundTrip(at, Request(.status)),
      case .admin(.health(let health))? = try cluster.roundTrip(at, Request(.health))
    else {
      Issue.record("status and health are not served")
      return ""
    }
    #expect(report.waitsFor == health.waitsFor)
    return report.waitsFor
  }

  @Test func aWaitingNodeReportsTheMissingPeersAndTheReasons() throws {
    let cluster = try TestCluster(down: 1..<3)
    try cluster.run(milliseconds: 5_000)
    let alone = try waiting(cluster, 0)
    #expect(
      alone.hasSuffix(
        "no connection to these nodes: n2 (connection refused at 127.0.0.1:7402), "
          + "n3 (connection refused at 127.0.0.1:7403)"),
      "\(alone)")
    // Refused clients get the same text, and the node logs it once.
    guard case .failed(let failure)? = try cluster.roundTrip(0, cluster.get("a")) else {
      Issue.record("the get was not refused")
      return
    }
    #expect(failure.reason == .starting && failure.message.hasSuffix(alone))
    #expect(cluster.nodes[0].notes == [alone])
    for at in 1..<3 { try cluster.setUp(at) }
    try cluster.run(milliseconds: 3_000)
    #expect(try waiting(cluster, 0).isEmpty)
    #expect(cluster.nodes[0].notes.last == "no longer waiting for other nodes")
    #expect(cluster.nodes[0].notes.count { $0 == alone } == 1)
  }

  @Test func aRefusedNodeReportsTheReason() throws {
    let cluster = try TestCluster(nodes: 3) { configuration in
      if configuration.node == NodeID(2) { configuration.partitions = 8 }
    }
    try cluster.run(milliseconds: 3_000)
    let refused = try waiting(cluster, 1)
    #expect(
      refused.contains("n1 (the peer rejected this node: nodes 2 and 1 were started with different")
    )
    #expect(
      refused.contains("n3 (the peer rejected this node: nodes 2 and 3 were started with different")
    )
  }

  @Test func theDriversReasonForAFailedDialIsReported() throws {
    let cluster = try TestCluster(down: 1..<3)
    cluster.unknownAddresses = ["127.0.0.1:7402": "the name has no address"]
    try cluster.run(milliseconds: 1_000)
    #expect(
      try waiting(cluster, 0).contains("n2 (the name has no address), n3 (connection refused"))
  }

  /// Covers a node that loses its majority while it runs, and one that restarts without a majority.
  @Test func aMemberWithoutAMajorityReportsTheMissingPeers() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 1_000)
    try cluster.setDown(1)
    try cluster.run(milliseconds: 2_000)
    #expect(try waiting(cluster, 0).isEmpty)
    try cluster.setDown(2)
    try cluster.run(milliseconds: 2_000)
    let text =
      "waiting for a majority of the nodes to become reachable; no connection to these nodes: "
      + "n2 (connection refused at 127.0.0.1:7402), n3 (connection refused at 127.0.0.1:7403)"
    #expect(try waiting(cluster, 0) == text)
    try cluster.restart(0)
    try cluster.run(milliseconds: 2_000)
    #expect(try waiting(cluster, 0) == text)
    func waits() -> [String] { cluster.nodes[0].notes.filter { !$0.hasPrefix("node ") } }
    #expect(waits() == [text])
    try cluster.restart(1)
    try cluster.run(milliseconds: 2_000)
    #expect(try waiting(cluster, 0).isEmpty)
    #expect(waits() == [text, "no longer waiting for other nodes"])
  }

  @Test(.fullOnly) func aLastingLossOfTheMajorityLogsTheRemedyOnce() throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1_000)
    for at in 1...2 { try cluster.setDown(at) }
    for count in [0, 1, 1] {
      try cluster.run(milliseconds: 20_000)
      #expect(cluster.nodes[0].warnings.count { $0.contains("kvnode recover") } == count)
    }
  }

  @Test func aVoterLagsOnlyWhileItCouldCatchUp() throws {
    let cluster = try TestCluster(partitions: 1)
    func lagging() -> [Int] {
      cluster.nodes.map { $0.core.laggingVoters(now: cluster.now.instant) }
    }
    try cluster.run(milliseconds: 1_000)
    #expect(lagging() == [0, 0, 0])
    let leader = try #require(cluster.leader(of: "a"))
    let slow = (leader + 1) % 3
    let other = (leader + 2) % 3
    try cluster.setDown(slow)
    try cluster.run(milliseconds: 1_000)
    _ = try cluster.roundTrip(leader, cluster.put("a", "1"), timeout: 200)
    try cluster.restart(slow)
    cluster.nodes[slow].holdsApplies = true
    try cluster.run(milliseconds: 1_000)
    #expect(lagging()[slow] > 0 && lagging()[leader] == 0)
    try cluster.restart(slow)
    try cluster.run(milliseconds: 1_000)
    #expect(lagging() == [0, 0, 0])
    for at in [slow, other] { try cluster.setDown(at) }
    try cluster.run(milliseconds: 7_000)
    #expect(lagging()[leader] == 0)
    try cluster.restart(leader)
    try cluster.run(milliseconds: 2_000)
    #expect(lagging()[leader] == 0)
  }

  @Test func nodesThatStartTogetherLogNoWait() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 3_000)
    for node in cluster.nodes {
      #expect(node.notes.allSatisfy { !$0.contains("no connection to") && !$0.contains("waiting") })
    }
  }

  @Test(arguments: Consistency.allCases)
  func writesHaveTheLevelsOfTheirKeyspace(_ level: Consistency) throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 1_000)
    let leader = try #require(cluster.leader(of: "a"))
    var request = cluster.put("a", "1")
    request.consistency = level
    let reply = try cluster.roundTrip(leader, request, timeout: 500)
    switch level {
    case .linearizable, .quorum:
      guard case .applied(.written, let receipt)? = reply else {
        Issue.record("\(level.name): \(String(describing: reply))")
        return
      }
      #expect(receipt.served == .commit)
    case .session, .stale, .one, .all:
      guard case .failed(let failure)? = reply else {
        Issue.record("\(level.name): \(String(describing: reply))")
        return
      }
      #expect(failure.code == .invalidArgument && failure.notStarted)
      #expect(failure.message.hasSuffix("use linearizable or quorum"))
    }
  }

  @Test(arguments: Consistency.allCases)
  func readsHaveTheLevelsOfTheirKeyspace(_ level: Consistency) throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 1_000)
    let leader = try #require(cluster.leader(of: "a"))
    let reply = try cluster.roundTrip(leader, cluster.get("a", level), timeout: 500)
    switch level {
    case .linearizable, .quorum, .session, .stale:
      guard case .read(.record, _)? = reply else {
        Issue.record("\(level.name): \(String(describing: reply))")
        return
      }
    case .one, .all:
      guard case .failed(let failure)? = reply else {
        Issue.record("\(level.name): \(String(describing: reply))")
        return
      }
      #expect(failure.code == .invalidArgument)
      #expect(failure.message.hasSuffix("use linearizable, quorum, session or stale"))
    }
  }

  /// A returning node is reconnected and caught up first. It gets leaderships back only once it is
  /// stable.
  @Test func leadershipReturnsOnlyToANodeThatHasBeenUpForAWhile() throws {
    let cluster = try TestCluster(partitions: 8)
    try cluster.run(milliseconds: 500)
    let preferring = cluster.nodes[1].map.replicaSets.enumerated().compactMap { at, set in
      set.voters.first?.node == NodeID(1) ? GroupID(UInt32(at)) : nil
    }
    #expect(preferring.count > 1)
    func ledByFirst() -> Int { preferring.count { cluster.leader(of: $0, seenBy: 1) == 0 } }
    #expect(ledByFirst() == preferring.count)
    try cluster.setDown(0)
    try cluster.run(milliseconds: 3_000)
    #expect(ledByFirst() == 0)
    try cluster.restart(0)
    for _ in 0..<18 {
      try cluster.run(milliseconds: 100)
      #expect(ledByFirst() == 0)
    }
    // Attempts that failed while the node was down have increased the back-off.
    for _ in 0..<20 where ledByFirst() < preferring.count { try cluster.run(milliseconds: 1_000) }
    #expect(ledByFirst() == preferring.count)
  }

  /// A link retries several times per second, but the reason is logged only once.
  @Test func theReasonForARefusedDialIsLoggedOnce() throws {
    let cluster = try TestCluster {
      // Node 3 was started for another cluster.
      if $0.node == NodeID(3) { $0.partitions = 8 }
    }
    try cluster.run(milliseconds: 10_000)
    let dials = cluster.dialed.filter { $0.from == 0 && $0.address == "127.0.0.1:7403" }
    #expect(dials.count > 3)
    for node in cluster.nodes {
      #expect(!node.warnings.isEmpty)
      #expect(Set(node.warnings).count == node.warnings.count, "\(node.warnings)")
    }
  }

  // MARK: Addresses

  /// A node started without peers has no address to advertise.
  @Test(.fullOnly) func aNodeWithoutAnAddressKeepsTheOneInTheMap() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 1_000)
    let map = cluster.nodes[0].map
    for at in 0..<3 {
      try cluster.restart(at) { $0.address = "" }
      try cluster.run(milliseconds: 3_000)
    }
    for node in cluster.nodes { #expect(node.map == map) }
  }

  /// An empty address is also ignored when the node registers its data directory ID.
  @Test func anEmptyAddressIsNotRegistered() throws {
    let cluster = try TestCluster(down: 0..<3) { $0.address = "" }
    for at in 0..<3 { cluster.proxies["127.0.0.1:\(7401 + at)"] = at }
    for at in 0..<3 { try cluster.setUp(at) }
    try cluster.run(milliseconds: 2_000)
    for node in cluster.nodes {
      #expect(node.map.members.map(\.directoryID) == [1000, 2000, 3000])
      #expect(node.map.members.map(\.address) == (1...3).map { "127.0.0.1:\(7400 + $0)" })
    }
  }
}
