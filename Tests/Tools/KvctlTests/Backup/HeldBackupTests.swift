import KVBackup
import KVBackupClient
import KVBase
import KVClientCore
import KVCommand
import KVLog
import KVWire
import Testing

/// A cluster whose node 1 has the only replica, and whose node 2 holds one write.
private final class HoldingCluster: OperatorHost {
  struct State {
    var holder = HolderReport()
    var isDelivered = false
    var viewHasWrite = false
  }

  let state = Locked(State())
  let now = Now(instant: .zero, wallMilliseconds: 1)
  private let map: ClusterMap

  /// The write is acknowledged before the backup, or otherwise just before its first view. It is
  /// delivered after that view, or in the first pause between two attempts.
  init(isHeldAtStart: Bool) {
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    let members = (1...2).map { MemberRecord(node: NodeID($0), directoryID: 1, address: "a:1") }
    var map = ClusterMap(forming: 1, members: members, replicaSets: [set, set], defaultMode: .ap)
    map.holders = [HolderListing(node: NodeID(2), epoch: Epoch(1))]
    self.map = map
    guard isHeldAtStart else { return }
    state.withLock {
      $0.holder.writes = 1
      $0.holder.generation = 1
    }
  }

  private func deliver() {
    state.withLock {
      $0.holder.writes = 0
      $0.holder.generation = 1
      $0.isDelivered = true
    }
  }

  func perform(_ operation: ClientOperation, _ options: CallOptions) async -> Outcome {
    if case .admin(.status, .node(let node), _, _) = operation {
      var report = NodeReport(
        node: node, directoryID: 1, clusterID: 1, epoch: map.epoch, version: "",
        uptimeMilliseconds: 0, logBytes: 0, stateBytes: 0, clientConnections: 0, groups: [],
        peers: [])
      report.holder = state.withLock { $0.holder }
      return .status(report)
    }
    guard case .admin(.backup(let request), let target, _, _) = operation else {
      return .map(ClusterView(map: map, leaders: []))
    }
    switch (request.action, target) {
    case (.hold(let group), _): return committed(in: group, at: 1)
    case (.release(let group), _): return committed(in: group, at: 2)
    case (.open, .node(NodeID(1))):
      state.withLock { $0.viewHasWrite = $0.isDelivered }
      deliver()
    default: break
    }
    return .backup(.replicas(epochs: [Epoch(1)]))
  }

  private func committed(in group: GroupID, at index: UInt64) -> Outcome {
    let receipt = Receipt(
      served: .commit, node: NodeID(1), group: group, term: Term(1), index: LogIndex(index),
      replicas: 1)
    return .applied(.done, receipt)
  }

  func sleep(for time: TimeAmount) async throws {
    // The renewals of the views and the wait for further views take longer.
    guard time < .milliseconds(250) else { throw CancellationError() }
    deliver()
  }

  func randomNumber() -> UInt64 { 1 }
  func warn(_ message: String) {}
  func makeProgress(_ name: String) -> (any ProgressDisplay)? { nil }
}

@Suite struct HeldBackupTests {
  private struct CutAccepted: Error {}

  private func acceptedCutHasWrite(isHeldAtStart: Bool) async -> Bool {
    let cluster = HoldingCluster(isHeldAtStart: isHeldAtStart)
    let taker = BackupTaker(host: cluster, options: CallOptions(timeout: .seconds(1)))
    await #expect(throws: CutAccepted.self) {
      _ = try await taker.run(into: DirectoryTarget(MemoryDirectory())) { _, _, _ in
        throw CutAccepted()
      }
    }
    return cluster.state.withLock { $0.viewHasWrite }
  }

  @Test(arguments: [true, false])
  func aBackupRetriesUntilItsViewsHaveTheHeldWrite(isHeldAtStart: Bool) async {
    #expect(await acceptedCutHasWrite(isHeldAtStart: isHeldAtStart))
  }
}
