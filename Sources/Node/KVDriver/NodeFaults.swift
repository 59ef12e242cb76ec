internal import KVAPEngine
internal import KVAccess
package import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVHost
internal import KVLeaderless
internal import KVLink
internal import KVLog
internal import KVNodeCore
internal import KVRaft
internal import KVSaga
internal import KVState
internal import KVWatch

/// The planted faults of the driver and of the modules below it.
package enum NodeFaults {
  package static let declarations: [DeclaredFault] = [
    RaftFault.declarations, CPEngineFault.declarations, LogFault.declarations,
    StateFault.declarations, ClusterMapFault.declarations, HostFault.declarations,
    LinkFault.declarations, LeaderlessFault.declarations, APEngineFault.declarations,
    SagaFault.declarations, WatchFault.declarations, AccessFault.declarations,
    NodeCoreFault.declarations, DriverFault.declarations, HistoryFault.declarations,
    SwapFault.declarations, HolderFault.declarations, TwoPhaseFault.declarations,
    LargeWriteFault.declarations, AtomicReadFault.declarations, CutFault.declarations,
    MergeableFault.declarations,
  ].flatMap { $0 }

  /// Whether rollback detection is enabled. Most faults disable it, so that their own checks catch
  /// them. Otherwise a log that loses acknowledged writes would first be rejected as a rolled-back
  /// data directory.
  package static var comparesStarts: Bool {
    !FaultPlanting.isAnyPlanted || HostFault.copyJudgedByStartCount.isPlanted
      || HostFault.positionsForgotten.isPlanted
  }

  /// Whether a fault may be planted on `node`. The two faults that skip entries on one replica are
  /// planted only on node 2, so that it differs from the others.
  package static func applies(_ fault: DeclaredFault, to node: NodeID) -> Bool {
    switch StateFault(rawValue: fault.text) {
    case .entrySkippedOnOneReplica, .oneEffectLost: node.rawValue == 2
    default: true
    }
  }
}
