package import KVBase

/// The cluster map: the members of the cluster, the replica set of each group, and the keyspaces.
///
/// The map is the replicated state of the meta group, and only that group's log entries change it.
/// The first version is also installed by an entry (`MetaCommand.bootstrap`). Nodes and clients
/// receive the map as an input and route requests by it. Before bootstrap the map is `empty` and
/// has epoch 0.
package struct ClusterMap: Hashable, Sendable {
  /// Incremented on every change. 0 means that the cluster is not bootstrapped.
  package var epoch: Epoch
  /// Chosen at random during bootstrap; 0 before that.
  package var clusterID: UInt64
  /// Set at bootstrap, and raised by a version entry in the meta group's log.
  package var version = ClusterVersion.first
  /// Sorted by node ID.
  package var members: [MemberRecord]
  /// The data directories of deleted members, oldest first. They stay banned if their node IDs are
  /// reused. Always empty at the first cluster version.
  package var removedDirectoryIDs: [UInt64] = []
  /// Indexed by group ID: the meta group first, then one group per partition.
  package var replicaSets: [ReplicaSet]
  /// Target number of replicas per partition, provided that the cluster has that many nodes.
  package var replication: UInt8 = 3
  /// Number of the most recently planned replica move. Moves are numbered from 1.
  package var lastMove: UInt32 = 0
  /// Whether an ap keyspace exists or has ever existed. If so, partition moves other than aborts go
  /// through every `MoveStage`, because a new ap replica must uphold the old replicas' guarantees.
  package var hasHadAPKeyspace = false
  package var movePolicy = MovePolicy()
  package var leaderChoices = LeaderChoices()
  /// The node on which the leaders are gathered. It becomes the preferred leader of each partition
  /// of which it gains a replica, and leaders are not rebalanced. Always `nil` before the fourth
  /// cluster version.
  package var gatheringNode: NodeID?
  /// The zone over which the leaders are rebalanced. Always `nil` while there is a `gatheringNode`,
  /// and before the fifth cluster version.
  package var gatheringZone: String?
  package var nextKeyspace: KeyspaceID
  /// Sorted by keyspace ID.
  package var keyspaces: [KeyspaceDescriptor]
  /// IDs of the dropped keyspaces.
  package var dropped: KeyspaceIDSet
  /// Always empty before the third cluster version, and in a client's map.
  package var formerKeyspaces = FormerKeyspaces()
  package var restore: RestoreState?
  /// The users and roles that an unfinished `restore` has added, and that its abort removes. Always
  /// empty before the third cluster version, and in a client's map.
  package var restoredNames: [String] = []
  /// Always `nil` before the third cluster version.
  package var staged: StagedKeyspace?
  /// The wall time at which the last backup was completed, or 0. Always 0 before the third cluster
  /// version.
  package var lastBackupMilliseconds: UInt64 = 0
  /// The users and roles. Always empty at the first cluster version, and in a client's map.
  package var access = AccessTable()
  /// Sorted by node ID. Always empty before the fourth cluster version.
  package var holders: [HolderListing] = []
  /// Whether a client's map omits keyspaces, because only a later release can use them.
  package private(set) var hasUnknownKeyspaces: Bool = false

  /// The initial state of the meta group, before bootstrap.
  package static var empty: ClusterMap {
    ClusterMap(
      epoch: Epoch(0), clusterID: 0, members: [], replicaSets: [],
      nextKeyspace: .default, keyspaces: [], dropped: [])
  }

  /// Creates the first version of a new cluster's map. The keyspace `default` gets the given
  /// `mode`.
  package init(
    forming clusterID: UInt64, members: [MemberRecord], replicaSets: [ReplicaSet],
    defaultMode mode: KeyspaceMode, quorum: APSettings = APSettings(),
    replication: Int = 3
  ) {
    self.init(
      epoch: Epoch(1), clusterID: clusterID, members: members, replicaSets: replicaSets,
      nextKeyspace: KeyspaceID(KeyspaceID.default.rawValue + 1),
      keyspaces: [
        KeyspaceDescriptor(id: .default, name: "default", mode: mode, apSettings: quorum)
      ], dropped: [])
    self.replication = UInt8(clamping: replication)
    hasHadAPKeyspace = mode == .ap
  }

  private init(
    epoch: Epoch, clusterID: UInt64, members: [MemberRecord], replicaSets: [ReplicaSet],
    nextKeyspace: KeyspaceID, keyspaces: [KeyspaceDescriptor], dropped: KeyspaceIDSet
  ) {
    self.epoch = epoch
    self.clusterID = clusterID
    self.members = members
    self.replicaSets = replicaSets
    self.nextKeyspace = nextKeyspace
    self.keyspaces = keyspaces
    self.dropped = dropped
  }

  /// The map without anything that the third version adds. A restore does not need that, and
  /// release 0.3.0 cannot decode it. A backup with newer rows raises the version again, so that
  /// the release refuses it.
  package var forBackup: ClusterMap {
    var map = self
    map.discardStaged()
    map.lower(to: .second)
    if keyspaces.contains(where: \.hasHistory) { map.version = .third }
    if keyspaces.contains(where: \.apSettings.isSloppy) { map.version = .fourth }
    if !access.revocations.isEmpty || keyspaces.contains(where: \.isMergeable) {
      map.version = .sixth
    }
    return map
  }

  /// Removes the fields that a build of `older` cannot decode. The keyspaces stay as they are.
  package mutating func lower(to older: ClusterVersion) {
    version = min(version, older)
    if older < .fifth { gatheringZone = nil }
    guard older < .fourth else { return }
    staged?.replaced = nil
    staged?.isSwapping = false
    staged?.descriptor.apSettings.isSloppy = false
    holders = []
    gatheringNode = nil
    guard older < .third else { return }
    formerKeyspaces = FormerKeyspaces()
    lastBackupMilliseconds = 0
    staged = nil
    restoredNames = []
  }

  package var isBootstrapped: Bool { epoch > Epoch(0) }
  /// Whether the nodes must raise the version before they serve requests.
  package var awaitsRaise: Bool {
    isBootstrapped && !version.isServed && !ClusterMapFault.servedBeforeRaise.isPlanted
  }
  package var partitions: Int { max(0, replicaSets.count - 1) }
  package var partitionIDs: [PartitionID] { (0..<partitions).map { PartitionID(UInt16($0)) } }

  package func keyspace(named name: String) -> KeyspaceDescriptor? {
    keyspaces.first { $0.name == name }
  }

  package func keyspace(_ id: KeyspaceID) -> KeyspaceDescriptor? {
    keyspaces.first { $0.id == id }
  }

  package func member(_ node: NodeID) -> MemberRecord? { members.first { $0.node == node } }

  package func holder(_ node: NodeID) -> HolderListing? { holders.first { $0.node == node } }

  /// Returns `nil` if the group does not exist.
  package func replicaSet(of group: GroupID) -> ReplicaSet? {
    let at = Int(group.rawValue)
    return at < replicaSets.count ? replicaSets[at] : nil
  }

  /// Encoding: u8 version 5, u64 epoch, u64 cluster id, members (u32 count; `MemberRecord`),
  /// replica sets (u32 count; `ReplicaSet`), u8 replication, u32 last move, u8 whether an ap
  /// keyspace has ever existed, u32 next keyspace, keyspaces (u32 count; `KeyspaceDescriptor`),
  /// dropped (`KeyspaceIDSet`), `MovePolicy`, `LeaderChoices`. Version 4 can still be decoded; it
  /// lacks the last two fields. Above the first cluster version, the format version is 6 and the
  /// `ClusterVersion` follows it. Format 7 appends the removed directories (u32 count; u64 each).
  /// Format 8 appends the `RestoreState` to that. Format 9 instead appends a u8 whether the
  /// `RestoreState` follows, that state, and the `AccessTable`. Format 10 appends the
  /// `FormerKeyspaces` to format 9. Format 11 appends the u64 time of the last backup, a u8 whether
  /// the `StagedKeyspace` follows, that keyspace, and the restored names (u32 count; u16 length and
  /// bytes). Format 12 appends the u32 keyspace that the staged one replaces, and a u8 whether the
  /// swap has started. Format 13 puts the holders (u32 count; `HolderListing`) before those two
  /// fields, and a u8 whether the fields follow. Format 14 has the u32 gathering node after the
  /// holders, and format 15 has the gathering zone (u16 length, bytes) there instead.
  package func encode(into writer: inout ByteWriter) {
    let format = format
    writer.append(format)
    if format > 5 { writer.append(version.rawValue) }
    encodeRouting(into: &writer, .fixed)
    movePolicy.encode(into: &writer)
    leaderChoices.encode(into: &writer)
    guard format > 6 else { return }
    writer.append(UInt32(removedDirectoryIDs.count))
    for directoryID in removedDirectoryIDs { writer.append(directoryID) }
    if format >= 9 { writer.append(restore != nil) }
    restore?.encode(into: &writer)
    if format >= 9 { access.encode(into: &writer) }
    if format >= 10 { formerKeyspaces.encode(into: &writer) }
    guard format >= 11 else { return }
    writer.append(lastBackupMilliseconds)
    writer.append(staged != nil)
    staged?.encode(into: &writer)
    writer.append(UInt32(restoredNames.count))
    for name in restoredNames { writer.append(short: name) }
    if format >= 13 {
      writer.append(UInt32(holders.count))
      for holder in holders { holder.encode(into: &writer) }
      if let gatheringNode { writer.append(gatheringNode.rawValue) }
      if format == 15, let gatheringZone { writer.append(short: gatheringZone) }
      writer.append(staged?.replaced != nil)
    }
    guard let staged, let replaced = staged.replaced else { return }
    writer.append(replaced.rawValue)
    writer.append(staged.isSwapping)
  }

  /// The fields with which every format starts.
  private func encodeRouting(into writer: inout ByteWriter, _ layout: FieldLayout) {
    writer.append(epoch.rawValue)
    writer.append(clusterID)
    writer.append(blocks: members, layout) { $0.encode(into: &$1) }
    writer.append(blocks: replicaSets, layout) { $0.encode(into: &$1, layout) }
    writer.append(replication)
    writer.append(lastMove)
    writer.append(hasHadAPKeyspace)
    writer.append(nextKeyspace.rawValue)
    writer.append(blocks: keyspaces, layout) { $0.encode(into: &$1) }
    dropped.encode(into: &writer)
  }

  /// The oldest format that can hold the map.
  private var format: UInt8 {
    if gatheringNode != nil { return 14 }
    if gatheringZone != nil { return 15 }
    if !holders.isEmpty { return 13 }
    if staged?.replaced != nil { return 12 }
    if lastBackupMilliseconds != 0 || staged != nil || !restoredNames.isEmpty { return 11 }
    if !formerKeyspaces.isEmpty { return 10 }
    if !access.isEmpty { return 9 }
    return version == .first ? 5 : restore != nil ? 8 : removedDirectoryIDs.isEmpty ? 6 : 7
  }

  private static let formatVersion: UInt8 = 15

  package init(from reader: inout ByteReader) throws(WireError) {
    let format = try reader.read(UInt8.self)
    guard (4...Self.formatVersion).contains(format) else {
      throw .unknownValue(what: "map version", value: UInt64(format))
    }
    self = .empty
    if format > 5 { version = try ClusterVersion(from: &reader) }
    try decodeRouting(from: &reader, .fixed)
    guard format > 4 else { return }
    movePolicy = try MovePolicy(from: &reader)
    leaderChoices = try LeaderChoices(from: &reader)
    guard format > 6 else { return }
    let removed = try reader.readCount(
      limit: MapLimits.removedDirectories, minimumSize: 8, what: "removed directories")
    for _ in 0..<removed { removedDirectoryIDs.append(try reader.read(UInt64.self)) }
    let hasRestore = format >= 9 ? try reader.readBool() : format == 8
    if hasRestore { restore = try RestoreState(from: &reader, .fixed) }
    if format >= 9 { access = try AccessTable(from: &reader) }
    if format >= 10 { formerKeyspaces = try FormerKeyspaces(from: &reader) }
    guard format >= 11 else { return }
    lastBackupMilliseconds = try reader.read()
    if try reader.readBool() { staged = try StagedKeyspace(from: &reader) }
    let names = try reader.readCount(limit: AccessLimits.tableBytes, minimumSize: 3, what: "names")
    for _ in 0..<names { restoredNames.append(try AccessTable.name(from: &reader)) }
    guard format >= 12 else { return }
    if format >= 13 {
      for _ in 0..<(try reader.readCount(limit: Limits.nodes, minimumSize: 13, what: "holders")) {
        holders.append(try HolderListing(from: &reader))
      }
      if format == 14 { gatheringNode = NodeID(try reader.read(UInt32.self)) }
      if format == 15 {
        gatheringZone = try reader.readText(limit: Limits.addressBytes, what: "zone")
      }
      guard try reader.readBool() else { return }
    }
    guard staged != nil else { throw .invalid("cluster map: no staged keyspace has a predecessor") }
    staged?.replaced = KeyspaceID(try reader.read(UInt32.self))
    staged?.isSwapping = try reader.readBool()
  }

  private mutating func decodeRouting(from reader: inout ByteReader, _ layout: FieldLayout)
    throws(WireError)
  {
    epoch = Epoch(try reader.read(UInt64.self))
    clusterID = try reader.read(UInt64.self)
    members = try reader.readBlocks(layout, limit: Limits.nodes, what: "members") {
      (reader) throws(WireError) in try MemberRecord(from: &reader, layout)
    }
    replicaSets = try reader.readBlocks(layout, limit: Limits.partitions + 1, what: "replica sets")
    {
      (reader) throws(WireError) in try ReplicaSet(from: &reader, layout)
    }
    guard isBootstrapped ? partitions.nonzeroBitCount == 1 : replicaSets.isEmpty else {
      throw .invalid("cluster map: the partition count must be a power of two (0 before bootstrap)")
    }
    replication = try reader.read(UInt8.self)
    lastMove = try reader.read(UInt32.self)
    hasHadAPKeyspace = try reader.readBool()
    nextKeyspace = KeyspaceID(try reader.read(UInt32.self))
    let count = try reader.readCount(limit: MapLimits.keyspaces, minimumSize: 7, what: "keyspaces")
    for _ in 0..<count {
      if let known = try KeyspaceDescriptor.known(from: &reader, layout) { keyspaces.append(known) }
    }
    hasUnknownKeyspaces = keyspaces.count < count
    guard keyspaces.allSatisfy(hasPartition) else {
      throw .invalid("cluster map: a keyspace is pinned to a partition that does not exist")
    }
    dropped = try KeyspaceIDSet(from: &reader)
  }

  // MARK: The extensible layout

  /// Encodes a client's map in the one format of docs/reference/protocol.md.
  package func encodeExtensibly(into writer: inout ByteWriter) {
    writer.append(version.rawValue)
    encodeRouting(into: &writer, .extensible)
    movePolicy.encode(into: &writer)
    leaderChoices.encode(into: &writer)
    writer.append(list: removedDirectoryIDs) { $1.append($0) }
    writer.append(optionalBlock: restore, .extensible) { $0.encode(into: &$1) }
    writer.append(lastBackupMilliseconds)
    writer.append(optionalBlock: staged, .extensible) { staged, writer in
      writer.append(staged.attempt.rawValue)
      writer.appendBlock(.extensible) { staged.descriptor.encode(into: &$0) }
      writer.append(staged.replaced?.rawValue ?? 0)
      writer.append(staged.isSwapping)
    }
    writer.append(blocks: holders, .extensible) { $0.encode(into: &$1) }
    writer.append(gatheringNode?.rawValue ?? 0)
    writer.append(gatheringZone != nil)
    if let gatheringZone { writer.append(short: gatheringZone) }
  }

  package init(extensibleFrom reader: inout ByteReader) throws(WireError) {
    self = .empty
    version = try ClusterVersion(from: &reader, .extensible)
    try decodeRouting(from: &reader, .extensible)
    movePolicy = try MovePolicy(from: &reader)
    leaderChoices = try LeaderChoices(from: &reader)
    removedDirectoryIDs = try reader.readList(limit: MapLimits.removedDirectories) {
      (reader) throws(WireError) in try reader.read(UInt64.self)
    }
    restore = try reader.readOptionalBlock(.extensible) { (reader) throws(WireError) in
      try RestoreState(from: &reader, .extensible)
    }
    lastBackupMilliseconds = try reader.read()
    if try reader.readBool() {
      staged = try reader.readBlock(.extensible, Self.stagedKeyspace)
      if staged == nil { hasUnknownKeyspaces = true }
    }
    holders = try reader.readBlocks(
      .extensible, limit: Limits.nodes, what: "holders", HolderListing.init(from:))
    let node: UInt32 = try reader.read()
    gatheringNode = node == 0 ? nil : NodeID(node)
    guard try reader.readBool() else { return }
    gatheringZone = try reader.readText(limit: Limits.addressBytes, what: "zone")
  }

  private static func stagedKeyspace(from reader: inout ByteReader) throws(WireError)
    -> StagedKeyspace?
  {
    let attempt = Epoch(try reader.read(UInt64.self))
    guard let known = try KeyspaceDescriptor.known(from: &reader, .extensible) else { return nil }
    let replaced: UInt32 = try reader.read()
    return StagedKeyspace(
      attempt: attempt, descriptor: known, replaced: replaced == 0 ? nil : KeyspaceID(replaced),
      isSwapping: try reader.readBool())
  }
}
