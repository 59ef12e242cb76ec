import KVBase
import KVCommand
import KVNodeContract
import KVWire
import Testing

@testable import KVHost
@testable import KVQuorumAndSagaTests

@Suite struct HostInvariantsTests {
  /// The parts of the host of node 1 that the invariants relate to each other.
  private struct Parts {
    var links: NodeLinks
    var rate = TransferRate()
    var map: ClusterMap
    let hello: Hello

    init(peers: [UInt32] = [2, 3]) {
      let configuration = TestCluster.configuration(1, of: 3, partitions: 1)
      map = Bootstrap.map(configuration, clusterID: 5) { _ in 1 }
      map.epoch = Epoch(1)
      hello = Membership(configuration, isBlank: false, map: map).hello
      links = NodeLinks(configuration, random: SeededRandom(seed: 1))
      var outputs = NodeOutputs()
      _ = links.peers.set(peers.map { (NodeID($0), "") }, hello: hello, now: .zero, &outputs)
    }

    var broken: String? {
      HostInvariants.brokenInvariant(of: links, and: rate, on: NodeID(1), under: map)
    }
  }

  @Test func peersThatDifferFromTheMembersAreReported() {
    #expect(Parts().broken == nil)
    #expect(Parts(peers: [2]).broken?.contains("has no outbound link") == true)
    #expect(Parts(peers: [1, 2, 3]).broken?.hasSuffix("link to itself") == true)
  }

  @Test func aConnectionThatIsTickedTwiceIsReported() {
    var parts = Parts()
    parts.links.inbound.accepted(ConnectionID(1), from: "test", now: .zero)
    #expect(parts.broken == nil)
    parts.links.inbound.accepted(ConnectionID(1), from: "test", now: .zero)
    #expect(parts.broken?.hasPrefix("1 inbound links need ticks") == true)
  }

  @Test func aClientThatIsCountedWithoutALinkIsReported() {
    var parts = Parts()
    var client = parts.hello
    client.role = .client
    var writer = ByteWriter()
    client.encode(into: &writer)
    let connection = ConnectionID(1)
    let frame = Frame(type: .hello, stream: 0, payload: writer.take())
    var outputs = NodeOutputs()
    parts.links.inbound.accepted(connection, from: "test", now: .zero)
    _ = parts.links.inbound.receive(frame, on: connection, now: .zero, &outputs)
    _ = parts.links.inbound.decide(connection, client, nil, own: parts.hello, now: .zero, &outputs)
    #expect(parts.broken == nil)
    parts.links.inbound.accepted(connection, from: "test", now: .zero)
    #expect(parts.broken == "the client count is 1, but 0 links are clients")
  }

  @Test func aThirdRecordOfADataDirectoryIsReported() {
    var parts = Parts()
    var lineage = parts.links.rollbacks.lineage
    for start: UInt64 in 1...3 {
      #expect(parts.broken == nil)
      lineage.peers.append(
        DirectoryLineage.Peer(
          node: NodeID(2), directoryID: 1, start: start, nonce: start, position: .zero))
      parts.links.rollbacks = RollbackDetector(lineage)
    }
    #expect(parts.broken?.contains("has 3 records") == true)
  }

  @Test func aMoveThatTheTransferRateMissesIsReported() {
    var parts = Parts()
    parts.map.replicaSets[1].move = ReplicaMove(number: 7, voters: [], learners: [])
    #expect(parts.broken == "the transfer rate knows moves [], but the map has [7]")
    parts.rate.setMoves([7], now: .zero)
    #expect(parts.broken == nil)
  }
}
