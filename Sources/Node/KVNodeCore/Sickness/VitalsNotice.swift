package import KVBase
package import KVNodeContract

/// Reports the sender's `Vitals` to a peer, and whether the sender has found itself sick. Needs
/// cluster version 5.
package struct VitalsNotice: PeerEncodable, Hashable, Sendable {
  package var from: NodeID
  package var to: NodeID
  package var vitals: Vitals
  package var isSick: Bool

  package init(from: NodeID, to: NodeID, vitals: Vitals, isSick: Bool) {
    self.from = from
    self.to = to
    self.vitals = vitals
    self.isSick = isSick
  }

  package var envelope: PeerEnvelope {
    PeerEnvelope(service: .vitals, from: ReplicaID(node: from), to: ReplicaID(node: to))
  }

  /// Encoding: u8 kind (1: healthy, 2: sick), u32 sync time and u32 round trip in microseconds, u32
  /// count, and u32 for each unreachable node.
  package func encode(into writer: inout ByteWriter) {
    writer.append(UInt8(isSick ? 2 : 1))
    writer.append(UInt32(clamping: vitals.syncTime.microseconds))
    writer.append(UInt32(clamping: vitals.roundTrip.microseconds))
    writer.append(UInt32(vitals.unreachable.count))
    for node in vitals.unreachable { writer.append(node.rawValue) }
  }

  init(from reader: inout ByteReader, between envelope: PeerEnvelope) throws(WireError) {
    let kind: UInt8 = try reader.read(UInt8.self)
    guard kind == 1 || kind == 2 else {
      throw .unknownValue(what: "vitals notice", value: UInt64(kind))
    }
    var vitals: Vitals = Vitals()
    vitals.syncTime = .microseconds(UInt64(try reader.read(UInt32.self)))
    vitals.roundTrip = .microseconds(UInt64(try reader.read(UInt32.self)))
    for _ in 0..<(try reader.readCount(limit: Limits.nodes, minimumSize: 4, what: "nodes")) {
      vitals.unreachable.append(NodeID(try reader.read(UInt32.self)))
    }
    self.init(from: envelope.from.node, to: envelope.to.node, vitals: vitals, isSick: kind == 2)
  }
}
