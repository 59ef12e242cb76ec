import KVBase
import KVCommand
import KVMetrics
import KVNodeCore
import KVWire
import Testing

@testable import KVDriver
@testable import KVNodeContract
@testable import KVQuorumAndSagaTests

/// Request metrics, and the stages of slow requests.
@Suite struct RequestTrackerTests {
  private static let client = ConnectionID(1)
  private static let put = #"operation="put",level="linearizable""#
  private static let get = #"operation="get",level="linearizable""#

  private func cpCluster() throws -> (TestCluster, leader: Int) {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1500)
    return (cluster, try #require(cluster.leader(of: "a")))
  }

  private func value(_ sample: String, _ node: TestNode) -> Int? {
    var writer = MetricsWriter()
    node.driver.requestMetrics.write(to: &writer)
    let line = writer.text.split(separator: "\n").first { $0.hasPrefix("kv_\(sample) ") }
    return line?.split(separator: " ").last.flatMap { Int($0) }
  }

  private func results(_ labels: String, _ result: String, _ node: TestNode) -> Int? {
    value("request_results_total{\(labels),result=\"\(result)\"}", node)
  }

  private func send(_ request: Request, stream: UInt32, _ cluster: TestCluster, _ at: Int) throws {
    var writer = ByteWriter()
    request.encode(into: &writer)
    try cluster.send(at, stream: stream, writer.take())
  }

  /// Collects the stages of the node's slow requests, in milliseconds.
  private final class Stages {
    var all: [[String: UInt64]] = []

    init(_ node: TestNode) {
      node.onSlowRequest = { [self] finished, clock in
        let pairs = clock.stages(of: finished).map { ($0.name, ($0.end - $0.start).milliseconds) }
        all.append(Dictionary(uniqueKeysWithValues: pairs))
      }
    }
  }

  @Test func redirectsAndMissingKeysAreNotErrors() throws {
    let (cluster, at) = try cpCluster()
    let leader = cluster.nodes[at]
    let follower = cluster.nodes[(at + 1) % 3]
    let conditional = cluster.mutation(
      .mutate(keyspace: .default, key: "a", .put(value: "2", condition: .ifAbsent)))
    for request in [
      cluster.get("a"), cluster.put("a", "1"), cluster.get("a"), conditional,
      cluster.get("a", .one),
    ] {
      _ = try cluster.roundTrip(at, request, timeout: 100)
    }
    _ = try cluster.roundTrip((at + 1) % 3, cluster.put("a", "3"))
    try cluster.send(at, stream: 900, "x")
    #expect(value("requests_total{\(Self.put)}", leader) == 2)
    #expect(value("request_duration_seconds_count{\(Self.put)}", leader) == 2)
    #expect(results(Self.put, "ok", leader) == 1 && results(Self.put, "declined", leader) == 1)
    #expect(results(Self.get, "ok", leader) == 1 && results(Self.get, "not_found", leader) == 1)
    #expect(results(Self.put, "redirect", follower) == 1)
    #expect(results(Self.put, "error", follower) == 0)
    for labels in [#"operation="get",level="one""#, #"operation="unknown",level="none""#] {
      #expect(value("request_errors_total{\(labels),code=\"invalid_argument\"}", leader) == 1)
    }
    #expect(value("requests_in_flight", leader) == 0)
  }

  @Test func anAPRequestHasTheDefaultLevelOfItsKeyspace() throws {
    let cluster = try TestCluster(partitions: 1) { $0.defaultMode = .ap }
    try cluster.run(milliseconds: 3000)
    _ = try cluster.roundTrip(0, cluster.get("a"), timeout: 1000)
    _ = try cluster.roundTrip(0, cluster.put("a", "1"), timeout: 1000)
    #expect(results(#"operation="get",level="quorum""#, "not_found", cluster.nodes[0]) == 1)
    #expect(results(#"operation="put",level="quorum""#, "ok", cluster.nodes[0]) == 1)
  }

  @Test func cancelledAndDisconnectedRequestsAreCountedOnce() throws {
    let (cluster, at) = try cpCluster()
    let leader = cluster.nodes[at]
    cluster.loses = { _, _, _ in true }
    try send(cluster.get("a"), stream: 1, cluster, at)
    try send(cluster.get("a"), stream: 2, cluster, at)
    try send(cluster.get("a"), stream: 2, cluster, at)
    try send(cluster.put("a", "1"), stream: 3, cluster, at)
    #expect(value("requests_in_flight", leader) == 3)
    let cancel = Frame(type: .cancel, stream: 1, payload: Bytes())
    try leader.feed(.frame(Self.client, cancel), cluster.now)
    try leader.feed(.closed(Self.client, isRefused: false), cluster.now)
    #expect(value("requests_in_flight", leader) == 0)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 500)
    for result in ["cancelled", "disconnected", "untracked"] {
      #expect(results(Self.get, result, leader) == 1)
    }
    #expect(value("requests_total{\(Self.put)}", leader) == 1)
    #expect(results(Self.put, "disconnected", leader) == 1)
  }

