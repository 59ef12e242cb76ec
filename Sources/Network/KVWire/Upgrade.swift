internal import KVBase

/// The body of an upgrade request. It concerns only the node that receives it.
///
/// Encoding: u8 0 (report), 1 (hold) or 2 (release).
package enum UpgradeAction: UInt8, Sendable {
  case report = 0
  /// Keeps the cluster version from rising, also across restarts of the node.
  case hold = 1
  case release = 2
}

/// One node's part in an upgrade. The versions are plain numbers, because the node may know
/// versions that the client does not.
///
/// Encoding: u16 cluster version, u16 lowest version in use on the node, u16 newest supported
/// version, u8 whether the node has a hold.
package struct UpgradeReport: Hashable, Sendable {
  /// The version in the node's cluster map.
  package var clusterVersion: UInt16
  /// The lowest version among the node's data directory and its Raft replicas. It follows
  /// `clusterVersion` within moments.
  package var appliedVersion: UInt16
  package var newestVersion: UInt16
  /// Whether the hold is durable in the node's data directory.
  package var isHeld: Bool

  package init(
    clusterVersion: UInt16, appliedVersion: UInt16, newestVersion: UInt16, isHeld: Bool
  ) {
    self.clusterVersion = clusterVersion
    self.appliedVersion = appliedVersion
    self.newestVersion = newestVersion
    self.isHeld = isHeld
  }

  func encode(into writer: inout ByteWriter) {
    writer.append(clusterVersion)
    writer.append(appliedVersion)
    writer.append(newestVersion)
    writer.append(isHeld)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    clusterVersion = try reader.read(UInt16.self)
    appliedVersion = try reader.read(UInt16.self)
    newestVersion = try reader.read(UInt16.self)
    isHeld = try reader.readBool()
  }
}
