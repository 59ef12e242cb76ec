package import KVBase
package import KVNodeContract
package import KVRaft

/// A heartbeat for all groups that one node leads and another follows, or the response to it. See
/// `Quiescence`.
///
/// Encoding: u8 kind, u64 round, u64 digest, u64 timestamp (0 for none).
package struct SharedHeartbeat: PeerEncodable, Hashable, Sendable {
  package enum Kind: UInt8, Sendable {
    case request = 1
    /// The follower's replicas match the digest.
    case confirmation = 2
    /// They differ from it, or the follower's node is not quiescent.
    case refusal = 3
  }

  package var from: NodeID
  package var to: NodeID
  package var kind: Kind
  package var round: UInt64
  package var digest: UInt64
  /// The follower's timestamp in a confirmation, and the echoed one in a request.
  package var stamp: FollowerStamp?

  package var envelope: PeerEnvelope {
    PeerEnvelope(service: .heartbeat, from: ReplicaID(node: from), to: ReplicaID(node: to))
  }

  package func encode(into writer: inout ByteWriter) {
    writer.append(kind.rawValue)
    writer.append(round)
    writer.append(digest)
    writer.append(stamp?.rawValue ?? 0)
  }
}

extension SharedHeartbeat {
  package init(from reader: inout ByteReader, between envelope: PeerEnvelope) throws(WireError) {
    from = envelope.from.node
    to = envelope.to.node
    kind = try reader.readCase(what: "shared heartbeat")
    round = try reader.read(UInt64.self)
    digest = try reader.read(UInt64.self)
    let raw = try reader.read(UInt64.self)
    stamp = raw == 0 ? nil : FollowerStamp(rawValue: raw)
  }
}
