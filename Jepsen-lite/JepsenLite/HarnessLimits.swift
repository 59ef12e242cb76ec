internal import KVBase

/// Fixed timeouts and polling intervals of the harness. If a request times out, its outcome is
/// unknown. If a wait for some cluster state times out, the run is invalid. Some waits report a
/// violation instead.
enum HarnessLimits {
  /// Default time to wait for a process to exit. After it, `ClusterNode.terminate` sends SIGKILL.
  static let processExit: Duration = .seconds(10)
  /// Interval between checks of whether a process has exited.
  static let processPoll: Duration = .milliseconds(1)
  /// A node that does not return its status within this time counts as unresponsive.
  static let report: TimeAmount = .seconds(1)
  /// Shorter status timeout for finding a key's leader, as when a nemesis chooses its target.
  static let quickReport: TimeAmount = .milliseconds(700)
  /// How long each check waits for the replicas to converge after the faults have ended.
  static let convergence: Duration = .seconds(20)
  /// Usual polling interval while the harness waits for nodes to reach some state.
  static let poll: Duration = .milliseconds(50)
  static let convergencePoll: Duration = .milliseconds(100)
  /// Time limit for a join, removal or replacement, including the faults injected during it.
  static let memberChange: Duration = .seconds(180)
  /// Time limit in the crash scenarios for restarted nodes to elect leaders, catch up or become
  /// balanced.
  static let recovery: Duration = .seconds(60)
}
