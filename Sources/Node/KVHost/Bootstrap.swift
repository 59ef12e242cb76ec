internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVPlacement

/// Computes the first version of the cluster map from the startup configuration. Every node
/// computes the same replica sets. A founding node creates its replica of the meta group from them,
/// and the meta group's first leader proposes the map. After that, replica placement never depends
/// on command-line flags.
enum Bootstrap {
  /// Returns the initial cluster map. `directoryID` returns a member's data directory ID, or 0 if
  /// that member has not been contacted yet.
  static func map(
    _ configuration: NodeConfiguration, clusterID: UInt64, directoryID: (NodeID) -> UInt64
  ) -> ClusterMap {
    ClusterMap(
      forming: clusterID,
      members: configuration.members.map {
        MemberRecord(
          node: $0.node, directoryID: directoryID($0.node), address: $0.address, zone: $0.zone)
      }, replicaSets: replicaSets(configuration), defaultMode: configuration.defaultMode,
      quorum: configuration.defaultAPSettings, replication: configuration.replication)
  }

  /// Returns the initial replica sets, indexed by group ID.
  static func replicaSets(_ configuration: NodeConfiguration) -> [ReplicaSet] {
    let epoch = Epoch(1)
    let all = configuration.members.map { ReplicaID(node: $0.node) }
    let placement = Placement.initial(
      members: configuration.members.map { PlacementMember(node: $0.node, zone: $0.zone) },
      partitions: configuration.partitions, replication: configuration.replication)
    return [
      ReplicaSet(
        epoch: epoch, voters: Array(all.prefix(MapLimits.metaVoters)),
        learners: Array(all.dropFirst(MapLimits.metaVoters)))
    ]
      + placement.replicas.map { nodes in
        ReplicaSet(epoch: epoch, voters: nodes.map { ReplicaID(node: $0) })
      }
  }
}
