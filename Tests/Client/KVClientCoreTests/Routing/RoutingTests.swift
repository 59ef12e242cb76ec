import KVBase
import KVClientCore
import KVCommand
import KVWire
import Testing

@Suite struct RoutingTests {
  func put(_ key: String, _ value: String = "v") -> ClientOperation {
    .mutate(key: Bytes(key), .put(value: Bytes(value)))
  }

  @Test func aCallFetchesTheMapAndGoesToTheLeader() throws {
    let cluster = FakeCluster()
    guard case .applied(.written, let receipt) = cluster.run(put("a")) else {
      Issue.record("\(String(describing: cluster.completions))")
      return
    }
    #expect(receipt.node == cluster.leader(of: "a"))
    guard case .record(let record?, _) = cluster.run(.get(key: "a")) else {
      Issue.record("no record")
      return
    }
    #expect(record.value == "v")
    // The client sends only one map request, one put and one get.
    #expect(cluster.received.count == 3)
  }

  @Test func everyKeyGoesToItsLeaderOverOneConnectionPerNode() {
    let cluster = FakeCluster()
    for i in 0..<200 { cluster.call(put("k\(i)")) }
    #expect(cluster.completions.count == 200)
    #expect(cluster.connectCount == 3)
    let wrong = cluster.received.filter { received in
      guard let key = received.command?.target?.key else { return false }
      return cluster.leader(of: key) != received.node
    }
    #expect(wrong.isEmpty)
  }

