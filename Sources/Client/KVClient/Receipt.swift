internal import KVBase
internal import KVClientCore
package import KVWire

/// How a call came to be answered.
public struct Receipt: Hashable, Sendable {
  /// How it was served: `commit`, `read-index`, `lease`, `session` or `stale`; in an ap keyspace
  /// its level: `one`, `quorum`, `all` or `session`.
  public var served: String
  /// The node that answered.
  public var node: UInt32
  /// The Raft group; 0 is the meta group, partition p is group p + 1.
  public var group: UInt32
  /// The term of the group's leader; 0 in an ap keyspace.
  public var term: UInt64
  /// A write: the index of its log entry. A read: what was applied when it was served. 0 in an ap
  /// keyspace.
  public var index: UInt64
  /// Replicas that confirmed it; 1 where nobody was asked.
  public var replicas: Int
  /// What only an ap keyspace says; `nil` in a cp one.
  public var quorum: Quorum?

  /// How the replicas of an ap keyspace answered.
  public struct Quorum: Hashable, Sendable {
    /// A write: the version that it was given. A read: the latest version of the key; where there
    /// is none, the time before which no write is missing. As `Value.version`.
    public var version: UInt64
    /// The nodes that answered, the one that coordinated the call first.
    public var answered: [UInt32]
    /// The nodes that a read brought up to date before it was answered.
    public var repaired: [UInt32]
    /// Whether it is on the disks of those that answered; false with `Durability.periodic`.
    public var isSynced: Bool

    /// For session tokens.
    fileprivate let receipt: QuorumReceipt
    fileprivate let keyspace: String
    fileprivate let key: Bytes
  }

  package init(_ receipt: KVWire.Receipt) {
    served = receipt.served.name
    node = receipt.node.rawValue
    group = receipt.group.rawValue
    term = receipt.term.rawValue
    index = receipt.index.rawValue
    replicas = Int(receipt.replicas)
  }

  /// Of a call about `key`.
  init(_ receipt: QuorumReceipt, keyspace: String, key: Bytes) {
    served = receipt.level.name
    node = receipt.node.rawValue
    group = GroupID(partition: receipt.partition).rawValue
    term = 0
    index = 0
    replicas = receipt.answered.count
    quorum = Quorum(
      version: receipt.version.time.rawValue, answered: receipt.answered.map(\.rawValue),
      repaired: receipt.repaired.map(\.rawValue), isSynced: receipt.isSynced, receipt: receipt,
      keyspace: keyspace, key: key)
  }

  func remember(in memory: inout SessionMemory) {
    if let quorum {
      memory.add(quorum.receipt, keyspace: quorum.keyspace, key: quorum.key)
    } else {
      memory.add(index: LogIndex(index), of: GroupID(group))
    }
  }
}
