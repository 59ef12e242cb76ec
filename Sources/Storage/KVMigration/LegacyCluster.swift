internal import KVBase
internal import KVCommand
internal import KVPlacement
internal import KVState

/// Translates the meta group of e36daf3, which stored the cluster ID, the keyspaces and the
/// registered data directories. Members and replica sets followed from each node's flags.
///
/// Replicas migrate at different applied indexes. Translating a state and then applying a
/// translated entry therefore gives the same map as applying the entry first. The map uses only
/// flags that the creation digest covers. These exclude addresses, so a member has no address until
/// this build registers one. e36daf3 always dialed the addresses in the flags and never updated the
/// registered ones, so those may be stale and are dropped.
struct LegacyCluster {
  /// e36daf3 accepted `--zones` for only some nodes, and the current flags do not. With at most
  /// this many nodes, the migration finds out which nodes had none. A larger cluster must match
  /// exactly.
  private static let searchedZones = 10

  /// The map after the meta group's first entry. It has no cluster ID yet.
  private let initial: ClusterMap

  /// Finds the settings with this digest. Returns `nil` if the cluster had other members or zones.
  init?(_ given: [MemberRecord], creationDigest: UInt64) {
    let isSearched = given.count <= Self.searchedZones && given.contains { !$0.zone.isEmpty }
    for omitted in 0..<(isSearched ? 1 << given.count : 1) {
      let members = given.enumerated().map { at, member in
        MemberRecord(
          node: member.node, directoryID: 0, address: "",
          zone: omitted >> at & 1 == 1 ? "" : member.zone)
      }
      for partitions in (0...Limits.partitions.trailingZeroBitCount).map({ 1 << $0 }) {
        for replication in 1...7
        where Self.digest(members, partitions, replication) == creationDigest {
          initial = Self.map(members, partitions, replication)
          return
        }
      }
    }
    return nil
  }

  private static func digest(
    _ members: [MemberRecord], _ partitions: Int, _ replication: Int
  ) -> UInt64 {
    var writer = ByteWriter()
    writer.append(UInt8(1))
    writer.append(UInt32(partitions))
    writer.append(UInt32(replication))
    writer.append(KeyspaceMode.cp.rawValue)
    for member in members {
      writer.append(member.node.rawValue)
      writer.append(short: member.zone)
    }
    return writer.checksum(from: 0)
  }

  private static func map(
    _ members: [MemberRecord], _ partitions: Int, _ replication: Int
  ) -> ClusterMap {
    let all = members.map { ReplicaID(node: $0.node) }
    let meta = ReplicaSet(
      epoch: Epoch(1), voters: Array(all.prefix(MapLimits.metaVoters)),
      learners: Array(all.dropFirst(MapLimits.metaVoters)))
    let placement = Placement.initial(
      members: members.map { PlacementMember(node: $0.node, zone: $0.zone) },
      partitions: partitions, replication: replication)
    let sets = placement.replicas.map { nodes in
      ReplicaSet(epoch: Epoch(1), voters: nodes.map { ReplicaID(node: $0) })
    }
    return ClusterMap(
      forming: 0, members: members, replicaSets: [meta] + sets, defaultMode: .cp,
      replication: replication)
  }

  /// Throws unless the computed replica sets are those that the log's groups have.
  func check(_ log: LegacyLog) throws(StorageError) {
    for (group, replica) in log.replicas {
      let expected = initial.replicaSet(of: group).map {
        GroupConfiguration(voters: $0.voters, learners: $0.learners)
      }
      guard expected == replica.configuration else {
        throw .damaged("the replicas of \(group) in the log do not match the cluster's settings")
      }
    }
  }

  /// Commands have their current encoding, except for kind 34, which registers a member, and kind
  /// 35, which sets the u64 cluster ID. Neither has a client session.
  func imported(_ entry: LogEntry, of group: GroupID) throws(StorageError) -> LogEntry {
    func translated(_ command: MetaCommand) -> LogEntry {
      ImportedEntry.wrapping(entry, translation: Command(session: .none, body: .meta(command)))
    }
    // The first entry is a leader's no-op. It installs the map, because a replica that is added
    // later starts with an empty map and may replay the whole log.
    if group == .meta, entry.index == LogIndex(1) { return translated(.bootstrap(initial)) }
    if entry.kind == .noop { return entry }
    do throws(WireError) {
      var reader = ByteReader(entry.payload)
      switch try reader.read(count: 34)[1] {
      case 34: return translated(.registerMember(try Self.member(from: &reader)))
      case 35:
        var named = initial
        named.clusterID = try reader.read(UInt64.self)
        return translated(.bootstrap(named))
      default:
        _ = try Command(decoding: entry.payload)
        return ImportedEntry.wrapping(entry)
      }
    } catch {
      throw .damaged("cannot decode entry \(entry.index) of \(group): \(error)")
    }
  }

  /// Reads u8 1, u64 epoch, u64 cluster ID, u32 next keyspace, and three lists with u32 counts:
  /// keyspaces, u32 dropped keyspaces, and registered members.
  func map(from reader: inout ByteReader) throws(WireError) -> ClusterMap {
    try reader.readLegacyVersion()
    var map = initial
    map.epoch = Epoch(try reader.read(UInt64.self))
    map.clusterID = try reader.read(UInt64.self)
    map.nextKeyspace = KeyspaceID(try reader.read(UInt32.self))
    map.keyspaces = []
    for _ in 0..<(try reader.read(UInt32.self)) {
      map.keyspaces.append(try KeyspaceDescriptor(from: &reader))
    }
    map.dropped = try Self.keyspaceIDs(from: &reader)
    for _ in 0..<(try reader.read(UInt32.self)) {
      let member = try Self.member(from: &reader)
      guard let at = map.members.firstIndex(where: { $0.node == member.node }) else {
        throw .invalid("cluster map: a registered node is not a member")
      }
      map.members[at].directoryID = member.directoryID
    }
    return map
  }

  /// Reads u32 node, u64 data directory ID and the address (u16 length, bytes).
  private static func member(from reader: inout ByteReader) throws(WireError) -> MemberRecord {
    let member = MemberRecord(
      node: NodeID(try reader.read(UInt32.self)), directoryID: try reader.read(UInt64.self),
      address: "")
    _ = try reader.readText(limit: Limits.addressBytes, what: "address")
    return member
  }

  static func keyspaceIDs(from reader: inout ByteReader) throws(WireError) -> KeyspaceIDSet {
    var ids = KeyspaceIDSet()
    for _ in 0..<(try reader.read(UInt32.self)) {
      _ = ids.insert(KeyspaceID(try reader.read(UInt32.self)))
    }
    return ids
  }

  /// Reads u8 1, then the voters, the outgoing voters and the learners (each u32 count, u64 IDs).
  static func configuration(
    from reader: inout ByteReader
  ) throws(WireError) -> GroupConfiguration {
    try reader.readLegacyVersion()
    var lists: [[ReplicaID]] = [[], [], []]
    for list in lists.indices {
      for _ in 0..<(try reader.read(UInt32.self)) {
        lists[list].append(ReplicaID(rawValue: try reader.read(UInt64.self)))
      }
    }
    return GroupConfiguration(voters: lists[0], outgoing: lists[1], learners: lists[2])
  }
}

extension ByteReader {
  /// Every encoding of e36daf3 starts with the version 1.
  mutating func readLegacyVersion() throws(WireError) {
    let version = try read(UInt8.self)
    guard version == 1 else { throw .unknownValue(what: "format version", value: UInt64(version)) }
  }
}