  @Test func aLeaderHintIsFollowedAtOnceAndRemembered() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    let group = Int(cluster.group(of: "a").rawValue)
    let next = cluster.replicas(of: group)[2]
    cluster.leaders[group] = next
    let before = cluster.now
    cluster.received = []
    _ = cluster.run(put("a"))
    #expect(cluster.now == before)
    #expect(cluster.received.count == 2)
    cluster.received = []
    _ = cluster.run(put("a"))
    #expect(cluster.received.map(\.node) == [next])
  }

  @Test func withoutAHintTheOtherReplicasAreAskedAtOnce() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    let group = Int(cluster.group(of: "a").rawValue)
    cluster.leaders[group] = cluster.replicas(of: group)[2]
    cluster.hintsLeader = false
    let before = cluster.now
    guard case .applied = cluster.run(put("a")) else {
      Issue.record("not applied")
      return
    }
    #expect(cluster.now == before)
  }

  @Test func aKilledLeaderIsAbandonedAtOnce() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    let group = Int(cluster.group(of: "a").rawValue)
    let old = cluster.leaders[group]
    cluster.leaders[group] = cluster.replicas(of: group)[1]
    cluster.kill(old)
    let before = cluster.now
    guard case .applied(_, let receipt) = cluster.run(put("a")) else {
      Issue.record("not applied")
      return
    }
    #expect(receipt.node == cluster.leaders[group])
    #expect(cluster.now - before == .zero)
  }

  @Test func aSilentLeaderIsAbandonedAfterTheAttemptTimeout() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    let group = Int(cluster.group(of: "a").rawValue)
    let old = cluster.leaders[group]
    cluster.health[old] = .silent
    let id = cluster.call(put("a"))
    cluster.advance(milliseconds: 300)
    cluster.leaders[group] = cluster.replicas(of: group)[1]
    let before = cluster.now
    cluster.finish(id)
    guard case .applied(_, let receipt) = cluster.completions[id] else {
      Issue.record("not applied")
      return
    }
    #expect(receipt.node != old)
    #expect(cluster.now - before <= .milliseconds(600))
    // Later calls avoid the silent node.
    let started = cluster.now
    _ = cluster.run(put("a", "2"))
    #expect(cluster.now == started)
  }

  /// During a network partition, one call discovers that the node is silent. Calls to other groups
  /// that the node led then avoid it.
  @Test func onlyOneCallWaitsForASilentNode() {
    let cluster = FakeCluster()
    let keys = (0..<40).map { "k\($0)" }
    for key in keys { _ = cluster.run(put(key)) }
    let lost = NodeID(1)
    cluster.health[lost] = .silent
    for group in cluster.leaders.indices where cluster.leaders[group] == lost {
      cluster.leaders[group] = cluster.replicas(of: group).first { $0 != lost } ?? lost
    }
    var waits = 0
    for key in keys {
      let before = cluster.now
      guard case .applied = cluster.run(put(key)) else {
        Issue.record("\(key) was not applied")
        return
      }
      waits += cluster.now == before ? 0 : 1
      cluster.advance(milliseconds: 100)
    }
    #expect(waits == 1)
  }

  @Test func aCallWaitsForAnElection() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    cluster.noLeader = true
    let id = cluster.call(put("a"))
    cluster.advance(milliseconds: 900)
    #expect(cluster.completions[id] == nil)
    cluster.noLeader = false
    cluster.finish(id)
    guard case .applied = cluster.completions[id] else {
      Issue.record("not applied")
      return
    }
    // Back-off prevents a flood of requests.
    #expect(cluster.received.count < 60)
  }

  @Test func twoNodesThatRedirectToEachOtherAreNotAskedForever() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    let replicas = cluster.replicas(of: Int(cluster.group(of: "a").rawValue))
    cluster.script = { node, request in
      guard case .mutate = request.body else { return nil }
      return .reply(
        FakeCluster.failure(.notLeader, leader: node == replicas[0] ? replicas[1] : replicas[0]))
    }
    cluster.received = []
    var options = CallOptions()
    options.timeout = .seconds(2)
    guard case .rejected = cluster.run(put("a"), options) else {
      Issue.record("not rejected")
      return
    }
    #expect(cluster.received.count < 200)
  }

  @Test func staleReadsSpreadOverTheReplicas() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    var options = CallOptions()
    options.consistency = .stale
    cluster.received = []
    for _ in 0..<30 { _ = cluster.run(.get(key: "a"), options) }
    let nodes = Set(cluster.received.map(\.node))
    #expect(nodes.count >= 1)
    // Reads use all replicas once they are connected.
    for i in 0..<30 { _ = cluster.run(put("k\(i)")) }
    cluster.received = []
    for _ in 0..<30 { _ = cluster.run(.get(key: "a"), options) }
    #expect(Set(cluster.received.map(\.node)).count == 3)
  }

  @Test func staleReadsAreServedByTheLastSurvivor() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    cluster.kill(NodeID(1))
    cluster.kill(NodeID(2))
    cluster.withoutQuorum = true
    var options = CallOptions()
    options.consistency = .stale
    guard case .record(let record?, let receipt) = cluster.run(.get(key: "a"), options) else {
      Issue.record("no record")
      return
    }
    #expect(record.value == "v")
    #expect(receipt.node == NodeID(3))
  }

  @Test func theFirstLiveEndpointIsFound() {
    for health in [FakeCluster.Health.down, .blackHole] {
      let cluster = FakeCluster()
      cluster.health[NodeID(1)] = health
      cluster.health[NodeID(2)] = health
      let before = cluster.now
      guard case .map = cluster.run(.map) else {
        Issue.record("no map")
        return
      }
      #expect(cluster.now - before <= .milliseconds(600))
    }
  }

  @Test func aLocalAddressOverridesTheMap() {
    let cluster = FakeCluster(endpoints: ["1=proxy1:9", "h2:1", "h3:1"])
    for i in 0..<20 { cluster.call(put("k\(i)")) }
    #expect(cluster.completions.count == 20)
    #expect(cluster.node(at: "proxy1:9") == NodeID(1))
    // n1 is reached only through the proxy. Using h1:1 as well would add a fourth connection.
    #expect(cluster.connectCount == 3)
  }

  @Test func twoEndpointsOfOneNodeShareAConnection() {
    let cluster = FakeCluster(endpoints: ["proxy1:1", "proxy1:2", "proxy1:3"])
    for i in 0..<40 { _ = cluster.run(put("k\(i)")) }
    #expect(cluster.completions.count == 40)
    #expect(Set(cluster.open.values).count == cluster.open.count)
  }

  @Test func forwardedPortsReplaceTheUnreachableAddressesOfTheMap() {
    let cluster = FakeCluster(endpoints: ["proxy1:1", "proxy2:1", "proxy3:1"])
    for node in 1...3 { cluster.unknownAddresses["h\(node):1"] = "no route to host" }
    for key in 0..<20 { _ = cluster.run(put("k\(key)")) }
    #expect(cluster.data.count == 20)
  }

  @Test(arguments: [["proxy1:1"], ["1=nowhere:1", "1=proxy1:1"], ["h1:1", "proxy1:1"]])
  func aClientFindsTheOnlyWorkingRouteAgain(endpoints: [String]) {
    let cluster = FakeCluster(nodes: 1, endpoints: endpoints)
    cluster.addQuorumKeyspace("carts")
    let carts = CallOptions(keyspace: "carts")
    // The proxy of the last list is down at first.
    if endpoints[0] == "h1:1" { cluster.unknownAddresses["proxy1:1"] = "no route to host" }
    _ = cluster.run(put("a"), carts)
    cluster.advance(milliseconds: 2000)
    cluster.unknownAddresses = [:]
    if endpoints[0] == "h1:1" {
      cluster.unknownAddresses["h1:1"] = "no route to host"
    } else {
      cluster.slowAddresses = ["h1:1"]
    }
    cluster.disconnect(NodeID(1))
    let began = cluster.now
    _ = cluster.run(put("b"), carts)
    #expect(cluster.quorum.values.count == 2 && cluster.now - began < .seconds(1))
  }

  @Test func theFirstResponseOfANewLeaderEndsTheBackOffOfOtherCalls() {
    let cluster = FakeCluster(partitions: 1)
    _ = cluster.run(put("a"))
    cluster.noLeader = true
    let waiting = cluster.call(put("b"))
    cluster.advance(milliseconds: 500)
    cluster.noLeader = false
    cluster.leaders[1] = NodeID(2)
    cluster.call(put("c"))
    #expect(cluster.completions[waiting] != nil && cluster.data.count == 3)
  }

  @Test func aTimeoutNamesTheAddressOfAnUnreachableLeader() {
    let cluster = FakeCluster(endpoints: ["proxy1:1"])
    for node in 1...3 { cluster.unknownAddresses["h\(node):1"] = "no route to host" }
    cluster.leaders[Int(cluster.group(of: "a").rawValue)] = NodeID(3)
    guard case .rejected(let failure) = cluster.run(put("a")) else {
      Issue.record("not rejected")
      return
    }
    #expect(failure.message.contains("n3: no route to host at h3:1"), "\(failure.message)")
  }

  @Test func aNodeOfAnotherClusterIsRefused() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    let group = Int(cluster.group(of: "a").rawValue)
    cluster.view.map.clusterID = 78
    cluster.disconnect(cluster.leaders[group])
    var options = CallOptions()
    options.timeout = .seconds(1)
    guard case .rejected(let failure) = cluster.run(put("a"), options) else {
      Issue.record("not rejected")
      return
    }
    #expect(failure.code == .unavailable)
  }

  @Test func aNewKeyspaceIsFoundAndAMissingOneIsReported() {
    let cluster = FakeCluster()
    var options = CallOptions(keyspace: "accounts")
    guard case .rejected(let failure) = cluster.run(put("a"), options) else {
      Issue.record("not rejected")
      return
    }
    #expect(failure.code == .notFound)
    #expect(failure.message.contains("accounts"))
    _ = cluster.run(.createKeyspace(name: "accounts", mode: .cp))
    guard case .applied(.written, _) = cluster.run(put("a"), options) else {
      Issue.record("not applied")
      return
    }
    // The client retries a node whose map is outdated.
    var refusals = 3
    cluster.script = { _, request in
      guard case .mutate = request.body, refusals > 0 else { return nil }
      refusals -= 1
      return .reply(FakeCluster.failure(.unknownKeyspace, code: .notFound))
    }
    guard case .applied(.written, _) = cluster.run(put("b"), options) else {
      Issue.record("not applied after refusals")
      return
    }
    options.keyspace = "accounts"
    #expect(refusals == 0)
  }

  @Test func invalidArgumentsAreRefusedLocally() {
    let cluster = FakeCluster()
    let bad: [ClientOperation] = [
      .get(key: ""),
      .mutate(key: "a", .put(value: Bytes([UInt8](repeating: 0, count: (1 << 20) + 1)))),
      .get(key: Bytes([UInt8](repeating: 0, count: 4097))),
      .mutate(key: "a", .add(delta: 1, minimum: 2, maximum: 1)),
      .scan(ScanQuery(limit: 0)), .createKeyspace(name: "a b", mode: .cp),
    ]
    for operation in bad {
      guard case .rejected(let failure) = cluster.run(operation) else {
        Issue.record("not rejected")
        continue
      }
      #expect(failure.code == .invalidArgument)
    }
    #expect(cluster.received.isEmpty)
  }

  @Test func aStatusCallAsksOnlyTheGivenNode() {
    // With a single endpoint, the client has no connection to n3 when that node stops.
    let cluster = FakeCluster(endpoints: ["h1:1"])
    guard case .status(let report) = cluster.run(.status(NodeID(2))) else {
      Issue.record("no status")
      return
    }
    #expect(report.node == NodeID(2))
    cluster.kill(NodeID(3))
    let before = cluster.now
    guard case .rejected(let failure) = cluster.run(.status(NodeID(3))) else {
      Issue.record("not rejected")
      return
    }
    #expect(failure.message.contains("n3: connection refused at h3:1"))
    #expect(cluster.now == before)
  }

  @Test func goawayMovesCallsElsewhere() {
    let cluster = FakeCluster()
    _ = cluster.run(put("a"))
    let group = Int(cluster.group(of: "a").rawValue)
    let old = cluster.leaders[group]
    cluster.leaders[group] = cluster.replicas(of: group)[1]
    cluster.say(Goaway(.shuttingDown, "it is shutting down"), old)
    let before = cluster.now
    guard case .applied(_, let receipt) = cluster.run(put("a")) else {
      Issue.record("not applied")
      return
    }
    #expect(receipt.node != old)
    #expect(cluster.now == before)
  }
}
