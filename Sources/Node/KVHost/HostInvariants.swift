internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// The invariants of the host. `LinkInvariants.swift` has those of a single link.
///
/// `requireInvariant` always checks these. No peer, disk, clock or client can violate them.
///
/// - A log write starts only if the queue has room for it. Otherwise its completions would be lost.
/// - The driver reports only started log writes as durable. Otherwise the node could vote or
///   acknowledge without a durable record.
/// - The driver reports only requested saves of the identity, the upgrade hold and the directory
///   lineage. Otherwise the node would rely on a file that it has not written.
/// - An outbound link opens a connection only after its previous one has ended.
/// - The number of clients stays between zero and its limit, and that of unverified peers within
///   its limit.
/// - Once the host runs, its bootstrap state never leaves `active`. Otherwise it could vouch for a
///   node that has lost its disk.
/// - A node is fenced once, so that nothing postpones its exit.
///
/// These are checked in simulations and tests, by `brokenInvariant`.
///
/// - The client count equals the number of client links, and every other inbound link is ticked
///   once. Otherwise a limit would drift, or a silent connection would never time out.
/// - Each peer has one outbound link, and no two links share a connection.
/// - Every other member in the cluster map has an outbound link, and the node has none to itself.
/// - `RollbackDetector` has at most two records per data directory.
/// - `TransferRate` knows exactly the moves in the cluster map. Otherwise it would throttle an
///   overdue move, or stop throttling for one that has ended.
enum HostInvariants {
  /// Describes the first violated invariant of a host that has had its first tick, or returns `nil`
  /// if there is none.
  static func brokenInvariant(
    of links: NodeLinks, and transferRate: TransferRate, on node: NodeID, under map: ClusterMap
  ) -> String? {
    links.inbound.brokenAccounting ?? links.peers.brokenAccounting
      ?? brokenPeers(links.peers.nodes, on: node, under: map) ?? brokenLineage(of: links.rollbacks)
      ?? brokenMoves(of: transferRate, under: map)
  }

  private static func brokenPeers(
    _ peers: [NodeID], on node: NodeID, under map: ClusterMap
  ) -> String? {
    if peers.contains(node) { return "\(node) has an outbound link to itself" }
    guard map.isBootstrapped else { return nil }
    for member in map.members where member.node != node && !peers.contains(member.node) {
      return "member \(member.node) has no outbound link; the peers are \(peers)"
    }
    return nil
  }

  private static func brokenLineage(of rollbacks: RollbackDetector) -> String? {
    let records = rollbacks.lineage.peers
    for record in records {
      let count = records.count { $0.node == record.node && $0.directoryID == record.directoryID }
      if count > 2 { return "a data directory of \(record.node) has \(count) records, not 1 or 2" }
    }
    return nil
  }

  private static func brokenMoves(of transferRate: TransferRate, under map: ClusterMap) -> String? {
    let known = transferRate.moveNumbers
    let listed = map.moveNumbers
    return known == listed
      ? nil : "the transfer rate knows moves \(known), but the map has \(listed)"
  }
}
