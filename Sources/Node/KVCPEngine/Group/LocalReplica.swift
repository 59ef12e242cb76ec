internal import KVBase
internal import KVLog
internal import KVNodeContract
internal import KVRaft
internal import KVWire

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

  /// Adds the writes that the Raft core has requested to the log batch.
  func appendWrites(of requested: borrowing RaftOutputs, to log: inout LogBatch) {
    for persist in requested.persists {
      if let hardState = persist.hardState { log.append(.hardState(group, hardState)) }
      if !persist.entries.isEmpty { log.append(.entries(group, persist.entries)) }
      log.append(LogBatch.Completion(replica: handle, kind: .raft(persist.token)))
    }
  }

  func reportEvents(
    of requested: borrowing RaftOutputs, _ raft: borrowing RaftCore, _ outputs: inout NodeOutputs
  ) {
    if requested.roleChanged {
      outputs.events.append(
        .role(group: group, role: raft.role, term: raft.term, leader: raft.leader))
    }
    if requested.commitAdvanced {
      outputs.events.append(.committed(group: group, index: raft.commitIndex))
    }
    if requested.configurationChanged {
      outputs.events.append(.configuration(group: group, index: raft.lastIndex, raft.configuration))
    }
  }

  func receipt(forCommitOf index: LogIndex, _ raft: borrowing RaftCore) -> Receipt {
    Receipt(
      served: .commit, node: identity.id.node, group: group, term: raft.term, index: index,
      replicas: raft.majority)
  }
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

  func send(
    _ body: HeartbeatMessage.Body, term: Term, from own: ReplicaIdentity, to: ReplicaID,
    _ outputs: inout NodeOutputs
  ) {
    guard let connection = peers.connection(to: to.node) else { return }
    outputs.peerFrames.append(
      HeartbeatMessage(group: own.group, from: own.id, to: to, term: term, body: body),
      on: connection)
  }
}
