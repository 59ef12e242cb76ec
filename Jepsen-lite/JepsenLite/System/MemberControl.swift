/// What a system whose members can change offers the membership nemesis.
package protocol MemberControl: Sendable {
  /// The node is a member from now on, and `launch` starts it as one that joins.
  func admit(_ node: Int)
  /// The node has left, and is asked nothing any more.
  func dismiss(_ node: Int)

  /// Asks the cluster to move the node's replicas away and remove it. Idempotent.
  func remove(_ node: Int) async throws
  /// Declares one data directory of the node lost. Idempotent.
  func giveUp(incarnation: UInt64, of node: Int) async throws

  /// The newest that any node has reported so far; `nil`: none has yet.
  func view() async -> MemberView?
  /// The number of replicas that the node itself reports; `nil`: it does not answer.
  func replicas(on node: Int) async -> Int?
  /// The nodes that replicate a key as of the last `view`; `nil`: there was none.
  func holders(of key: String) -> [Int]?

  /// How a node ends once it is removed.
  var endsAfterRemoval: [ExpectedEnd] { get }
  /// How a joining node ends that can't reach a quorum.
  var endsOfFailedJoin: [ExpectedEnd] { get }
}

/// One version of a cluster's membership and placement.
package struct MemberView: Hashable, Sendable {
  package struct Member: Hashable, Sendable {
    /// Identifies its data directory; 0: none is registered.
    var incarnation: UInt64
    var replicas: Int
  }

  var epoch: UInt64
  var members: [Int: Member]
  /// Moves begun since the cluster was formed.
  var moves: Int
  /// No replica moves, and none is left to move.
  var isSettled: Bool
}
