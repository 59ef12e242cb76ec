package import KVBase
package import KVNodeContract

/// A request for another node's hybrid clock, or the response. Nodes query each other's clocks
/// before they assign timestamps to ap writes, and to measure the offsets between their physical
/// clocks.
package struct ClockMessage: PeerEncodable, Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    case request(round: UInt64)
    /// The responder's hybrid clock, and its physical clock in milliseconds since 1970.
    case response(round: UInt64, HybridTime, physical: UInt64)
  }

  package var from: ReplicaID
  package var to: ReplicaID
  package var body: Body

  init(from: NodeID, to: NodeID, _ body: Body) {
    self.from = ReplicaID(node: from)
    self.to = ReplicaID(node: to)
    self.body = body
  }

  /// The worker that must get this message. The host's worker responds to all requests.
  package var worker: Int {
    if case .response(let round, _, _) = body { ClockRounds.worker(of: round) } else { 0 }
  }

  package var envelope: PeerEnvelope { PeerEnvelope(service: .clock, from: from, to: to) }

  /// Encoding: u8 kind (1: request, 2: response), u64 round. A response continues with u64 hybrid
  /// clock and u64 physical clock.
  package func encode(into writer: inout ByteWriter) {
    switch body {
    case .request(let round):
      writer.append(UInt8(1))
      writer.append(round)
    case .response(let round, let time, let physical):
      writer.append(UInt8(2))
      writer.append(round)
      writer.append(time.rawValue)
      writer.append(physical)
    }
  }

  package init(
    from reader: inout ByteReader, between envelope: PeerEnvelope
  ) throws(WireError) {
    from = envelope.from
    to = envelope.to
    let kind = try reader.read(UInt8.self)
    let round = try reader.read(UInt64.self)
    switch kind {
    case 1: body = .request(round: round)
    case 2:
      let time = HybridTime(try reader.read(UInt64.self))
      body = .response(round: round, time, physical: try reader.read(UInt64.self))
    default: throw .unknownValue(what: "clock message", value: UInt64(kind))
    }
  }
}
