import KVBase
import KVClientCore
import KVCommand
import KVWire
import Testing

/// A client tells the nodes about the reads that it no longer waits for.
@Suite struct CancellationTests {
  private let cluster = FakeCluster()
  private let scan = ClientOperation.scan(ScanQuery(limit: 10))

  private func cancel(_ id: UInt64) {
    cluster.core.cancel(CallID(id), now: cluster.clock, into: &cluster.outputs)
    cluster.drain()
  }

  /// Completes a scan, so that the client has its connections. Later requests get no response.
  private func silenceNodes() {
    _ = cluster.run(scan)
    cluster.received = []
    cluster.script = { _, _ in .silence }
  }

  @Test func answeredRequestsAreNotCancelled() {
    silenceNodes()
    #expect(cluster.cancellations.isEmpty)
  }

  @Test func everyPartOfAScanIsCancelled() {
    silenceNodes()
    cancel(cluster.call(scan))
    #expect(cluster.received.count > 1)
    #expect(cluster.cancellations.sorted() == cluster.received.map(\.node).sorted())
    cluster.releaseHeld()
  }

  @Test func aSlowReadIsSentOnceToEachNodeAndCancelledAtItsDeadline() {
    silenceNodes()
    _ = cluster.run(.multiGet(keys: ["a"]), CallOptions(timeout: .seconds(120)))
    let nodes = cluster.received.filter { $0.request.method == .multiGet }.map(\.node)
    #expect(nodes.sorted() == [1, 2, 3].map { NodeID($0) })
    #expect(cluster.cancellations.sorted() == nodes.sorted())
  }

  @Test func cancellationsFindTheirCallsWhileSlotsAreReused() {
    silenceNodes()
    let first = cluster.call(.get(key: "a"))
    for _ in 0..<100 {
      let id = cluster.call(.get(key: "a"))
      cancel(id - 1 == first ? 0 : id - 1)
      #expect(cluster.completions[id] == nil)
      cancel(id)
      #expect(cluster.completions[id] != nil)
    }
    #expect(cluster.completions[first] == nil)
    cancel(first)
    #expect(cluster.completions[first] != nil)
  }
}
