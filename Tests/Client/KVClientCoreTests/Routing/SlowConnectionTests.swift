import KVBase
import KVClientCore
import KVCommand
import KVWire
import Testing

/// Connections that open only after a call has stopped waiting for them.
@Suite struct SlowConnectionTests {
  private let put = ClientOperation.mutate(key: "a", .put(value: "v"))

  /// Each name resolves first to an address that drops packets.
  @Test func aCallUsesTheConnectionsThatOpenedWhileItTriedOthers() {
    let cluster = FakeCluster()
    cluster.slowAddresses = ["h1:1", "h2:1", "h3:1"]
    let call = cluster.call(put)
    cluster.advance(milliseconds: 260)
    cluster.finishConnecting(at: 0)
    cluster.advance(milliseconds: 250)
    cluster.finishConnecting(at: 0)
    cluster.advance(milliseconds: 250)
    cluster.finishConnecting(at: 0)
    cluster.finish(call)
    #expect(cluster.data.count == 1, "\(String(describing: cluster.completions[call]))")
  }

  /// TCP and TLS take 1 s at a round trip of 500 ms.
  @Test func aCallWaitsForItsFirstConnectionToADistantCluster() {
    let cluster = FakeCluster()
    cluster.slowAddresses = ["h1:1", "h2:1", "h3:1"]
    let call = cluster.call(put)
    for _ in 0..<150 { cluster.advance(milliseconds: 10) }
    #expect(cluster.completions[call] == nil)
    while !cluster.connecting.isEmpty { cluster.finishConnecting(at: 0) }
    cluster.finish(call)
    #expect(cluster.data.count == 1)
  }

  @Test(arguments: [nil, 1000, 5000] as [UInt64?])
  func aShortTimeoutCanOutlastADistantConnection(limit: UInt64?) {
    let cluster = FakeCluster()
    cluster.slowAddresses = ["h1:1", "h2:1", "h3:1"]
    var options = CallOptions(timeout: .milliseconds(500))
    options.timeoutIfDistant = limit.map { .milliseconds($0) }
    let call = cluster.call(put, options)
    for _ in 0..<150 { cluster.advance(milliseconds: 10) }
    while !cluster.connecting.isEmpty { cluster.finishConnecting(at: 0) }
    cluster.finish(call)
    #expect(cluster.data.count == (limit == 5000 ? 1 : 0))
  }

  @Test func aForwardedConnectionIsKeptWhileTheMapAddressIsBeingDialed() {
    let cluster = FakeCluster(nodes: 2, endpoints: ["proxy1:1", "proxy2:1"])
    cluster.slowAddresses = ["proxy1:1", "proxy2:1", "h1:1", "h2:1"]
    let map = cluster.call(.map)
    cluster.advance(milliseconds: 260)
    // The second endpoint supplies the map. The first one is still unidentified.
    let late = cluster.connecting[0].address
    cluster.finishConnecting(at: 1)
    cluster.finish(map)
    cluster.leaders = cluster.leaders.map { _ in NodeID(late == "proxy1:1" ? 1 : 2) }
    let call = cluster.call(put)
    #expect(cluster.connecting.count == 2 && cluster.connecting[1].address.hasPrefix("h"))
    cluster.finishConnecting(at: 0)
    #expect(cluster.completions[call] != nil && cluster.data.count == 1)
  }

  @Test(arguments: ["", "0.0.0.0:1"])
  func aMapAddressThatIsOnlyForListeningIsNeverDialed(_ address: String) {
    let cluster = FakeCluster(nodes: 1, endpoints: ["proxy1:1"])
    cluster.view.map.members[0].address = address
    cluster.slowAddresses = [address]
    _ = cluster.run(put)
    cluster.disconnect(NodeID(1))
    _ = cluster.run(.mutate(key: "b", .put(value: "v")))
    #expect(cluster.data.count == 2 && cluster.connecting.isEmpty)
  }
}
