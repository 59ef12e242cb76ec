internal import KVAPEngine
internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract

/// Executes this node's part of the replica moves in the cluster map. It creates and removes cp
/// replicas, and reports the progress of both engines to the meta group's leader. On that leader,
/// it proposes the next stage of each move.
struct MoveCoordinator: Sendable {
  private var ledger = MoveLedger()

  /// Creates and removes this node's cp replicas to match the cluster map. A replica that a move
  /// adds starts empty and is filled by the group's leader. A replica that is no longer in the
  /// replica set is removed. The meta group's replica is never removed, because the node needs it
  /// to learn the cluster map.
  static func reconcile(
    _ map: ClusterMap, now: Instant, _ host: NodeStatus, _ cp: inout CPEngine,
    _ log: inout LogBatch, _ outputs: inout NodeOutputs
  ) {
    for at in map.replicaSets.indices {
      let group = GroupID(UInt32(at))
      if let id = cp.replica(of: group) {
        guard group != .meta, !map.replicaSets[at].includes(id) else { continue }
        cp.removeReplica(group, host, &log, &outputs)
      } else if let id = map.replicaSets[at].move?.replica(on: host.node), id.ordinal > 0,
        // Skip a replica that was lost with this node's previous disk; another move will follow.
        map.member(host.node)?.hasLost(id) == false
      {
        let empty = ReplicaSet(epoch: map.replicaSets[at].epoch, voters: [], learners: [id])
        cp.createReplica(group, id, empty, map, now: now, host, &log, &outputs)
      }
    }
  }

  /// Advances the moves of the groups that this node leads, and reports the progress of its
  /// replicas. Each call repeats a report until the cluster map reflects it.
  mutating func advance(
    _ map: ClusterMap, now: Now, _ host: NodeStatus, _ cp: inout CPEngine, _ ap: inout APEngine,
    _ verifier: inout Verifier, _ outputs: inout NodeOutputs
  ) {
    func send(_ fact: MoveReport.Fact, of group: GroupID, _ move: ReplicaMove, from: ReplicaID) {
      guard let leader = cp.leader(of: .meta) else { return }
      let report = MoveReport(
        from: from, to: ReplicaID(node: leader), group: group, number: move.number, fact)
      if cp.leads(.meta) {
        receive(report, now: now, &cp)
      } else if let connection = host.peers.connection(to: leader) {
        outputs.peerFrames.append(report, on: connection)
      }
    }
    for at in map.replicaSets.indices where map.replicaSets[at].move?.stage == .ready {
      let group = GroupID(UInt32(at))
      guard let move = map.replicaSets[at].move, cp.leads(group) else { continue }
      let verifies = map.version >= .second && !NodeCoreFault.learnerNotVerified.isPlanted
      let verified = verifies ? verifier.verifiedReplicas(of: group, now: now.instant) : move.voters
      switch cp.advanceMove(move, of: group, verified: verified, now: now, host, &outputs) {
      case .wait, .proposed: continue
      case .verify(let learners): verifier.verify(learners, of: group, now: now.instant)
      case .done: send(.concluded, of: group, move, from: ReplicaID(node: host.node))
      }
    }
    for (partition, replica, progress) in ap.moveProgress(now: now) {
      let group = GroupID(partition: partition)
      guard let move = map.replicaSet(of: group)?.move else { continue }
      send(.apProgress(progress), of: group, move, from: replica)
    }
    guard cp.leads(.meta) else { return }
    for command in ledger.next(map) { cp.propose(.meta(command), to: .meta, now: now) }
  }

  mutating func receive(_ report: MoveReport, now: Now, _ cp: inout CPEngine) {
    guard cp.leads(.meta), let command = ledger.receive(report) else { return }
    cp.propose(.meta(command), to: .meta, now: now)
  }
}
