internal import KVBase
package import KVClient
internal import KVCommand
internal import KVLeaderless
internal import KVWire

/// Discards an unfinished restore. It needs no backup, and can be repeated.
package struct RestoreAborter: Sendable {
  let cluster: TargetCluster

  /// Returns false if the cluster has no unfinished restore.
  package func run() async throws -> Bool {
    var hasSeenRestore = false
    return try await cluster.repeatingIfOutdated {
      var map = try await cluster.map()
      guard let attempt = map.restore?.attempt ?? map.staged?.attempt else { return hasSeenRestore }
      hasSeenRestore = true
      if map.restore?.isAborted != true {
        try await cluster.awaitVersion(.third, toRestore: nil)
        try await cluster.send(.entry(RestoreEntry(attempt, .abort)), to: .meta)
        // The aborted restore has a new attempt, which only the cluster knows.
        guard map.restore?.stage == .cancelling else { throw TargetCluster.Outdated() }
      }
      while let state = map.restore {
        let target = RestoreAttempt(cluster: cluster, map: map, id: state.attempt)
        try await target.forEachPartition {
          guard state.stage == .cancelling else { return try await Self.clear($0, target) }
          try await target.send(.unlock, to: $0)
        }
        let next = RestoreEntry(state.attempt, state.stage == .cancelling ? .finish : .cancel)
        try await cluster.send(.entry(next), to: .meta)
        _ = map.apply(next)
      }
      return true
    }
  }

  private static func clear(_ partition: PartitionID, _ target: RestoreAttempt) async throws {
    try await target.send(.clear, to: partition)
    guard target.map.hasHadAPKeyspace else { return }
    // Only some ap replicas may have the backup's stable time, and the others would then ignore
    // their messages. All ap keyspaces are dropped, so any later time is stable.
    let clock = try await target.apClock(of: partition)
    try await target.sendToReplicas(
      .apEnd(attempt: target.id, stable: clock.wholeSecond, clock: clock, PurgePoints()),
      of: partition)
  }
}

extension RestoreAborter {
  package init(client: Client, timeout: Duration) {
    cluster = TargetCluster(client: client, timeout: timeout)
  }
}
