/// The operations that the membership nemesis needs from a system that supports membership changes.
package protocol MemberControl: Sendable {
  /// Marks the node as a member, so that `launch` starts it as a joining node.
  func admit(_ node: Int)
  /// Marks the node as removed, so that it is no longer queried.
  func dismiss(_ node: Int)

  /// Asks the cluster to move the node's replicas away and remove it. Can be repeated while the
  /// node is still a member.
  func remove(_ node: Int) async throws
  /// Declares one data directory of the node lost. Idempotent.
  func declareLost(directoryID: UInt64, of node: Int) async throws
  /// Sets the replication factor. Idempotent.
  func setReplication(_ factor: Int) async throws

  /// Returns the newest membership that any node has reported so far, or `nil` if none has.
  func view() async -> MemberView?
  /// Returns the number of replicas that the node itself reports, or `nil` if it does not respond.
  func replicas(on node: Int) async -> Int?
  /// Returns the nodes that replicate a key, according to the newest membership fetched so far.
  /// Returns `nil` if none has been fetched.
  func holders(of key: String) -> [Int]?

  /// The expected exits of a node after it has been removed.
  var exitsAfterRemoval: [ExpectedExit] { get }
  /// The expected exits of a joining node that cannot reach a quorum.
  var exitsAfterFailedJoin: [ExpectedExit] { get }
}

/// One version of a cluster's membership and placement.
package struct MemberView: Hashable, Sendable {
  package struct Member: Hashable, Sendable {
    /// The member's data directory ID, or 0 if none is registered.
    package var directoryID: UInt64
    package var replicas: Int
    package var zone = ""
  }

  package var epoch: UInt64
  package var members: [Int: Member]
  /// Number of replica moves started since the cluster was bootstrapped.
  package var moves: Int
  /// Whether no replica move is in progress or pending.
  package var isStable: Bool
  /// The different numbers of replicas that the partitions have.
  package var replicasPerPartition: Set<Int> = []
}
