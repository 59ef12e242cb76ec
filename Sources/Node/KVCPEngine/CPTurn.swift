package import KVBase
package import KVNodeContract

/// The surroundings in which the cp engine handles an input: the time, the node's status, the log
/// batch of the event loop iteration, and the limits that all groups share.
///
/// The worker keeps one value for its whole life and lends it to the engine with each input. It is
/// passed `inout` even to functions that only read it, because a struct of this size would
/// otherwise be copied for the call.
package struct CPTurn: Sendable {
  /// The time of the current input. The worker sets it before it calls the engine.
  package var now: Now
  /// Only the worker changes the status.
  package var status: NodeStatus
  /// The log records of both engines that have not been submitted for writing yet.
  package var log = LogBatch()
  /// The rate limit on the data that replicas of both engines receive in bulk.
  package var receiveBudget = ReceiveBudget()
  package var shared: CPSharedState

  /// Whether the node accepts the entry of a saga or a prepare.
  var hasLogSpace: Bool {
    mutating get { !status.isUnderPressure && !shared.uncommitted.isFullWithoutWaiting }
  }

  /// `firstTransfer` must be random; see `SnapshotBudget`.
  package init(_ configuration: NodeConfiguration, firstTransfer: UInt64, now: Now) {
    self.now = now
    status = NodeStatus(configuration)
    shared = CPSharedState(configuration, firstTransfer: firstTransfer)
  }
}
