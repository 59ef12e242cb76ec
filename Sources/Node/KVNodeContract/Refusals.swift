package import KVBase
package import KVCommand
package import KVWire

/// The errors that several parts of a node return when they cannot serve a request.
package enum Refusals {
  package static func name(of group: GroupID) -> String {
    group.partition.map { "partition \($0.rawValue)" } ?? "the meta group"
  }

  package static func shuttingDown(_ node: NodeID, leader: NodeID? = nil) -> Failure {
    Failure(
      .unavailable, .shuttingDown, notStarted: true, "node \(node.rawValue) is shutting down",
      leader: leader, retryAfter: .milliseconds(5))
  }

  /// Returns the error for a request that the keyspace's mode does not support. `problem` is the
  /// error message.
  package static func wrongMode(_ problem: String) -> Failure {
    Failure(.invalidArgument, .wrongMode, notStarted: true, problem)
  }

  package static func dropped(_ keyspace: KeyspaceID) -> Failure {
    Failure(
      .notFound, .unknownKeyspace, notStarted: true, "keyspace \(keyspace.rawValue) was dropped")
  }

  /// Returns the error for a request that names a keyspace which the node's `map` does not list.
  package static func unlisted(_ id: KeyspaceID, in map: ClusterMap, on node: NodeID) -> Failure {
    if map.dropped.contains(id) { return dropped(id) }
    // Keyspace IDs increase, so an ID that is not assigned yet comes from a newer cluster map.
    if id >= map.nextKeyspace && !id.isInternal || id == map.staged?.descriptor.id {
      return mapBehind(node, epoch: map.epoch)
    }
    return Failure(
      .notFound, .unknownKeyspace, notStarted: true,
      "no keyspace has ID \(id.rawValue); fetch the cluster map again")
  }

  package static func mapBehind(_ node: NodeID, epoch: Epoch) -> Failure {
    Failure(
      .unavailable, .mapBehind, notStarted: true,
      "node \(node.rawValue) has an older cluster map (epoch \(epoch)) than the client; retry",
      retryAfter: .milliseconds(20))
  }

  package static func removed(_ group: GroupID, _ node: NodeID, leader: NodeID? = nil) -> Failure {
    Failure(
      .unavailable, .notReplica, notStarted: true,
      "node \(node.rawValue) no longer holds a replica of \(name(of: group))", leader: leader)
  }

  package static func malformed(_ text: String) -> Failure {
    Failure(.invalidArgument, .malformed, notStarted: true, text)
  }

  /// Returns the error for a group that has yet to follow the cluster map to a version.
  package static func notApplied(_ version: ClusterVersion, in group: GroupID) -> Failure {
    Failure(
      .unavailable, .starting, notStarted: true,
      "\(name(of: group)) has not applied cluster version \(version) yet; retry")
  }

  package static let restoreInProgress = Failure(
    .unavailable, .starting, notStarted: true, RestoreRefusal.inProgress.text,
    retryAfter: .milliseconds(200))

  package static let keyspaceFenced = Failure(
    .unavailable, .starting, notStarted: true, RestoreRefusal.fenced.text,
    retryAfter: .milliseconds(20))

  package static let historyNotOpen = Failure(
    .unavailable, .starting, notStarted: true,
    "the leader has not opened the history keyspace yet; retry", retryAfter: .milliseconds(20))

  package static let expired = Failure(
    .deadlineExceeded, .expired, notStarted: true,
    "deadline expired before the request was started")

  package static let cancelled = Failure(
    .cancelled, .none, notStarted: true, "the request was cancelled by the client")
}