  @Test func aSlowWriteIsAttributedToTheStageThatDelayedIt() throws {
    let (cluster, at) = try cpCluster()
    let leader = cluster.nodes[at]
    let stages = Stages(leader)
    leader.isDiskStuck = true
    try send(cluster.put("a", "1"), stream: 1, cluster, at)
    try cluster.run(milliseconds: 50)
    try leader.releaseDisk(cluster.now)

    let followers = cluster.nodes.filter { $0 !== leader }
    for follower in followers { follower.isDiskStuck = true }
    try send(cluster.put("a", "2"), stream: 2, cluster, at)
    try cluster.run(milliseconds: 40)
    for follower in followers { try follower.releaseDisk(cluster.now) }
    try cluster.deliver()

    leader.holdsApplies = true
    try send(cluster.put("a", "3"), stream: 3, cluster, at)
    try cluster.deliver()
    try cluster.run(milliseconds: 30)
    leader.holdsApplies = false
    try leader.driver.state.applies.apply(leader.heldApplies)
    try leader.endTurn(cluster.now)
    #expect(
      stages.all == [
        ["queued": 0, "log_sync": 50, "replication": 0, "apply": 0],
        ["queued": 0, "log_sync": 0, "replication": 40, "apply": 0],
        ["queued": 0, "log_sync": 0, "replication": 0, "apply": 30],
      ])
  }

  @Test func aReadThatWaitsForAMajorityIsSlowInReadIndex() throws {
    let (cluster, at) = try cpCluster()
    let stages = Stages(cluster.nodes[at])
    try send(cluster.get("a"), stream: 1, cluster, at)
    try cluster.run(milliseconds: 10)
    #expect(stages.all == [["queued": 0, "read_index": 10, "read": 0]])
  }

  @Test func theTableAgreesWithADictionaryAndKeepsItsLimit() {
    var table = InFlightRequests(limit: 600, seed: 1)
    var model = [Caller: Int]()
    var random = SeededRandom(seed: 1)
    for step in 0..<20_000 {
      let caller = Caller(
        connection: ConnectionID(random.below(8)), stream: UInt32(random.below(150)))
      if step % 2_000 == 0 {
        let removed = table.removeAll(of: [caller.connection]).map(\.arrival.caller)
        #expect(Set(removed) == Set(model.keys.filter { $0.connection == caller.connection }))
        for caller in removed { model[caller] = nil }
      } else if step < 15_000, random.chance(2, in: 3) {
        let request = TrackedRequest(
          arrival: RequestArrival(from: caller, at: .zero), admitted: .zero, firstWrite: step)
        let fits = model.count < 600 && model[caller] == nil
        let isInserted = table.insert(request)
        #expect(isInserted == fits)
        if fits { model[caller] = step }
      } else {
        let position = table.position(of: caller)
        let removed = position.map { table[$0].firstWrite }
        if let position { table.remove(at: position) }
        let expected = model.removeValue(forKey: caller)
        #expect(removed == expected)
      }
    }
    #expect(table.count == model.count)
  }

  @Test func theFlagOfAParentOverridesTheSampleRatio() {
    for (ratio, flags, expected) in [
      (0.0, nil, 0...0), (0.25, nil, 200...300), (1, nil, 1000...1000), (1, "00", 0...0),
      (0, "01", 1000...1000), (nil, "01", 0...0),
    ] as [(Double?, String?, ClosedRange<Int>)] {
      var sampled = 0
      let reporting = RequestReporting(slowThreshold: nil, sampleRatio: ratio, seed: 1) {
        _, _, isSampled, _ in sampled += isSampled ? 1 : 0
      }
      var tracker = RequestTracker(limit: 1000, reporting)
      var outputs = NodeOutputs()
      for stream in 0..<UInt32(1000) {
        outputs.reject(
          Caller(connection: Self.client, stream: stream), Refusals.cancelled, now: .zero)
        outputs.arrivals[Int(stream)].traceparent = flags.flatMap {
          TraceParent(Bytes("00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-\($0)"))
        }
      }
      tracker.observe(&outputs, now: .zero)
      #expect(expected.contains(sampled))
    }
  }
}
