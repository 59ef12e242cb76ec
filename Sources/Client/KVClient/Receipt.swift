internal import KVBase
internal import KVClientCore
internal import KVCommand
package import KVWire

/// Details of how a call was served: by which node, by which method, and at which position in the
/// log. Add receipts to a `SessionToken` for session consistency.
public struct Receipt: Hashable, Sendable {
  /// How the call was served. In a cp keyspace, this is `commit`, `read-index`, `lease`, `session`
  /// or `stale`. In an ap keyspace, it is the consistency level: `one`, `quorum`, `all` or
  /// `session`.
  public var served: String
  /// The ID of the node that responded.
  public var node: UInt32
  /// The Raft group. Group 0 is the meta group, and partition p is group p + 1.
  public var group: UInt32
  /// The Raft term of the responding replica, or 0 in an ap keyspace.
  public var term: UInt64
  /// For a write, the index of its log entry, or of the retry's entry if a retry was answered. For
  /// a read, the replica's applied index when it served the read. Always 0 in an ap keyspace.
  public var index: UInt64
  /// The number of replicas that confirmed the call; 1 if no other replica was contacted. In a cp
  /// keyspace, replicas beyond a majority are not counted. It is 0 for a held write.
  public var replicas: Int
  /// Additional details for an ap keyspace, or `nil` in a cp keyspace.
  public var quorum: Quorum?
  /// The log indexes of a transaction across partitions, whose coordinator is `group`.
  var indexes: [PartitionMark] = []

  /// Whether `node` holds this write for replicas that have not confirmed it. The write is on that
  /// node's disk, and reads miss it until it is delivered. See `Client.createSloppyKeyspace`.
  public var isHeld: Bool { quorum?.answered.isEmpty == true }

  /// The details of a receipt that apply only to ap keyspaces.
  public struct Quorum: Hashable, Sendable {
    /// For a write, the version that was assigned to it. For a read, the latest version of the key.
    /// If a read finds no version, this is the time up to which the replica has received all
    /// writes. See `Value.version` for the format.
    public var version: UInt64
    /// The IDs of the nodes that responded. The coordinator comes first, unless the other replicas
    /// met a write's consistency level without it. Empty for a held write.
    public var answered: [UInt32]
    /// The IDs of the nodes to which the read sent a repair. They may not all have stored it yet.
    public var repaired: [UInt32]
    /// Whether the write is on disk on the nodes that responded. `false` for a write with
    /// `Durability.periodic`, and always `true` for a read.
    public var isSynced: Bool

    /// The wire receipt, keyspace and key are kept so that `SessionToken` can record them.
    fileprivate var receipt: APReceipt?
    fileprivate var keyspace = ""
    fileprivate var key = Bytes()

    /// Creates the details, for example in a test double. A `SessionToken` ignores them.
    public init(
      version: UInt64, answered: [UInt32], repaired: [UInt32] = [], isSynced: Bool = true
    ) {
      self.version = version
      self.answered = answered
      self.repaired = repaired
      self.isSynced = isSynced
    }
  }

  /// Creates a receipt, for example in a test double.
  public init(
    served: String = "commit", node: UInt32 = 1, group: UInt32 = 1, term: UInt64 = 0,
    index: UInt64 = 0, replicas: Int = 1, quorum: Quorum? = nil
  ) {
    self.served = served
    self.node = node
    self.group = group
    self.term = term
    self.index = index
    self.replicas = replicas
    self.quorum = quorum
  }

  package init(_ receipt: KVWire.Receipt) {
    served = receipt.served.name
    node = receipt.node.rawValue
    group = receipt.group.rawValue
    term = receipt.term.rawValue
    index = receipt.index.rawValue
    replicas = Int(receipt.replicas)
  }

  /// Creates the receipt for a call that accessed `key` in an ap keyspace.
  init(_ receipt: APReceipt, keyspace: String, key: Bytes) {
    served = receipt.level.name
    node = receipt.node.rawValue
    group = GroupID(partition: receipt.partition).rawValue
    term = 0
    index = 0
    replicas = receipt.responders.count
    quorum = Quorum(
      version: receipt.version.time.rawValue, answered: receipt.responders.map(\.rawValue),
      repaired: receipt.repaired.map(\.rawValue), isSynced: receipt.isSynced)
    quorum?.receipt = receipt
    quorum?.keyspace = keyspace
    quorum?.key = key
  }

  func remember(in memory: inout SessionMemory) {
    if let quorum {
      guard let receipt = quorum.receipt else { return }
      memory.add(receipt, keyspace: quorum.keyspace, key: quorum.key)
    } else {
      memory.add(index: LogIndex(index), of: GroupID(group))
      memory.add(indexes)
    }
  }
}
