internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Decides whether the access table in a cluster map is recent enough to be enforced.
///
/// A node with a new data directory replays the meta group's log, and so passes through maps from
/// before authentication was enabled or a token was revoked. A map that registers the directory is
/// newer than the directory itself.
struct MapTrust: Sendable {
  private let node: NodeID
  private let directoryID: UInt64
  private let hasCertificate: Bool
  /// Whether the node had replicas of partitions when it started.
  private let holdsPartitions: Bool
  /// Stays true, because later maps are newer, even if they no longer list the node.
  private var isTrusted = false

  init(_ configuration: NodeConfiguration, holdsPartitions: Bool) {
    node = configuration.node
    directoryID = configuration.directoryID
    hasCertificate = configuration.security.mode != .off
    self.holdsPartitions = holdsPartitions
  }

  /// Must be called with the node's maps in the order in which they were applied.
  mutating func enforcement(of map: ClusterMap) -> AccessPolicy.Enforcement {
    if let registered = map.member(node)?.directoryID {
      // A migrated node has data before it is registered.
      isTrusted = isTrusted || registered == directoryID || registered == 0 && holdsPartitions
    }
    guard isTrusted else { return hasCertificate || map.access.isEnabled ? .pending : .provisional }
    return map.access.isEnabled ? .on : .off
  }
}
