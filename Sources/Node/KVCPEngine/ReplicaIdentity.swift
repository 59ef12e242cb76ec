package import KVBase
internal import KVNodeContract

/// Identifies one replica of one group in messages.
package struct ReplicaIdentity: Hashable, Sendable {
  let group: GroupID
  let id: ReplicaID

  package init(group: GroupID, id: ReplicaID) {
    self.group = group
    self.id = id
  }

  /// Sends a message to another replica of the group. If its node is unreachable, the message is
  /// dropped, as it could be on any network.
  func send(
    _ body: PeerMessage.Body, to peer: ReplicaID, term: Term, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard let connection = turn.status.peers.connection(to: peer.node) else { return }
    outputs.peerFrames.append(
      PeerMessage(group: group, from: id, to: peer, term: term, body: body), on: connection)
  }

  func send(
    _ body: HeartbeatMessage.Body, to peer: ReplicaID, term: Term, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    guard let connection = turn.status.peers.connection(to: peer.node) else { return }
    outputs.peerFrames.append(
      HeartbeatMessage(group: group, from: id, to: peer, term: term, body: body), on: connection)
  }
}
