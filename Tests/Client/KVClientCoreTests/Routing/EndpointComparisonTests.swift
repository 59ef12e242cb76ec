import KVBase
import KVClientCore
import KVCommand
import KVWire
import Testing

@Suite struct EndpointComparisonTests {
  private let put = ClientOperation.mutate(key: "a", .put(value: "v"))
  private let wait = TimeAmount.milliseconds(200)

  private func conflict(_ outcome: Outcome?) -> String? {
    guard case .rejected(let failure) = outcome, failure.code == .invalidArgument,
      failure.notStarted
    else { return nil }
    return failure.message
  }

  private func isApplied(_ outcome: Outcome?) -> Bool {
    if case .applied = outcome { true } else { false }
  }

  @Test(arguments: 1...3 as ClosedRange<UInt32>)
  func endpointsOfTwoClustersFailEveryCallAndNothingIsSent(stray: UInt32) throws {
    let operations: [ClientOperation] = [
      put, .get(key: "a"), .map, .scan(ScanQuery()), .status(NodeID(1)),
      .statusAt(endpoint: "h1:1"), .dropKeyspace(name: "x"),
    ]
    for operation in operations {
      let cluster = FakeCluster()
      cluster.strangers["h\(stray):1"] = (NodeID(stray), 0xbeef)
      let message = try #require(conflict(cluster.run(operation)))
      #expect(message.contains("cluster beef (n\(stray) at h\(stray):1)"), "\(message)")
      #expect(
        message.contains("cluster 4d (") && (1...3).allSatisfy { message.contains("h\($0):1") })
      #expect(cluster.received.isEmpty && cluster.open.isEmpty)
      #expect(cluster.core.callsInProgress == 0 && cluster.core.nextDeadline == nil)
    }
  }

  /// The endpoint that responds first must not be merged with the pending one.
  @Test(arguments: ["h1:1", "1=h1:1"])
  func aSlowEndpointWithTheSameNodeIDIsCompared(slow: String) {
    let cluster = FakeCluster(endpoints: [slow, "h2:1"])
    cluster.strangers["h2:1"] = (NodeID(1), 78)
    cluster.slowAddresses = ["h1:1"]
    let calls = [cluster.call(put), cluster.call(.map)]
    cluster.advance(milliseconds: 150)
    cluster.finishConnecting(at: 0)
    #expect(calls.allSatisfy { conflict(cluster.completions[$0]) != nil })
    #expect(cluster.received.isEmpty)
  }

  @Test func theWaitStartsWithTheFirstResponse() {
    let cluster = FakeCluster(endpoints: ["h1:1", "h2:1"])
    cluster.strangers["h2:1"] = (NodeID(2), 78)
    cluster.slowAddresses = ["h1:1", "h2:1"]
    let call = cluster.call(put)
    cluster.advance(milliseconds: 400)
    cluster.finishConnecting(at: 0)
    cluster.advance(milliseconds: 100)
    cluster.finishConnecting(at: 0)
    #expect(conflict(cluster.completions[call]) != nil)
  }

  @Test(arguments: [FakeCluster.Health.up, .down, .hangsUp, .babbles, .blackHole, .mute], 1...3)
  func onlyASilentEndpointDelaysTheFirstCall(health: FakeCluster.Health, node: Int) {
    let cluster = FakeCluster()
    cluster.health[NodeID(UInt32(node))] = health
    let before = cluster.now
    for _ in 0..<2 {
      _ = cluster.run(.map)
      #expect(cluster.core.map != nil)
      #expect(cluster.now - before == (health == .blackHole || health == .mute ? wait : .zero))
    }
  }

  @Test func aShortTimeoutShortensTheWait() {
    let cluster = FakeCluster()
    cluster.health[NodeID(3)] = .blackHole
    _ = cluster.run(.map, CallOptions(timeout: .milliseconds(100)))
    #expect(cluster.core.map != nil)
  }

  @Test(arguments: [["proxy3:1", "h1:1"], ["h1:1", "proxy3:1"]], 1...3)
  func anEmptyNodeIsNeitherAClusterNorAMember(endpoints: [String], id: Int) {
    let cluster = FakeCluster(endpoints: endpoints)
    cluster.strangers["proxy3:1"] = (NodeID(UInt32(id)), 0)
    cluster.slowAddresses = ["h1:1"]
    cluster.script = { _, _ in .reply(FakeCluster.failure(.starting)) }
    let call = cluster.call(put)
    cluster.script = nil
    cluster.finishConnecting(at: 0)
    cluster.finish(call)
    #expect(isApplied(cluster.completions[call]))
    #expect(cluster.open.keys.allSatisfy { cluster.core.address(of: $0) != "proxy3:1" })
  }

  @Test(arguments: [77, 78] as [UInt64])
  func nodesThatBootstrapAfterTheHandshakeAreCompared(second: UInt64) {
    let cluster = FakeCluster(endpoints: ["h1:1", "h2:1"])
    cluster.strangers = ["h1:1": (NodeID(1), 0), "h2:1": (NodeID(2), 0)]
    cluster.script = { _, _ in .reply(FakeCluster.failure(.starting)) }
    let call = cluster.call(put)
    cluster.advance(milliseconds: 300)
    cluster.strangers = ["h2:1": (NodeID(2), second)]
    cluster.script = nil
    cluster.finish(call)
    #expect(isApplied(cluster.completions[call]) == (second == 77))
    #expect((conflict(cluster.completions[call]) != nil) == (second == 78))
    #expect(cluster.data.isEmpty == (second == 78))
  }

  @Test(arguments: [77, 78] as [UInt64])
  func aNodeThatWasEmptyAtTheHandshakeIsCheckedAgain(joined: UInt64) {
    let cluster = FakeCluster()
    cluster.strangers["h2:1"] = (NodeID(2), 0)
    _ = cluster.run(.map)
    cluster.received = []
    _ = cluster.run(.status(NodeID(2)))
    #expect(cluster.received.contains { $0.node == NodeID(2) })
    cluster.strangers["h2:1"] = (NodeID(2), joined)
    cluster.received = []
    _ = cluster.run(.status(NodeID(2)))
    #expect(cluster.received.contains { $0.node == NodeID(2) } == (joined == 77))
  }

  @Test func theClientRecoversAfterTheStrayNodeIsCorrected() {
    let cluster = FakeCluster()
    cluster.strangers["h1:1"] = (NodeID(2), 78)
    for _ in 0..<100 { #expect(conflict(cluster.run(put)) != nil) }
    #expect(cluster.connectCount == 3)
    cluster.advance(milliseconds: 500)
    #expect(conflict(cluster.run(put)) != nil)
    cluster.strangers = [:]
    cluster.advance(milliseconds: 500)
    #expect(isApplied(cluster.run(put)))
  }

  @Test(arguments: [false, true])
  func aNodeThatAppearsInAnotherClusterLaterIsSkipped(wasSlow: Bool) {
    let cluster = FakeCluster()
    cluster.leaders = cluster.leaders.map { _ in NodeID(1) }
    if wasSlow { cluster.slowAddresses = ["h2:1"] }
    #expect(isApplied(cluster.run(put)))
    cluster.strangers["h2:1"] = (NodeID(2), 78)
    if wasSlow { cluster.finishConnecting(at: 0) } else { cluster.disconnect(NodeID(2)) }
    cluster.received = []
    for key in 0..<30 {
      #expect(isApplied(cluster.run(.mutate(key: Bytes("k\(key)"), .put(value: "v")))))
    }
    #expect(cluster.received.allSatisfy { $0.node != NodeID(2) })
  }

  @Test(arguments: ["h2:1", "h9:1"])
  func onlyAMembersAddressShowsThatTheClusterWasReplaced(address: String) {
    let cluster = FakeCluster(endpoints: ["h1:1", "h2:1", "h3:1", "h9:1"])
    cluster.health[NodeID(9)] = .down
    #expect(isApplied(cluster.run(put)))
    for number: UInt32 in [1, 2, 3, 9] {
      cluster.health[NodeID(number)] = address == "h\(number):1" ? .up : .down
      cluster.strangers["h\(number):1"] = (NodeID(number), 78)
      cluster.disconnect(NodeID(number))
    }
    var reason: Reason?
    if case .rejected(let failure) = cluster.run(.map) { reason = failure.reason }
    #expect(reason != nil)
    #expect((reason == .otherCluster) == (address == "h2:1"))
  }
}
