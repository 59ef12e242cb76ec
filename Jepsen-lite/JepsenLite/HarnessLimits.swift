internal import KVBase

/// Fixed timeouts and polling intervals of the harness. If a request times out, its outcome is
/// unknown. If a wait for some cluster state times out, the run is invalid. Some waits report a
/// violation instead.
enum HarnessLimits {
  /// Time that a process has to exit before it is killed. If the process was expected to exit on
  /// its own, the timeout is reported as a finding.
  static let processExit: Duration = .seconds(10)
  /// Interval between checks of whether a process has exited.
  static let processPoll: Duration = .milliseconds(1)
  /// A node that does not return its status within this time counts as unresponsive.
  static let report: TimeAmount = .seconds(1)
  /// Shorter status timeout, used while a nemesis needs the status to choose its target.
  static let quickReport: TimeAmount = .milliseconds(700)
  /// All replicas must converge within this time after the faults have ended.
  static let convergence: Duration = .seconds(20)
  /// Polling interval while the harness waits for nodes to reach some state.
  static let poll: Duration = .milliseconds(50)
  static let convergencePoll: Duration = .milliseconds(100)
  /// Time limit for a join, removal or replacement, including the faults injected during it.
  static let memberChange: Duration = .seconds(180)
  /// Time limit for a restarted cluster to serve requests, elect leaders and become balanced.
  static let recovery: Duration = .seconds(60)
}
