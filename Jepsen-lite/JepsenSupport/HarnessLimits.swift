package import KVBase

/// Fixed timeouts and polling intervals of the harness. If a request times out, its outcome is
/// unknown. If a wait for some cluster state times out, the run is invalid. A wait that reports a
/// violation instead must be a `ClusterWait`.
package enum HarnessLimits {
  /// Default time to wait for a process to exit. After it, `ClusterNode.terminate` sends SIGKILL.
  package static let processExit: Duration = .seconds(10)
  /// Interval between checks of whether a process has exited.
  static let processPoll: Duration = .milliseconds(1)
  /// A node that does not return its status within this time counts as unresponsive.
  package static let report: TimeAmount = .seconds(1)
  /// Shorter status timeout for finding a key's leader, as when a nemesis chooses its target.
  package static let quickReport: TimeAmount = .milliseconds(700)
  /// How long each check waits for the replicas to converge after the faults have ended.
  package static let convergence: Duration = .seconds(20)
  /// Usual polling interval while the harness waits for nodes to reach some state.
  package static let poll: Duration = .milliseconds(50)
  package static let convergencePoll: Duration = .milliseconds(100)
  /// Time limit for a join, removal or replacement, including the faults injected during it.
  package static let memberChange: Duration = .seconds(180)
  /// Time limit in the crash scenarios for restarted nodes to elect leaders, catch up or become
  /// balanced.
  package static let recovery: Duration = .seconds(60)
  /// Timeout of the crash scenarios' calls under load. It equals the client library's default.
  package static let call: Duration = .seconds(5)
  /// Timeout of the reads with which the crash scenarios verify the keys.
  package static let finalRead: Duration = .seconds(20)
}
