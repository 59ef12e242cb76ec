internal import KVBase
internal import KVLog
internal import KVNodeContract
internal import KVRaft
internal import KVWire

/// This node's replica of a group: its Raft core, the outputs that the core has produced, and how
/// far its state is applied. The other parts of a `RaftGroup` act on it. Messages address it by
/// `identity`, and the engine by `handle`.
struct RaftReplica: Sendable {
  let handle: ReplicaHandle
  var raft: RaftCore
  /// The outputs of `raft` that `RaftGroup` has not executed yet. The buffer is reused.
  var raftOutputs = RaftOutputs()
  var applying: ApplyProgress

  var group: GroupID { raft.group }
  var identity: ReplicaIdentity { ReplicaIdentity(group: raft.group, id: raft.id) }
  var isLeader: Bool { raft.role == .leader }
  var appliedIndex: LogIndex { applying.index }

  /// Adds the core's writes to the log batch. The core requests writes only when it is flushed.
  mutating func flush(in turn: inout CPTurn) {
    raft.flush(now: turn.now.instant, into: &raftOutputs)
    for persist in raftOutputs.persists {
      if let hardState = persist.hardState { turn.log.append(.hardState(group, hardState)) }
      if !persist.entries.isEmpty { turn.log.append(.entries(group, persist.entries)) }
      turn.log.append(LogBatch.Completion(replica: handle, kind: .raft(persist.token)))
    }
  }

  func reportEvents(into outputs: inout NodeOutputs) {
    if raftOutputs.roleChanged {
      outputs.events.append(
        .role(group: group, role: raft.role, term: raft.term, leader: raft.leader))
    }
    if raftOutputs.commitAdvanced {
      outputs.events.append(.committed(group: group, index: raft.commitIndex))
    }
    if raftOutputs.configurationChanged {
      outputs.events.append(.configuration(group: group, index: raft.lastIndex, raft.configuration))
    }
  }

  func receipt(forCommitOf index: LogIndex) -> Receipt {
    Receipt(
      served: .commit, node: raft.id.node, group: group, term: raft.term, index: index,
      replicas: raft.majority)
  }

  /// Sends a snapshot message in the current term.
  func send(
    _ message: SnapshotMessage, to peer: ReplicaID, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) {
    identity.send(.snapshot(message), to: peer, term: raft.term, in: &turn, &outputs)
  }
}
