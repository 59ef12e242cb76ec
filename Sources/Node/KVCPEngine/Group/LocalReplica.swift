internal import KVBase
internal import KVNodeContract

/// Identifies one replica of one group in messages.
struct ReplicaIdentity: Hashable, Sendable {
  let group: GroupID
  let id: ReplicaID
}

/// Identifies this node's replica of a group. Messages address it by `identity`, and the engine by
/// `handle`.
struct LocalReplica: Sendable {
  let identity: ReplicaIdentity
  let handle: ReplicaHandle
  var group: GroupID { identity.group }
}

extension NodeStatus {
  /// Sends a message to another replica of the group. If its node is unreachable, the message is
  /// dropped, as it could be on any network.
  func send(
    _ body: PeerMessage.Body, term: Term, from own: ReplicaIdentity, to: ReplicaID,
    _ outputs: inout NodeOutputs
  ) {
    guard let connection = peers.connection(to: to.node) else { return }
    outputs.peerFrames.append(
      PeerMessage(group: own.group, from: own.id, to: to, term: term, body: body), on: connection)
  }
}
