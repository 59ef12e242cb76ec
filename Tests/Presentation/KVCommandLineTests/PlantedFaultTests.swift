import KVBase
import KVCommandLine
import KVWire
import Testing

/// With a planted fault, a stop that `ListingTests` expects to be refused counts as safe.
@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests: ClusterSamples {
  private func isSafe(_ status: ClusterStatus, with fault: StopFault?) -> Bool {
    FaultPlanting.with(fault: fault) {
      StopSafety(NodeID(2), status, earlier: status, unfit: []).isSafe
    }
  }

  @Test func aLaggingReplicaCounts() {
    var ahead = status(map())
    for at in 0..<2 { ahead.rows[at].report?.groups[2].commit = LogIndex(7) }
    #expect(!isSafe(ahead, with: nil) && isSafe(ahead, with: .laggingReplicaCounts))
  }

  @Test func aSilentNodeCounts() {
    let degraded = status(map(), down: 3)
    #expect(!isSafe(degraded, with: nil) && isSafe(degraded, with: .silentNodeCounts))
  }
}
