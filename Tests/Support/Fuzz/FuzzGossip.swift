import KVBase
import KVGossip

extension FuzzTarget {
  /// The input is a gossip message without its checksum, which would reject nearly every mutation.
  /// A decoded message is also passed to a failure detector, because any host can send a datagram.
  static let gossip = FuzzTarget(name: "gossip", seeds: gossipSeeds) { bytes in
    _ = try? GossipMessage(decoding: bytes)
    var writer = ByteWriter()
    writer.append(raw: bytes)
    writer.append(writer.checksum(from: 0))
    let payload = writer.take()
    guard let message = try? GossipMessage(decoding: payload) else { return false }
    require(message.encoded == payload, "gossip: \(payload.hexadecimal) became \(message)")
    for answer in answers(to: payload) {
      require(
        (try? GossipMessage(decoding: answer.payload)) != nil
          && (answer.transport == .link || answer.payload.count <= Limits.datagramBytes),
        "gossip: \(message) makes a node send \(answer.payload.hexadecimal)")
    }
    return true
  }

  private static func answers(to payload: Bytes) -> [GossipOutputs.Message] {
    var core = GossipCore(
      node: NodeID(1), directoryID: 1, address: "n1:1", software: "s", incarnation: 0,
      random: SeededRandom(seed: 1))
    let others = (2...4).map { GossipMember(node: NodeID($0), directoryID: 1, address: "n\($0):1") }
    core.set(clusterID: 7, others, now: .zero)
    var outputs = GossipOutputs()
    for step in 0..<8 as Range<UInt64> {
      let now = Now(instant: .zero + .milliseconds(200 * step), wallMilliseconds: 200 * step)
      core.tick(now: now, into: &outputs)
      if let number = outputs.incarnation { core.persisted(incarnation: number) }
      guard step == 1 || step == 2 else { continue }
      try? core.receive(payload, by: step == 1 ? .datagram : .link, now: now, into: &outputs)
    }
    return outputs.messages
  }

  @Sendable private static func gossipSeeds() -> [[UInt8]] {
    let claims: [MemberUpdate.Claim] = [
      .suspect(by: [NodeID(2), NodeID(3)]), .up(address: "n2:2", software: "s"),
      .down(by: NodeID(2)), .suspect(by: [NodeID(2)]),
    ]
    let updates = zip(1..., claims).map {
      MemberUpdate(node: NodeID($0), directoryID: 1, incarnation: 2, claim: $1)
    }
    let bodies: [GossipMessage.Body] = [
      .ping(sequence: 1, target: NodeID(1), directoryID: 1), .nack(sequence: 1), .updates,
      .pingRequest(sequence: 1, target: NodeID(3), directoryID: 1), .exchange(isResponse: false),
      .ack(sequence: 1, GossipMessage.Vitals(wallMilliseconds: 8, load: 9, isIdle: true)),
    ]
    return bodies.map {
      GossipMessage(clusterID: 7, from: NodeID(2), directoryID: 1, body: $0, updates: updates)
        .encoded.array.dropLast(8)
    }
  }
}
