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
  /// The version of the partition, which rises by a million during each load.
  let version = Locked<UInt64>(0)
  let sealedVersion = Locked<UInt64>(0)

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
    switch entry.step {
    case .lock: break
    case .inspect, .fence:
      let current = LogIndex(version.withLock { $0 })
      return .transaction(
        TransactionResult(version: current, succeeded: true, elapsedMilliseconds: 0, results: []))
    default:
      if case .open = entry.step { version.withLock { $0 += 1_000_000 } }
      if case .seal(_, let sealed) = entry.step { sealedVersion.withLock { $0 = sealed } }
      return .done
    }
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
  private func prepare(_ version: ClusterVersion, aborts: Int = 0) -> (EmptyCluster, BackupSource) {
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    var map = ClusterMap(
      forming: 1, members: [MemberRecord(node: NodeID(1), directoryID: 1, address: "a:1")],
      replicaSets: [set, set], defaultMode: .cp)
    map.version = version
    var manifest = BackupManifest(createdMilliseconds: 1, map: map)
    manifest.partitions[0].cp.version = .third
    let source = BackupSource(name: "backup", manifest: manifest) { _, _ in { nil } }
    return (EmptyCluster(map, aborts: aborts), source)
  }

  private func restore(aborts: Int) async throws {
    let (cluster, source) = prepare(.third, aborts: aborts)
    defer { #expect(cluster.map.withLock { $0.restore } == nil) }
    _ = try await Restorer(host: cluster, source: source, timeout: .seconds(1), keepsTokens: false)
      .run()
  }

  @Test func anUndisturbedRestoreCompletes() async throws { try await restore(aborts: 0) }

  @Test(arguments: FaultPlanting.isAvailable ? [nil, SuccessorFault.successorVersionsFall] : [nil])
  func aReplacementIsLoadedAgainIfTheOldVersionsOvertakeIt(fault: SuccessorFault?) async throws {
    let (cluster, source) = prepare(.fourth)
    var restorer = KeyspaceRestorer(host: cluster, source: source, timeout: .seconds(1))
    restorer.replaces = true
    try await FaultPlanting.with(fault: fault) { [restorer] in
      Task { try await restorer.run("default", as: "default") }
    }.value
    let haveRisen = cluster.sealedVersion.withLock { $0 } > cluster.version.withLock { $0 }
    #expect(haveRisen == (fault == nil))
  }

  /// The abort keeps the attempt's number at this stage, so it looks like an earlier cancellation.
  @Test func aRunningRestoreDoesNotStartAgainAfterAnAbort() async {
    await #expect(throws: OperatorError.self) { try await restore(aborts: 1) }
  }
}
