internal import KVBase
internal import KVCommand
internal import KVLink
internal import KVNodeContract
internal import KVWire

/// Decides which node stops when two nodes refuse each other's data directories.
///
/// After a whole cluster is restored from copies, a directory from before the restore and a
/// restored directory each lack a start that the other has seen. Each node then considers the other
/// one rolled back, and a majority has to break the tie:
///
/// - A refusal from a serving node that a majority has accepted is always final.
/// - Any other node attaches its HELLO to the refusal. If the receiver would refuse that HELLO too,
///   it keeps running and retries. The two nodes exchange no other messages in the meantime.
/// - A refusal that is not mutual is final even without a majority, because a single peer may be
///   the only one that knows of the writes that a copy has lost.
enum MutualRefusal {
  /// Whether this node is serving and a majority, itself included, has accepted it. That must
  /// include a quorum of the meta group, because one stray node can hold every partition.
  static func hasMajority(
    _ membership: borrowing Membership, _ peers: borrowing PeerDirectory,
    _ participation: borrowing Participation
  ) -> Bool {
    let map: ClusterMap = membership.map
    // An outbound link is ready only after the peer has accepted this node.
    let absent: [NodeID] = peers.unreachable
    return map.isBootstrapped && participation.runsReplicas && !participation.isFenced
      && map.hasMajority(without: absent) && map.replicaSets[0].hasMajority(without: absent)
  }

  /// Replaces a final refusal by one that can be retried if this node would refuse its sender too.
  ///
  /// A sender that was admitted as an unverified peer counts as accepted, so its refusal stays
  /// final. It may have joined after this node's directory was copied, and a copy cannot rely on
  /// its own cluster map to say otherwise.
  static func resolve(
    _ end: LinkEnd, from node: NodeID, _ membership: borrowing Membership,
    _ detector: borrowing RollbackDetector
  ) -> LinkEnd {
    guard case .goaway(let refusal) = end.cause, let sender = refusal.unconfirmedSender,
      membership.problem(withDialed: sender, expected: node)?.reason.isFinal == true
        || detector.isRolledBack(sender)
    else { return end }
    var end = end
    end.cause = .goaway(
      Goaway(
        .unavailable,
        "conflicting data directories: this node and node \(node.rawValue) refuse each other. This "
          + "node keeps running, because node \(node.rawValue) has not been accepted by a "
          + "majority. Check that all nodes are running, and that none of them uses a data "
          + "directory from before a restore"))
    return end
  }
}
