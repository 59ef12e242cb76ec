import KVBase
import KVCommand
import KVLog
import KVRaft
import KVState
import KVWire
import Testing

@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct NodeCoreTests {
  @Test func aNewClusterSpreadsItsLeadersAndServes() throws {
    let cluster = try TestCluster(partitions: 16)
    try cluster.run(milliseconds: 300)
    let view = cluster.nodes[0].core.reports.clusterView
    #expect(
      view.leaders.dropFirst().elementsEqual(
        view.map.replicaSets.dropFirst().map { $0.voters[0].node }))
    let key: Bytes = "a"
    let leader = try #require(cluster.leader(of: key))
    guard
      case .applied(.written(let version), let receipt)? = try cluster.roundTrip(
        leader, cluster.put(key, "1"), timeout: 200)
    else {
      Issue.record("the put was not applied")
      return
    }
    #expect(receipt.index == version)
    guard
      case .read(.record(let record), let read)? = try cluster.roundTrip(
        leader, cluster.get(key), timeout: 200)
    else {
      Issue.record("the get did not succeed")
      return
    }
    #expect(record == Record(version: version, value: "1"))
    #expect(read.served == .readIndex)
    #expect(read.replicas == 2)
  }

  @Test func aFollowerNamesTheLeader() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 300)
    let leader = try #require(cluster.leader(of: "a"))
    guard
      case .failed(let failure)? = try cluster.roundTrip((leader + 1) % 3, cluster.put("a", "1"))
    else {
      Issue.record("a follower accepted a put")
      return
    }
    #expect(failure.reason == .notLeader)
    #expect(failure.notStarted)
    #expect(failure.leader == cluster.nodes[leader].configuration.node)
  }

  @Test func aNodeWithoutAMajorityReportsNoQuorumAndServesStaleReads() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 300)
    let leader = try #require(cluster.leader(of: "a"))
    _ = try cluster.roundTrip(leader, cluster.put("a", "1"), timeout: 200)
    try cluster.run(milliseconds: 100)
    let survivor = (leader + 1) % 3
    for at in 0..<3 where at != survivor { try cluster.setDown(at) }
    try cluster.run(milliseconds: 2_000)
    guard case .failed(let failure)? = try cluster.roundTrip(survivor, cluster.put("a", "2")) else {
      Issue.record("a put did not fail without a majority")
      return
    }
    #expect(failure.code == .unavailable)
    #expect(failure.reason == .noQuorum)
    #expect(failure.notStarted)
    #expect(failure.cause == .lostMajority)
    #expect(failure.message.contains("1 of 3 replicas reachable"))
    #expect(failure.message.hasSuffix("retry when more nodes are up"))
    guard
      case .read(.record(let record), let receipt)? = try cluster.roundTrip(
        survivor, cluster.get("a", .stale))
    else {
      Issue.record("a stale read was refused")
      return
    }
    #expect(record?.value == "1")
    #expect(receipt.served == .stale)
  }

  @Test func aStaleReadRespectsItsMaximumAge() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 300)
    let leader = try #require(cluster.leader(of: "a"))
    _ = try cluster.roundTrip(leader, cluster.put("a", "1"), timeout: 200)
    try cluster.run(milliseconds: 100)
    let follower = (leader + 1) % 3
    var request = cluster.get("a", .stale)
    request.maximumAge = .milliseconds(200)
    guard case .read? = try cluster.roundTrip(follower, request) else {
      Issue.record("an up-to-date follower refused the read")
      return
    }
    // The age of an isolated follower grows. If the follower restarts in isolation, its age is
    // unknown.
    for at in 0..<3 where at != follower { try cluster.setDown(at) }
    try cluster.run(milliseconds: 1_500)
    guard case .failed(let failure)? = try cluster.roundTrip(follower, request) else {
      Issue.record("a state above the maximum age was read")
      return
    }
    #expect(failure.reason == .tooOld)
    try cluster.setDown(follower)
    try cluster.setUp(
      follower,
      TestNode(
        cluster.nodes[follower].configuration, log: cluster.nodes[follower].log.restart(),
        state: cluster.nodes[follower].machines.store, now: cluster.now))
    #expect(try cluster.roundTrip(follower, request)?.refusal != nil)
    try cluster.run(milliseconds: 1_500)
    guard case .failed(let unknown)? = try cluster.roundTrip(follower, request) else {
      Issue.record("a restarted node served a read with a maximum age")
      return
    }
    #expect(unknown.message.contains("has an unknown age"))
    // No maximum age would help, so the message must not suggest a higher one.
    #expect(unknown.message.contains("omit --max-age"))
    #expect(!unknown.message.contains("raise --max-age"))
  }

  @Test func aReadBecomesLinearizableIfTheReplicasAreTooOld() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 300)
    let leader = try #require(cluster.leader(of: "a"))
    _ = try cluster.roundTrip(leader, cluster.put("a", "1"), timeout: 200)
    var request = cluster.get("a", .stale)
    request.maximumAge = .milliseconds(1)
    cluster.milliseconds += 5
    let redirect = try #require(try cluster.roundTrip((leader + 1) % 3, request)?.refusal)
    #expect(redirect.reason == .notLeader && redirect.leader == NodeID(UInt32(leader + 1)))
    cluster.milliseconds += 5
    guard case .read(.record(let record), let receipt)? = try cluster.roundTrip(leader, request)
    else { throw TestCluster.TestFailure("the leader refused the read") }
    #expect(record?.value == "1" && receipt.served == .readIndex)
  }

  @Test func aWipedDiskUnderAnOldIdIsRefusedWithAdvice() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 1_000)
    #expect(
      cluster.nodes[0].core.reports.clusterView.map.members.filter { $0.directoryID != 0 }.count
        == 3)
    let wiped = try TestNode(
      TestCluster.configuration(3, of: 3, partitions: 4, directoryID: 99),
      log: try TestCluster.makeLog(node: 3), state: MemoryState(), now: cluster.now)
    try cluster.setDown(2)
    try cluster.setUp(2, wiped)
    try cluster.run(milliseconds: 100)
    #expect(wiped.core.reports.status(now: cluster.now.instant).groups.isEmpty)
    let fatal = try #require(wiped.fatal)
    #expect(fatal.contains("\(DirectoryAdvice.lostDisk)"))
    // The other nodes report that they refused the node.
    let links = (0...1).flatMap {
      cluster.nodes[$0].core.reports.status(now: cluster.now.instant).peers
    }
    .filter { $0.node == NodeID(3) }.map(\.link)
    #expect(links.contains(.refused) && !links.contains(.connected))
  }

  @Test func anEmptyNodeDoesNotVoteBeforeItIsAdmitted() throws {
    let node = try TestNode(
      TestCluster.configuration(1, of: 3, partitions: 4), log: try TestCluster.makeLog(node: 1),
      state: MemoryState(),
      now: Now(instant: .zero, wallMilliseconds: 0))
    for tick in 1...200 {
      try node.feed(
        .tick(NodeGauges()),
        Now(instant: Instant(nanoseconds: UInt64(tick) * 10_000_000), wallMilliseconds: 0))
    }
    #expect(node.core.reports.status(now: .zero).groups.isEmpty)
    #expect(node.log.statistics.batches == 0)
    #expect(node.frames.isEmpty)
  }

  @Test func aLeaderWithAStalledDiskStepsDown() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 300)
    let leader = try #require(cluster.leader(of: "a"))
    cluster.nodes[leader].isDiskStuck = true
    _ = try cluster.roundTrip(leader, cluster.put("b", "1"))
    _ = try cluster.roundTrip(leader, cluster.put("a", "1"))
    try cluster.run(milliseconds: 2_000)
    let groups = cluster.nodes[leader].core.reports.status(now: cluster.now.instant).groups
    #expect(groups.count == 5)
    #expect(groups.allSatisfy { $0.role != .leader })
    let other = (leader + 1) % 3
    #expect(cluster.leader(of: "a", seenBy: other) != leader)
  }

  /// The followers respond to heartbeats but store nothing. A waiting write must still get a reply.
  @Test func aLeaderWhoseFollowersStoreNothingStepsDown() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 1_000)
    let leader = try #require(cluster.leader(of: "a"))
    for at in 0..<3 where at != leader { cluster.nodes[at].isDiskStuck = true }
    let reply = try cluster.roundTrip(leader, cluster.put("a", "1"), timeout: 3_000)
    guard case .failed(let failure)? = reply else {
      Issue.record("the put did not fail: \(String(describing: reply))")
      return
    }
    #expect(failure.reason == .leadershipLost && !failure.notStarted)
    let replica = try #require(cluster.nodes[leader].report(cluster.group(of: "a"), cluster.now))
    #expect(replica.role != .leader)
  }

  @Test func aShutdownTransfersLeaderships() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 300)
    let leader = try #require(cluster.leader(of: "a"))
    try cluster.nodes[leader].feed(.shutdown, cluster.now)
    try cluster.deliver()
    try cluster.run(milliseconds: 100)
    #expect(cluster.nodes[leader].core.isDrained)
    let next = try #require(cluster.leader(of: "a", seenBy: (leader + 1) % 3))
    #expect(next != leader)
  }

  @Test func aDroppedKeyspaceIsGoneInEveryGroup() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 500)
    let at = try #require(cluster.leader(of: .meta))
    let made = try cluster.roundTrip(
      at, cluster.mutation(.meta(.createKeyspace(name: "carts", mode: .cp))), timeout: 200)
    guard case .applied(.keyspace(let carts), _)? = made else {
      Issue.record("not created: \(String(describing: made))")
      return
    }
    try cluster.run(milliseconds: 100)
    let key: Bytes = "a"
    let leader = try #require(cluster.leader(of: key))
    let put = cluster.mutation(
      .mutate(keyspace: carts.id, key: key, .put(value: "1")))
    guard case .applied(.written, _)? = try cluster.roundTrip(leader, put, timeout: 200) else {
      Issue.record("not written")
      return
    }
    _ = try cluster.roundTrip(
      at, cluster.mutation(.meta(.dropKeyspace(name: "carts"))), timeout: 200)
    try cluster.run(milliseconds: 500)
    for node in cluster.nodes {
      let groups = node.core.reports.status(now: cluster.now.instant).groups
      #expect(groups.count == 5)
      for replica in groups where replica.group != .meta {
        let status = try #require(node.machines.status(of: replica.group))
        #expect(status.droppedKeyspaces == [carts.id])
      }
    }
    guard
      case .failed(let failure)? = try cluster.roundTrip(
        leader, Request(.read(.get(keyspace: carts.id, key: key))))
    else {
      Issue.record("a dropped keyspace was read")
      return
    }
    #expect(failure.code == .notFound)
  }

  @Test(arguments: [Consistency.one, .all]) func anApLevelIsRefusedWithTheValidLevels(
    _ level: Consistency
  ) throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 300)
    let leader = try #require(cluster.leader(of: "a"))
    guard case .failed(let failure)? = try cluster.roundTrip(leader, cluster.get("a", level)) else {
      Issue.record("level \(level) was accepted")
      return
    }
    #expect(failure.code == .invalidArgument)
    #expect(failure.message.contains("linearizable, quorum, session or stale"))
  }

  @Test func malformedRequestsGetAReplyAndDoNoHarm() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 300)
    var random = SeededRandom(seed: 3)
    for stream in 1...500 {
      let bytes = (0..<random.below(60)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
      try cluster.send(0, stream: UInt32(stream), Bytes(bytes))
    }
    #expect(cluster.nodes[0].replies.count == 500)
    let leader = try #require(cluster.leader(of: "a"))
    guard case .applied? = try cluster.roundTrip(leader, cluster.put("a", "1"), timeout: 200) else {
      Issue.record("the cluster no longer serves requests")
      return
    }
  }

  @Test func aFollowerFarBehindGetsASnapshot() throws {
    let cluster = try TestCluster(partitions: 1) {
      $0.flushBytes = 1
      $0.logKeepBytes = 1
    }
    try cluster.run(milliseconds: 500)
    let leader = try #require(cluster.leader(of: "a"))
    let behind = (leader + 1) % 3
    try cluster.setDown(behind)
    for number in 0..<200 {
      guard
        case .applied? = try cluster.roundTrip(
          leader, cluster.put(Bytes("key \(number)"), Bytes("\(number)")), timeout: 200)
      else {
        Issue.record("put \(number) failed")
        return
      }
    }
    try cluster.run(milliseconds: 500)
    try cluster.setUp(behind)
    try cluster.run(milliseconds: 3_000)
    let group = GroupID(1)
    let status = try #require(cluster.nodes[behind].machines.status(of: group))
    #expect(status.generation > Generation(1))
    let replica = try #require(cluster.nodes[behind].report(group, cluster.now))
    let leading = try #require(cluster.nodes[leader].report(group, cluster.now))
    #expect(replica.applied == leading.applied)
    #expect(replica.digest == leading.digest)
  }
}
