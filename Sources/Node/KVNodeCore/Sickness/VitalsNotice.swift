package import KVBase
package import KVNodeContract

/// Reports the sender's `Vitals` to a peer, and whether the sender has found itself sick.
package struct VitalsNotice: PeerEncodable, Hashable, Sendable {
  package enum Condition: UInt8, Sendable {
    case healthy = 1
    case slow = 2
    case cutOff = 3
  }

  /// Added to the condition if a pause time follows. It needs cluster version 6.
  private static var hasPauseTime: UInt8 { 0x80 }

  package var from: NodeID
  package var to: NodeID
  package var vitals: Vitals
  package var condition: Condition

  package init(from: NodeID, to: NodeID, vitals: Vitals, condition: Condition) {
    self.from = from
    self.to = to
    self.vitals = vitals
    self.condition = condition
  }

  package var envelope: PeerEnvelope {
    PeerEnvelope(service: .vitals, from: ReplicaID(node: from), to: ReplicaID(node: to))
  }

  /// Encoding: u8 condition, u32 sync time and u32 round trip in microseconds, u32 count,
  /// u32 for each unreachable node, and u32 pause time in microseconds unless it is zero.
  package func encode(into writer: inout ByteWriter) {
    let pauseTime = UInt32(clamping: vitals.pauseTime.microseconds)
    writer.append(condition.rawValue | (pauseTime > 0 ? Self.hasPauseTime : 0))
    writer.append(UInt32(clamping: vitals.syncTime.microseconds))
    writer.append(UInt32(clamping: vitals.roundTrip.microseconds))
    writer.append(UInt32(vitals.unreachable.count))
    for node in vitals.unreachable { writer.append(node.rawValue) }
    if pauseTime > 0 { writer.append(pauseTime) }
  }

  init(from reader: inout ByteReader, between envelope: PeerEnvelope) throws(WireError) {
    let first: UInt8 = try reader.read(UInt8.self)
    guard let condition = Condition(rawValue: first & ~Self.hasPauseTime) else {
      throw .unknownValue(what: "node condition", value: UInt64(first))
    }
    var vitals = Vitals()
    vitals.syncTime = .microseconds(UInt64(try reader.read(UInt32.self)))
    vitals.roundTrip = .microseconds(UInt64(try reader.read(UInt32.self)))
    for _ in 0..<(try reader.readCount(limit: Limits.nodes, minimumSize: 4, what: "nodes")) {
      vitals.unreachable.append(NodeID(try reader.read(UInt32.self)))
    }
    if first & Self.hasPauseTime != 0 {
      vitals.pauseTime = .microseconds(UInt64(try reader.read(UInt32.self)))
    }
    self.init(from: envelope.from.node, to: envelope.to.node, vitals: vitals, condition: condition)
  }
}
