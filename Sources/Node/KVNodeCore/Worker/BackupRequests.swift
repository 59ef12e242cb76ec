internal import KVAPEngine
internal import KVBase
internal import KVNodeContract
internal import KVWire

/// Passes requests about the views of backups to the driver.
///
/// A keyspace with periodic durability acknowledges a write before it is applied. A request to open
/// the ap view therefore waits until the writes that were acknowledged before it are applied. A
/// renewal waits in the same way, so that a backup finds the slow nodes before it pauses writes.
/// While the disk is stalled, the reply omits the replicas for which it would have to wait.
struct BackupRequests: Sendable {
  /// Maximum number of waiting requests. Further ones get RESOURCE_EXHAUSTED.
  private static let waitingLimit = 16

  private var waiting: [(request: BackupRequest, caller: Caller, asOf: [APBackupStatus?])] = []

  mutating func serve(
    _ request: BackupRequest, caller: Caller, _ ap: APEngine, _ status: NodeStatus,
    _ outputs: inout NodeOutputs
  ) {
    switch request.action {
    case .open, .renew:
      guard waiting.count < Self.waitingLimit else {
        return outputs.fail(caller, status.overloaded("backups"))
      }
      waiting.append((request, caller, ap.backupStatuses))
    case .hold, .release, .close, .read:
      outputs.backups.append(NodeOutputs.Backup(caller: caller, request: request, epochs: []))
    }
  }

  mutating func finishTurn(_ ap: APEngine, _ status: NodeStatus, _ outputs: inout NodeOutputs) {
    guard !waiting.isEmpty else { return }
    let current = ap.backupStatuses
    waiting.removeAll { request, caller, earlier in
      var epochs: [Epoch?] = []
      for (then, now) in zip(earlier, current) {
        guard let then, let now, then.epoch == now.epoch else {
          epochs.append(nil)
          continue
        }
        let isComplete: Bool = now.applied >= then.acknowledged
        guard isComplete || status.isDiskStalled else { return false }
        epochs.append(isComplete ? now.epoch : nil)
      }
      outputs.backups.append(NodeOutputs.Backup(caller: caller, request: request, epochs: epochs))
      return true
    }
  }
}
