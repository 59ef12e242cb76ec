package import KVBase

/// A gossip message: a request or response, with piggybacked membership updates (SWIM §4.1).
///
/// A response is sent to the requester's known address, not to the datagram's source address.
/// Datagrams can therefore pass through a relay that forwards in one direction only.
package struct GossipMessage: Hashable, Sendable {
  package enum Body: Hashable, Sendable {
    /// A direct probe. The receiver sends `ack` only if it is `target` and has this data directory
    /// ID, so that a node that reuses an address cannot respond for the previous owner. The ID 0
    /// matches any data directory.
    case ping(sequence: UInt32, target: NodeID, directoryID: UInt64)
    /// Requests an indirect probe of `target`. The receiver sends `ack` if the target responds, and
    /// `nack` otherwise (SWIM §3.1, Lifeguard §IV.A). It ignores the request if it does not know
    /// the target or has too many probes in flight.
    case pingRequest(sequence: UInt32, target: NodeID, directoryID: UInt64)
    case ack(sequence: UInt32, Vitals)
    /// The response to `pingRequest` if the target did not respond. It shows the requester that the
    /// intermediate member, at least, is reachable.
    case nack(sequence: UInt32)
    /// Carries only the piggybacked updates.
    case updates
    /// The sender's full member table. Unless `isResponse` is set, the receiver responds with its
    /// own. Sent only over TCP, because it may not fit in a datagram.
    case exchange(isResponse: Bool)

    var isExchange: Bool { if case .exchange = self { true } else { false } }
  }

  /// The status of the probed member, included in every `ack`.
  package struct Vitals: Hashable, Sendable {
    /// The member's wall clock, in milliseconds since 1970.
    package var wallMilliseconds: UInt64
    /// Event loop utilization, 0 to 1000.
    package var load: UInt16
    /// Whether the member has almost no requests from clients. It is the highest bit of the encoded
    /// load, and needs cluster version 6.
    package var isIdle: Bool

    fileprivate static var idleBit: UInt16 { 0x8000 }

    package init(wallMilliseconds: UInt64 = 0, load: UInt16 = 0, isIdle: Bool = false) {
      self.isIdle = isIdle
      self.wallMilliseconds = wallMilliseconds
      self.load = load
    }
  }

  /// Messages from another cluster are dropped, even if the two clusters share addresses.
  package var clusterID: UInt64
  package var from: NodeID
  package var directoryID: UInt64
  package var body: Body
  package var updates: [MemberUpdate]

  package init(
    clusterID: UInt64, from: NodeID, directoryID: UInt64, body: Body,
    updates: [MemberUpdate] = []
  ) {
    self.clusterID = clusterID
    self.from = from
    self.directoryID = directoryID
    self.body = body
    self.updates = updates
  }

  private static let formatVersion: UInt8 = 1

  /// Encoding: u8 format version (1), u64 cluster ID, u32 sender, u64 data directory ID, u8 body
  /// kind and its fields, u16 update count, the updates, u64 XXH3 of all preceding bytes.
  package var encoded: Bytes {
    var writer = ByteWriter(capacity: Limits.datagramBytes)
    writer.append(Self.formatVersion)
    writer.append(clusterID)
    writer.append(from.rawValue)
    writer.append(directoryID)
    encodeBody(into: &writer)
    writer.append(UInt16(updates.count))
    for update in updates { update.encode(into: &writer) }
    writer.append(writer.checksum(from: 0))
    return writer.take()
  }

  private func encodeBody(into writer: inout ByteWriter) {
    switch body {
    case .ping(let sequence, let target, let directoryID):
      writer.append(UInt8(1))
      writer.append(sequence)
      writer.append(target.rawValue)
      writer.append(directoryID)
    case .pingRequest(let sequence, let target, let directoryID):
      writer.append(UInt8(2))
      writer.append(sequence)
      writer.append(target.rawValue)
      writer.append(directoryID)
    case .ack(let sequence, let vitals):
      writer.append(UInt8(3))
      writer.append(sequence)
      writer.append(vitals.wallMilliseconds)
      writer.append(vitals.load | (vitals.isIdle ? Vitals.idleBit : 0))
    case .nack(let sequence):
      writer.append(UInt8(4))
      writer.append(sequence)
    case .updates: writer.append(UInt8(5))
    case .exchange(let isResponse): writer.append(UInt8(isResponse ? 7 : 6))
    }
  }

  package init(decoding bytes: Bytes) throws(WireError) {
    let checked = bytes.count - 8
    guard checked > 0 else { throw .truncated(needed: 9, available: bytes.count) }
    guard XXH3.hash(bytes[0..<checked]) == bytes.load(UInt64.self, at: checked) else {
      throw .invalid("checksum")
    }
    var reader = ByteReader(bytes[0..<checked])
    let version = try reader.read(UInt8.self)
    guard version == Self.formatVersion else {
      throw .unknownValue(what: "gossip version", value: UInt64(version))
    }
    clusterID = try reader.read(UInt64.self)
    from = NodeID(try reader.read(UInt32.self))
    directoryID = try reader.read(UInt64.self)
    body = try Self.body(from: &reader)
    updates = []
    for _ in 0..<(try reader.read(UInt16.self)) { updates.append(try MemberUpdate(from: &reader)) }
    try reader.finish()
  }

  private static func body(from reader: inout ByteReader) throws(WireError) -> Body {
    let kind = try reader.read(UInt8.self)
    switch kind {
    case 5: return .updates
    case 6, 7: return .exchange(isResponse: kind == 7)
    default: break
    }
    let sequence = try reader.read(UInt32.self)
    switch kind {
    case 1, 2:
      let target = NodeID(try reader.read(UInt32.self))
      let directoryID = try reader.read(UInt64.self)
      return kind == 1
        ? .ping(sequence: sequence, target: target, directoryID: directoryID)
        : .pingRequest(sequence: sequence, target: target, directoryID: directoryID)
    case 3:
      let time: UInt64 = try reader.read()
      let load: UInt16 = try reader.read()
      let vitals = Vitals(
        wallMilliseconds: time, load: load & ~Vitals.idleBit, isIdle: load & Vitals.idleBit != 0)
      return .ack(sequence: sequence, vitals)
    case 4: return .nack(sequence: sequence)
    default: throw .unknownValue(what: "gossip message type", value: UInt64(kind))
    }
  }
}
