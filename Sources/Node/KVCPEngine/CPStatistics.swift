package import KVBase
internal import KVRaft
internal import KVSaga
internal import KVState

/// Figures about the groups that a node leads, for its metrics.
package struct CPStatistics: Sendable {
  /// Sagas that ended while this node led their coordinator partition, since the node started.
  package private(set) var completedSagas: UInt64 = 0
  package private(set) var compensatedSagas: UInt64 = 0
  package private(set) var resolvedSagas: UInt64 = 0
  /// The ended sagas in which a compensation broke the bounds of its step.
  package private(set) var outOfBoundsSagas: UInt64 = 0
  package private(set) var runningSagas = 0
  package private(set) var stuckSagas = 0
  /// The committed entries that each node has not acknowledged, summed over the groups.
  package private(set) var followerLag: [(node: NodeID, entries: UInt64)] = []

  mutating func countEnded(_ updates: SagaUpdates) {
    for record in updates.records {
      switch record.outcome {
      case .completed: completedSagas += 1
      case .compensated: compensatedSagas += 1
      case .resolved: resolvedSagas += 1
      case nil: continue
      }
      if record.operations.indices.contains(where: record.isOutOfBounds) { outOfBoundsSagas += 1 }
    }
  }

  /// Returns these totals together with the current state of the leaders in `table`.
  func measuring(_ table: borrowing ReplicaTable) -> CPStatistics {
    var measured = self
    for slot in table.live where table[slot].isLeader { measured.add(table[slot]) }
    return measured
  }

  private mutating func add(_ leader: borrowing RaftGroup) {
    let sagas = leader.duties.sagas.counts
    runningSagas += sagas.unfinished - sagas.stuck
    stuckSagas += sagas.stuck
    let commit = leader.replica.raft.commitIndex.rawValue
    for follower in leader.replica.raft.progress {
      addLag(commit - min(commit, follower.match.rawValue), of: follower.replica.node)
    }
  }

  private mutating func addLag(_ entries: UInt64, of node: NodeID) {
    if let at = followerLag.firstIndex(where: { $0.node == node }) {
      followerLag[at].entries += entries
    } else {
      followerLag.append((node, entries))
    }
  }

  /// Adds the figures of another worker.
  package mutating func add(_ other: CPStatistics) {
    completedSagas += other.completedSagas
    compensatedSagas += other.compensatedSagas
    resolvedSagas += other.resolvedSagas
    outOfBoundsSagas += other.outOfBoundsSagas
    runningSagas += other.runningSagas
    stuckSagas += other.stuckSagas
    for (node, entries) in other.followerLag { addLag(entries, of: node) }
  }
}
