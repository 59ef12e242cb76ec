package import KVBase

/// A member's permission to hold the writes of sloppy keyspaces. While a member is listed, no
/// stable time passes its mark. See Sources/Node/KVAPEngine/HeldWrites/README.md.
package struct HolderListing: Hashable, Sendable {
  package let node: NodeID
  /// The epoch of the first map with this listing. A node that is listed again gets a new one.
  package let epoch: Epoch
  /// Whether the node must refuse new writes and deliver the others. This is never undone.
  package var isClosing = false

  package init(node: NodeID, epoch: Epoch) {
    self.node = node
    self.epoch = epoch
  }

  /// The ID in the versions of held writes. No move gives a replica such a high ordinal.
  package var replica: ReplicaID {
    ReplicaID(node: node, ordinal: 1 << 31 | UInt32(truncatingIfNeeded: epoch.rawValue))
  }

  /// Encoding: u32 node, u64 epoch, u8 whether it is closing.
  func encode(into writer: inout ByteWriter) {
    writer.append(node.rawValue)
    writer.append(epoch.rawValue)
    writer.append(isClosing)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    node = NodeID(try reader.read(UInt32.self))
    epoch = Epoch(try reader.read(UInt64.self))
    isClosing = try reader.readBool()
  }

  /// Returns the listings that follow from a changed map. A listing ends here only if its disk was
  /// declared lost. Any other one waits for `MetaCommand.unlistHolder`.
  static func reconciled(with map: ClusterMap) -> [HolderListing] {
    let areNeeded = map.restore == nil && map.keyspaces.contains(where: \.apSettings.isSloppy)
    return map.members.compactMap { member in
      guard member.directoryID != 0 else { return nil }
      let isNeeded = areNeeded && !member.isLeaving
      guard var listing = map.holder(member.node) else {
        return isNeeded ? HolderListing(node: member.node, epoch: map.epoch) : nil
      }
      if !isNeeded { listing.isClosing = true }
      return listing
    }
  }
}
