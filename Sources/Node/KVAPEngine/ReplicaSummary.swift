internal import KVBase
internal import KVState
internal import KVWire

/// The part of a replica's state that status reports and periodic checks need.
struct ReplicaSummary: Sendable {
  let partition: PartitionID
  let set: QuorumSet
  let hints: [HintBacklog]
  /// See `APReplica.lag`.
  let lag: UInt64
  fileprivate let tombstones: Int
  fileprivate let alarms: UInt64

  @inline(__always)
  init(_ replica: APReplica, now: HybridTime) {
    partition = replica.partition
    set = replica.set
    hints = replica.local.appliedStatus.hints
    lag = replica.lag(now: now)
    tombstones = replica.local.appliedStatus.tombstones
    alarms = replica.local.alarms
  }
}

/// The ap replicas of a worker, which the host's worker includes in its reports and warnings.
package struct APSummary: Sendable {
  let replicas: [ReplicaSummary]
  /// See `HolderMarks.epoch`.
  let mapEpoch: Epoch
  let scrubbedRecords: UInt64
}

extension APReport {
  init(_ replicas: [ReplicaSummary], clocks: NodeClocks) {
    self.init()
    let time = clocks.versionTime
    for replica in replicas {
      tombstones += UInt64(replica.tombstones)
      alarms += replica.alarms
      stableLagMilliseconds = max(stableLagMilliseconds, replica.lag)
      for hint in replica.hints { add(hint, now: time) }
    }
    hints.sort { $0.node < $1.node }
    quarantine = clocks.problem ?? ""
  }
}
