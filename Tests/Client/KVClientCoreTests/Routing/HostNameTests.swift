import KVBase
import KVClientCore
import KVWire
import Testing

/// The endpoint `proxy1:1` is a host name whose first address leads to node 1.
@Suite struct HostNameTests {
  private func fetchMap(_ cluster: FakeCluster, further addresses: [String]) throws -> Outcome? {
    cluster.slowAddresses = ["proxy1:1"]
    let call = cluster.call(.map)
    let peer: PeerID = try #require(cluster.connecting.first).peer
    cluster.core.discovered(addresses, through: peer)
    cluster.finishConnecting(at: 0)
    cluster.finish(call)
    return cluster.completions[call]
  }

  @Test(arguments: [FakeCluster.Health.mute, .silent, .hangsUp], [[], ["down:1"]] as [[String]])
  func everyAddressIsTried(first: FakeCluster.Health, others: [String]) throws {
    let cluster = FakeCluster(endpoints: ["proxy1:1"] + others)
    cluster.health = [NodeID(1): first, NodeID(2): .mute]
    let outcome: Outcome? = try fetchMap(cluster, further: ["proxy2:1", "proxy3:1"])
    if case .map? = outcome {} else { Issue.record("\(outcome as Any)") }
  }

  @Test func furtherAddressesLeaveRoomForTheMembers() throws {
    let cluster = FakeCluster(endpoints: ["proxy1:1"])
    let many: [String] = (0..<ClientLimits.peers).map { "gone\($0):1" }
    let outcome: Outcome? = try fetchMap(cluster, further: many)
    if case .map? = outcome {} else { Issue.record("\(outcome as Any)") }
  }
}
