internal import KVBase
internal import KVCommand
internal import KVLink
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
  /// Attaches this node's HELLO to a final refusal, unless a majority has accepted this node.
  static func identifySender(
    of refusal: inout Goaway?, _ membership: borrowing Membership, _ peers: borrowing PeerDirectory,
    _ participation: borrowing Participation
  ) {
    guard refusal?.reason.isFinal == true else { return }
    let members = membership.map.members.map(\.node)
    // An outbound link is ready only after the peer has accepted this node.
    let accepting = 1 + members.count { peers.connection(to: $0) != nil }
    let isServing = participation.runsReplicas && !participation.isFenced
    guard !isServing || accepting * 2 <= members.count else { return }
    refusal?.unconfirmedSender = membership.hello
  }

  /// Replaces a final refusal by one that can be retried if this node would refuse its sender too.
  static func resolve(
    _ end: LinkEnd, from node: NodeID, _ membership: borrowing Membership,
    _ detector: borrowing RollbackDetector
  ) -> LinkEnd {
    guard case .goaway(let refusal) = end.cause, let sender = refusal.unconfirmedSender,
      membership.problem(withNode: sender)?.reason.isFinal == true || detector.isRolledBack(sender)
    else { return end }
    var end = end
    end.cause = .goaway(
      Goaway(
        .unavailable,
        "conflicting data directories: this node and node \(node.rawValue) refuse each other, and "
          + "no majority has accepted node \(node.rawValue); this node keeps running. Start the "
          + "other nodes so that a majority can decide"))
    return end
  }
}
