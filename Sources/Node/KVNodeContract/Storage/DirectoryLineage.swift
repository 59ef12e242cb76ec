package import KVBase
package import KVWire

/// The contents of the file `history`, which is used to detect data directories that were restored
/// from an older copy or duplicated. It records the latest process starts on this directory, and
/// how far the logs of other nodes are known to have grown.
package struct DirectoryLineage: Hashable, Sendable {
  /// The last known state of another node's data directory.
  package struct Peer: Hashable, Sendable {
    package var node: NodeID
    package var directoryID: UInt64
    /// Identifies one process start on that directory: its sequence number and its random nonce.
    package var start: UInt64
    package var nonce: UInt64
    /// The byte offset up to which that node reported its log as durable.
    package var position: LogPosition

    package init(
      node: NodeID, directoryID: UInt64, start: UInt64, nonce: UInt64, position: LogPosition
    ) {
      self.node = node
      self.directoryID = directoryID
      self.start = start
      self.nonce = nonce
      self.position = position
    }
  }

  private static let format: UInt8 = 1

  package var starts = RecentStarts()
  package var peers: [Peer] = []
  /// The reason why this directory is permanently banned from the cluster, or `nil` if it is not.
  package var fencedBecause: String?

  package init() {}

  /// Encoding: u8 format, `starts`, u16 peer count, the peers, `fencedBecause` (u16 length and
  /// text), then a u64 XXH3-64 checksum of all preceding bytes. Each peer is a u32 `node` followed
  /// by `directoryID`, `start`, `nonce` and `position` as u64.
  package var encoded: [UInt8] {
    var writer = ByteWriter()
    writer.append(Self.format)
    starts.encode(into: &writer)
    writer.append(UInt16(peers.count))
    for peer in peers {
      writer.append(peer.node.rawValue)
      for number in [peer.directoryID, peer.start, peer.nonce, peer.position.rawValue] {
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
    starts = try RecentStarts(from: &reader)
    for _ in 0..<(try reader.read(UInt16.self)) {
      peers.append(
        Peer(
          node: NodeID(try reader.read(UInt32.self)), directoryID: try reader.read(UInt64.self),
          start: try reader.read(UInt64.self), nonce: try reader.read(UInt64.self),
          position: LogPosition(try reader.read(UInt64.self))))
    }
    let reason = try reader.readText(limit: end, what: "reason")
    fencedBecause = reason.isEmpty ? nil : reason
  }
}
