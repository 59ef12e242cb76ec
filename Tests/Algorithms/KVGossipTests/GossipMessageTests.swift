import GoldenBytes
import KVBase
import Testing

@testable import KVGossip

@Suite struct GossipMessageTests {
  private static let messages: [GossipMessage] = {
    let updates = [
      MemberUpdate(
        node: NodeID(4), directoryID: 9, incarnation: 3,
        claim: .up(address: "127.0.0.1:7404", software: "0.1")),
      MemberUpdate(
        node: NodeID(5), directoryID: 1, incarnation: 8,
        claim: .suspect(by: [NodeID(1), NodeID(2)])
      ),
      MemberUpdate(node: NodeID(6), directoryID: 2, incarnation: 1, claim: .down(by: NodeID(6))),
    ]
    let bodies: [GossipMessage.Body] = [
      .ping(sequence: 1, target: NodeID(2), directoryID: 3),
      .pingRequest(sequence: 4, target: NodeID(5), directoryID: 6),
      .ack(sequence: 7, GossipMessage.Vitals(wallMilliseconds: 8, load: 9)), .nack(sequence: 10),
      .updates, .exchange(isResponse: false), .exchange(isResponse: true),
    ]
    return bodies.map {
      GossipMessage(clusterID: 77, from: NodeID(1), directoryID: 5, body: $0, updates: updates)
    }
  }()

  @Test(arguments: messages) func encodingRoundTrips(message: GossipMessage) throws {
    #expect(try GossipMessage(decoding: message.encoded) == message)
  }

  @Test func everyMessageHasItsGoldenBytes() throws {
    let samples = Self.messages.enumerated().map { at, message in
      (name: "\(at)", bytes: message.encoded.hexadecimal)
    }
    let problems = try GoldenBytes.problems("gossip", version: 1, samples)
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }

  /// A datagram has no connection that protects its bytes.
  @Test(arguments: messages) func damagedBytesAreRefused(message: GossipMessage) {
    let bytes = message.encoded.array
    for at in bytes.indices {
      var damaged = bytes
      damaged[at] ^= 0x10
      #expect(throws: WireError.self) { try GossipMessage(decoding: Bytes(damaged)) }
      #expect(throws: WireError.self) { try GossipMessage(decoding: Bytes(Array(bytes[..<at]))) }
    }
  }

  /// The checksums are valid. The accusers are missing, too many, unsorted or repeated.
  @Test(arguments: [[], [1, 2, 3, 4, 5], [2, 1], [1, 1]] as [[UInt32]])
  func aSuspicionNamesOneToFourNodes(sources: [UInt32]) {
    let update = MemberUpdate(
      node: NodeID(1), directoryID: 1, incarnation: 1,
      claim: .suspect(by: sources.map { NodeID($0) }))
    let message = GossipMessage(
      clusterID: 1, from: NodeID(2), directoryID: 1, body: .updates, updates: [update])
    #expect(throws: WireError.self) { try GossipMessage(decoding: message.encoded) }
  }

  /// The checksum is valid here too.
  @Test func theMaximumIncarnationNumberIsRefused() {
    let update = MemberUpdate(
      node: NodeID(1), directoryID: 1, incarnation: .max, claim: .down(by: NodeID(2)))
    let message = GossipMessage(
      clusterID: 1, from: NodeID(2), directoryID: 1, body: .updates, updates: [update])
    #expect(throws: WireError.self) { try GossipMessage(decoding: message.encoded) }
  }
}
