package import KVBase

/// A command that changes the cluster map. The meta group applies it.
///
/// The kinds and fields of the commands for members and moves are, in the notation of
/// docs/reference/protocol.md:
///
///     37      add member       a member, as in the cluster map
///     38      remove member    u32 node
///     39      replace member   u32 node, u64 lost data directory ID (0 if never registered)
///     44, 45  drain, undrain   u32 node
///     46      prefer leaders   list(u32 group, u32 node)
///     47      pause moves      bool
///     48      limit moves      u16 concurrent moves, u64 move rate
///     49      abort moves
///     55      set replication  u8 factor
///     56      record backup
///     59      gather leaders   u32 node
///     60      gather in zone   zone (u16 length, bytes), choices
///     61      set zone         u32 node, zone (u16 length, bytes)
package enum MetaCommand: Hashable, Sendable {
  /// Creates a keyspace. The settings in `quorum` are used only if the mode is `ap`.
  case createKeyspace(
    name: String, mode: KeyspaceMode, quorum: APSettings = APSettings())
  /// Creates a cp keyspace in the partition that has the fewest pinned keyspaces.
  case createPinnedKeyspace(name: String)
  /// Creates a pinned keyspace with history.
  case createHistoryKeyspace(name: String, retentionSeconds: UInt32)
  case dropKeyspace(name: String)
  /// Changes the default level of an ap keyspace.
  case setDefaultLevel(name: String, QuorumLevel)
  /// Changes `APSettings.isSloppy`.
  case setSloppy(name: String, Bool)
  /// Removes a closing `HolderListing`, after the node has reported that it holds no write.
  case unlistHolder(NodeID, listing: Epoch)
  /// Changes the replication factor, which moves then establish.
  case setReplication(UInt8)
  /// Records that a backup has been completed.
  case recordBackup
  /// Records a member's data directory ID and address, at first contact or after an address change.
  /// Rejected if the node is not a member, the ID was declared lost, or a different ID is recorded.
  case registerMember(MemberRecord)
  /// Allows the node with the given ID, address and zone to join.
  case addMember(MemberRecord)
  /// Marks the node as leaving, so that its replicas move to other nodes.
  case removeMember(NodeID)
  /// Declares the node's data directory with the given ID permanently lost. A new data directory
  /// may then join under the same node ID. Rejected if the node has a partition's only copy.
  case replaceMember(NodeID, directoryID: UInt64)
  /// Makes the node transfer leadership of its groups where possible. Rejected if the node is
  /// leaving.
  case drainMember(NodeID)
  /// Makes a drained or leaving node active again.
  case undrainMember(NodeID)
  /// Changes a member's zone. Requires `ClusterVersion.sixth`.
  case setZone(NodeID, String)
  /// Sets the preferred leaders of the given groups. Rejected if any of the nodes is not a voter in
  /// its group. Ends `gatherLeaders`, unless it only makes an exception for one group.
  case preferLeaders([LeaderChoice])
  /// Sets `ClusterMap.gatheringNode`. Rejected if the node is leaving.
  case gatherLeaders(NodeID)
  /// Like `preferLeaders`, and sets `ClusterMap.gatheringZone`.
  case gatherLeadersInZone(String, [LeaderChoice])
  /// Sets `MovePolicy.isPaused`.
  case pauseMoves(Bool)
  /// Sets the limits in `MovePolicy`; 0 selects the default.
  case limitMoves(atOnce: UInt16, bytesPerSecond: UInt64)
  /// Pauses moves and aborts the partition moves for which `ClusterMap.canAbortMove` holds.
  case abortMoves
  /// Aborts the move with this number, so that the group returns to its previous replicas. Has no
  /// effect unless `ClusterMap.canAbortMove` holds.
  case abortMove(GroupID, number: UInt32)
  /// Moves the group to the given nodes. The first voter is the default preferred leader.
  case move(GroupID, voters: [NodeID], learners: [NodeID])
  /// Advances the partition's move with this number to the given stage. Proposed when the
  /// partition's ap replicas are ready for that stage.
  case advanceMove(GroupID, number: UInt32, to: MoveStage)
  /// Records that the group has completed the move.
  case completeMove(GroupID, number: UInt32)
  /// Deletes a leaving node from the cluster map. Has no effect while a group still needs the node
  /// (`ClusterMap.canDelete`).
  case deleteMember(NodeID)
  /// Installs the first version of the cluster map. Has no effect if the cluster is already
  /// bootstrapped, except that a migrated map without a cluster ID adopts the given one.
  indirect case bootstrap(ClusterMap)
  /// Changes the users and roles.
  indirect case access(AccessCommand)

  /// Whether only the meta group's leader may propose this command. Such a command is rejected if a
  /// client sends it.
  package var isInternal: Bool {
    switch self {
    case .createKeyspace, .dropKeyspace, .addMember, .removeMember, .replaceMember, .drainMember,
      .undrainMember, .preferLeaders, .pauseMoves, .limitMoves, .abortMoves, .access,
      .createPinnedKeyspace, .createHistoryKeyspace, .setDefaultLevel, .setReplication,
      .recordBackup, .setSloppy, .gatherLeaders, .gatherLeadersInZone, .setZone:
      false
    case .registerMember, .abortMove, .move, .advanceMove, .completeMove, .deleteMember, .bootstrap,
      .unlistHolder:
      true
    }
  }
}
