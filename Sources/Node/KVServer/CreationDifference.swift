internal import KVBase
internal import KVCommand
internal import KVNodeCore

/// Finds the bootstrap setting that differs between this start and an earlier start of which only
/// the creation digest is known. It varies one setting at a time until the digests match.
struct CreationDifference {
  private var present: NodeConfiguration

  init(_ present: NodeConfiguration) {
    self.present = present
    self.present.recordedDigest = nil
  }

  /// Returns a description such as `--partitions 4, but this start has 8`. Returns `nil` if more
  /// than one setting differs or the original value is not among those tried.
  func sentence(of digest: UInt64) -> String? {
    for replication in 1...7 {
      var tried = present
      tried.replication = replication
      if tried.creationDigest == digest {
        return "--replication \(replication), and this one has \(present.replication)"
      }
    }
    var partitions = 1
    while partitions <= Limits.partitions {
      var tried = present
      tried.partitions = partitions
      if tried.creationDigest == digest {
        return "--partitions \(partitions), and this one has \(present.partitions)"
      }
      partitions *= 2
    }
    for (mode, name, other) in [(KeyspaceMode.ap, "ap", "cp"), (.cp, "cp", "ap")] {
      var tried = present
      tried.defaultMode = mode
      if tried.creationDigest == digest { return "--mode \(name), and this one has \(other)" }
    }
    return differenceOfMembers(digest)
  }

  private func differenceOfMembers(_ digest: UInt64) -> String? {
    var tried = present
    tried.members = present.members.map { .init(node: $0.node, address: $0.address) }
    if tried.creationDigest == digest { return "no --zones, and this one has some" }
    // Try the most common ID lists: 1 to n, or this node alone.
    let others = (1...9).map { count in (1...UInt32(count)).map { NodeID($0) } }
    for nodes in [[present.node]] + others {
      tried.members = nodes.map { .init(node: $0, address: "") }
      if tried.creationDigest == digest {
        return "the --peers ids \(Self.list(nodes)), and this one has "
          + Self.list(present.members.map(\.node))
      }
    }
    return nil
  }

  private static func list(_ nodes: [NodeID]) -> String {
    nodes.map { "\($0.rawValue)" }.joined(separator: ", ")
  }
}
