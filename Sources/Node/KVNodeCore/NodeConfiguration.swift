package import KVBase
package import KVCommand
package import KVRaft

/// What a node is started with. `members`, `partitions`, `replication` and `defaultMode` form a
/// cluster, once; afterwards the map says what they are.
package struct NodeConfiguration: Sendable {
  package struct Member: Hashable, Sendable {
    package var node: NodeID
    /// `host:port`.
    package var address: String
    package var zone: String

    package init(node: NodeID, address: String, zone: String = "") {
      self.node = node
      self.address = address
      self.zone = zone
    }
  }

  /// A cluster that was there before this node, as its map has it.
  package struct Joining: Hashable, Sendable {
    package var clusterID: UInt64
    /// The replica of the meta group that the map has this node make.
    package var replica: ReplicaID

    package init(clusterID: UInt64, replica: ReplicaID) {
      self.clusterID = clusterID
      self.replica = replica
    }
  }

  package enum LinearizableReads: UInt8, Sendable { case readIndex, lease }

  package var node: NodeID
  /// Of the cluster to be formed, this node included; by id.
  package var members: [Member]
  /// Of a node that is new, where `members` are those of a cluster that it joins.
  package var joining: Joining?
  package var partitions: Int = 32
  package var replication: Int = 3
  package var defaultMode: KeyspaceMode = .cp
  /// Of the keyspace `default`, where its mode is ap.
  package var defaultQuorum = QuorumSettings()
  package var linearizableReads: LinearizableReads = .readIndex
  package var raft = RaftSettings()
  /// Random, made with the data directory.
  package var incarnation: UInt64
  /// What the data directory's identity file says; 0: not known yet.
  package var clusterID: UInt64 = 0
  /// The highest number under which the node may have announced itself: `NodeOutputs.announcement`.
  package var announcement: UInt64 = 0
  /// Durable, with the present start as its latest.
  package var history = DirectoryHistory()
  /// Where this node serves, as others are told.
  package var address: String
  /// The creation digest that the data directory was made with; `nil`: it is new.
  package var recordedDigest: UInt64?
  package var software: String = ""
  /// Where some of the other nodes are reached from here, whatever else says where they are.
  package var peerAddresses: [(node: NodeID, address: String)] = []
  /// Connections of clients; one more is refused.
  package var clientLimit: Int = 4096
  /// Log bytes since the last flush of the state that ask for the next one.
  package var flushBytes: Int = 32 << 20
  /// Log bytes kept for followers that lag; beyond them they get a snapshot.
  package var logKeepBytes: Int = 64 << 20
  /// Bytes of ap records that a node is owed; beyond them they are left to a round.
  package var hintKeepBytes: Int = Limits.hintBytes
  /// Entry bytes that a follower holds committed and not applied before it takes no more. Smaller
  /// in simulation only.
  package var backlogBytes: Int = Limits.backlogBytes

  package init(node: NodeID, members: [Member], incarnation: UInt64) {
    self.node = node
    self.members = members.sorted { $0.node < $1.node }
    self.incarnation = incarnation
    address = members.first { $0.node == node }?.address ?? ""
  }

  /// Of what creates a cluster: ids, partitions, replication, mode; not addresses. Nodes compare it
  /// while their cluster is not formed.
  package var creationDigest: UInt64 {
    if let recordedDigest { return recordedDigest }
    var writer = ByteWriter()
    writer.append(UInt8(1))
    writer.append(UInt32(partitions))
    writer.append(UInt32(replication))
    writer.append(defaultMode.rawValue)
    for member in members {
      writer.append(member.node.rawValue)
      writer.append(short: member.zone)
    }
    return XXH3.hash(writer.take())
  }
}
