package import KVBase
package import KVWire

/// What a data directory keeps so that copies are recognized: its own starts, and how far the
/// directories of other nodes had come. It is the file `history`.
package struct DirectoryHistory: Hashable, Sendable {
  /// The latest that is known of another node's data directory.
  package struct Peer: Hashable, Sendable {
    package var node: NodeID
    package var incarnation: UInt64
    /// The number of its latest start, and that start's nonce.
    package var start: UInt64
    package var nonce: UInt64
    /// Its log was durable up to here.
    package var position: LogPosition
  }

  private static let format: UInt8 = 1

  package var starts = StartHistory()
  package internal(set) var peers: [Peer] = []
  /// Why this directory must never take part again; `nil`: it may.
  package internal(set) var fencedBecause: String?

  package init() {}

  /// u8 format, the starts, u16 count of peers, each as u32 node, u64 incarnation, start, nonce and
  /// position; short reason of the fence; u64 XXH3-64 of all that.
  package var encoded: [UInt8] {
    var writer = ByteWriter()
    writer.append(Self.format)
    starts.encode(into: &writer)
    writer.append(UInt16(peers.count))
    for peer in peers {
      writer.append(peer.node.rawValue)
      for number in [peer.incarnation, peer.start, peer.nonce, peer.position.rawValue] {
        writer.append(number)
      }
    }
    writer.append(short: fencedBecause ?? "")
    writer.append(writer.checksum(from: 0))
    return writer.bytes
  }

  package init(decoding bytes: Bytes) throws(WireError) {
    let end = bytes.count - 8
    guard end > 0, bytes.load(UInt64.self, at: end) == XXH3.hash(bytes[0..<end]) else {
      throw .invalid("checksum")
    }
    var reader = ByteReader(bytes[0..<end])
    let format = try reader.read(UInt8.self)
    guard format == Self.format else { throw .unknownValue(what: "format", value: UInt64(format)) }
    starts = try StartHistory(from: &reader)
    for _ in 0..<(try reader.read(UInt16.self)) {
      peers.append(
        Peer(
          node: NodeID(try reader.read(UInt32.self)), incarnation: try reader.read(UInt64.self),
          start: try reader.read(UInt64.self), nonce: try reader.read(UInt64.self),
          position: LogPosition(try reader.read(UInt64.self))))
    }
    let reason = try reader.readText(limit: end, what: "reason")
    fencedBecause = reason.isEmpty ? nil : reason
  }
}
