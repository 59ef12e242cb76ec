import KVBackup
import KVBackupClient
import KVBase
import KVClientCore
import KVCommand
import KVState
import KVWire
import Testing

/// A cluster of one node without data. Only its map has state, and every partition accepts every
/// step.
private final class EmptyCluster: OperatorHost {
  let map: Locked<ClusterMap>
  let now = Now(instant: .zero, wallMilliseconds: 1)
  /// The number of attempts that another operator aborts when they lock their first partition.
  private let aborts: Locked<Int>

  init(_ map: ClusterMap, aborts: Int) {
    self.map = Locked(map)
    self.aborts = Locked(aborts)
  }

  func perform(_ operation: ClientOperation, _ options: CallOptions) async -> Outcome {
    let current = map.withLock { $0 }
    switch operation {
    case .map: return .map(ClusterView(map: current, leaders: []))
    case .scan: return .page(ScanPage(records: [], next: nil))
    case .admin(.access, _, _, _):
      return .access(
        AccessReport(epoch: current.epoch, mode: .off, caller: "", table: current.access))
    case .admin(.restore(.entry(let entry)), _, let group?, _):
      let receipt = Receipt(
        served: .commit, node: NodeID(1), group: group, term: Term(1), index: .zero, replicas: 1)
      return .applied(apply(entry, to: group), receipt)
    default:
      let meta = NodeReport.Group(
        group: .meta, role: .leader, term: Term(1), leader: NodeID(1), commit: .zero,
        applied: .zero, last: .zero, base: .zero, digest: 0)
      return .status(
        NodeReport(
          node: NodeID(1), directoryID: 1, clusterID: 1, epoch: current.epoch, version: "",
          uptimeMilliseconds: 0, logBytes: 0, stateBytes: 0, clientConnections: 0, groups: [meta],
          peers: []))
    }
  }

  private func apply(_ entry: RestoreEntry, to group: GroupID) -> CommandResult {
    if group == .meta { return map.withLock { $0.apply(entry) } }
    guard case .lock = entry.step else { return .done }
    let remaining = aborts.withLock {
      $0 -= 1
      return $0
    }
    return remaining < 0 ? .done : map.withLock { $0.apply(RestoreEntry(entry.attempt, .abort)) }
  }

  func sleep(for time: TimeAmount) async throws {}
  func randomNumber() -> UInt64 { 1 }
  func warn(_ message: String) {}
  func makeProgress(_ name: String) -> (any ProgressDisplay)? { nil }
}

@Suite struct RestorerTests {
  private func restore(aborts: Int) async throws {
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    var map = ClusterMap(
      forming: 1, members: [MemberRecord(node: NodeID(1), directoryID: 1, address: "a:1")],
      replicaSets: [set, set], defaultMode: .cp)
    map.version = .third
    var manifest = BackupManifest(createdMilliseconds: 1, map: map)
    manifest.partitions[0].cp.version = .third
    let source = BackupSource(name: "backup", manifest: manifest) { _, _ in { nil } }
    let cluster = EmptyCluster(map, aborts: aborts)
    defer { #expect(cluster.map.withLock { $0.restore } == nil) }
    _ = try await Restorer(host: cluster, source: source, timeout: .seconds(1), keepsTokens: false)
      .run()
  }

  @Test func anUndisturbedRestoreCompletes() async throws { try await restore(aborts: 0) }

  /// The abort keeps the attempt's number at this stage, so it looks like an earlier cancellation.
  @Test func aRunningRestoreDoesNotStartAgainAfterAnAbort() async {
    await #expect(throws: OperatorError.self) { try await restore(aborts: 1) }
  }
}
