internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVNodeCore
internal import KVWire

/// Finds which bootstrap flag has changed since the data directory was created, for an error
/// message. The directory stores only a hash of the original flags, so this type varies one flag at
/// a time until the hashes match.
struct CreationDifference {
  private var present: NodeConfiguration

  init(_ present: NodeConfiguration) {
    self.present = present
    self.present.recordedDigest = nil
  }

  /// Returns a description such as `--partitions 4, but this node now has --partitions 8`. Returns
  /// `nil` if more than one setting differs or the original value is not among those tried.
  func sentence(of digest: UInt64) -> String? {
    for replication in MapLimits.replicationFactors {
      var tried = present
      tried.replication = replication
      if tried.creationDigest == digest {
        return "--replication \(replication), but this node now has "
          + "--replication \(present.replication)"
      }
    }
    var partitions = 1
    while partitions <= Limits.partitions {
      var tried = present
      tried.partitions = partitions
      if tried.creationDigest == digest {
        return "--partitions \(partitions), but this node now has "
          + "--partitions \(present.partitions)"
      }
      partitions *= 2
    }
    for (mode, name, other) in [(KeyspaceMode.ap, "ap", "cp"), (.cp, "cp", "ap")] {
      var tried = present
      tried.defaultMode = mode
      if tried.creationDigest == digest {
        return "--mode \(name), but this node now has --mode \(other)"
      }
    }
    var tried = present
    tried.security.mode = present.security.mode == .require ? .off : .require
    guard tried.creationDigest == digest else { return differenceOfMembers(digest) }
    return present.security.mode == .require
      ? "a weaker TLS mode, but this node now has --tls-mode require"
      : "--tls-mode require, but this node now has a weaker TLS mode"
  }

  private func differenceOfMembers(_ digest: UInt64) -> String? {
    var tried = present
    tried.members = present.members.map { .init(node: $0.node, address: $0.address) }
    if tried.creationDigest == digest { return "no --zones, but this node now has --zones" }
    // Try the most common ID lists: 1 to n, or this node alone.
    let others = (1...9).map { count in (1...UInt32(count)).map { NodeID($0) } }
    for nodes in [[present.node]] + others {
      tried.members = nodes.map { .init(node: $0, address: "") }
      if tried.creationDigest == digest {
        return "the --peers ids \(Self.list(nodes)), but this node now has the --peers ids "
          + Self.list(present.members.map(\.node))
      }
    }
    return nil
  }

  private static func list(_ nodes: [NodeID]) -> String {
    nodes.map { "\($0.rawValue)" }.joined(separator: ", ")
  }
}
