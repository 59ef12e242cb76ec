import KVBackup
import KVBackupClient
import KVBase
import KVClientCore
import KVCommand
import KVState
import KVWire
import Testing

/// A cluster without data. Every partition accepts every step. Only node 1 receives new maps,
/// and node 3 is frozen.
private final class EmptyCluster: OperatorHost {
  let map: Locked<ClusterMap>
  private let instant = Locked(Instant.zero)
  var now: Now { Now(instant: instant.withLock { $0 }, wallMilliseconds: 1) }
  /// The number of attempts that another operator aborts when they lock their first partition.
  private let aborts: Locked<Int>
  /// The version of the partition, which rises by a million during each load.
  let version = Locked<UInt64>(0)
  let sealedVersion = Locked<UInt64>(0)
  /// The time of the partition's leader, in microseconds.
  let clock = Locked<UInt64>(0)
  /// Runs before each entry is applied.
  let willApply = Locked<@Sendable (RestoreEntry, EmptyCluster) -> Void>({ _, _ in })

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
    case .admin(.status, .node(NodeID(3)), _, _):
      instant.withLock { $0 = $0 + options.timeout }
      return .rejected(Failure(.deadlineExceeded, .expired, notStarted: true, "frozen"))
    case .admin(.status, .node(let node), _, _):
      let meta = NodeReport.Group(
        group: .meta, role: .leader, term: Term(1), leader: NodeID(1), commit: .zero,
        applied: .zero, last: .zero, base: .zero, digest: 0)
      return .status(
        NodeReport(
          node: node, directoryID: 1, clusterID: 1,
          epoch: node == NodeID(1) ? current.epoch : Epoch(0), version: "",
          uptimeMilliseconds: 0, logBytes: 0, stateBytes: 0, clientConnections: 0, groups: [meta],
          peers: []))
    default: return .rejected(Failure(.invalidArgument, .none, notStarted: true, "unexpected"))
    }
  }

  private func apply(_ entry: RestoreEntry, to group: GroupID) -> CommandResult {
    let hook = willApply.withLock { $0 }
    hook(entry, self)
    if group == .meta { return map.withLock { $0.apply(entry) } }
    switch entry.step {
    case .lock: break
    case .inspect, .fence: return result(version: version.withLock { $0 })
    case .open:
      defer { version.withLock { $0 += 1_000_000 } }
      return result(version: clock.withLock { $0 })
    default:
      if case .seal(_, let sealed) = entry.step { sealedVersion.withLock { $0 = sealed } }
      return .done
    }
    let remaining = aborts.withLock {
      $0 -= 1
      return $0
    }
    return remaining < 0 ? .done : map.withLock { $0.apply(RestoreEntry(entry.attempt, .abort)) }
  }

  private func result(version: UInt64) -> CommandResult {
    .transaction(
      TransactionResult(
        version: LogIndex(version), succeeded: true, elapsedMilliseconds: 0, results: []))
  }

  func sleep(for time: TimeAmount) async throws { instant.withLock { $0 = $0 + time } }
  func randomNumber() -> UInt64 { 1 }
  func warn(_ message: String) {}
  func makeProgress(_ name: String) -> (any ProgressDisplay)? { nil }
}

@Suite struct RestorerTests {
  private func prepare(aborts: Int = 0) -> (EmptyCluster, BackupSource) {
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    var map = ClusterMap(
      forming: 1, members: [MemberRecord(node: NodeID(1), directoryID: 1, address: "a:1")],
      replicaSets: [set, set], defaultMode: .cp)
    map.version = .oldestServed
    var manifest = BackupManifest(createdMilliseconds: 1, map: map)
    manifest.partitions[0].cp.version = .third
    let source = BackupSource(name: "backup", manifest: manifest) { _, _ in { nil } }
    return (EmptyCluster(map, aborts: aborts), source)
  }

  private func restore(aborts: Int) async throws {
    let (cluster, source) = prepare(aborts: aborts)
    defer { #expect(cluster.map.withLock { $0.restore } == nil) }
    _ = try await Restorer(host: cluster, source: source, timeout: .seconds(1), keepsTokens: false)
      .run()
  }

  private func replace(_ cluster: EmptyCluster, from source: BackupSource) async throws {
    var restorer = KeyspaceRestorer(host: cluster, source: source, timeout: .seconds(30))
    restorer.replaces = true
    _ = try await restorer.run("default", as: "default")
  }

  @Test func anUndisturbedRestoreCompletes() async throws { try await restore(aborts: 0) }

  @Test(arguments: [ConflictPolicy.counter, .set], [true, false])
  func mergeableKeyspacesNeedTheSixthVersion(_ conflict: ConflictPolicy, isFull: Bool) async {
    let (cluster, plain) = prepare()
    cluster.map.withLock { $0.version = .fifth }
    var map: ClusterMap = cluster.map.withLock { $0 }
    map.version = .sixth
    _ = map.apply(.createKeyspace(name: "new", mode: .ap, quorum: APSettings(conflict: conflict)))
    var manifest = BackupManifest(createdMilliseconds: 1, map: map)
    manifest.partitions = plain.manifest.partitions
    let source = BackupSource(name: "backup", manifest: manifest) { _, _ in { nil } }
    let before: ClusterMap = cluster.map.withLock { $0 }
    let error = await #expect(throws: OperatorError.self) {
      if isFull {
        _ = try await Restorer(
          host: cluster, source: source, timeout: .seconds(1), keepsTokens: false
        ).run()
      } else {
        try await KeyspaceRestorer(host: cluster, source: source, timeout: .seconds(1))
          .run("new", as: "new")
      }
    }
    #expect(String(describing: error).contains("needs cluster version 6"))
    #expect(cluster.map.withLock { $0 } == before)
  }

  @Test func aReplacementIsLoadedAgainIfTheOldVersionsOvertakeIt() async throws {
    let (cluster, source) = prepare()
    try await replace(cluster, from: source)
    let haveRisen = cluster.sealedVersion.withLock { $0 } > cluster.version.withLock { $0 }
    #expect(haveRisen)
  }

  @Test func aJumpToTheClockDoesNotCountAsUsedVersions() async throws {
    let (cluster, source) = prepare()
    let time: UInt64 = 1_800_000_000_000_000
    cluster.clock.withLock { $0 = time }
    cluster.willApply.withLock {
      $0 = { entry, cluster in
        if entry.step == .beginSwap { cluster.version.withLock { $0 = max($0, time + 1_000_000) } }
      }
    }
    try await replace(cluster, from: source)
    let sealed = cluster.sealedVersion.withLock { $0 }
    let last = cluster.version.withLock { $0 }
    #expect(sealed > last && sealed < time + 10_000_000)
  }

  @Test func aTakeoverRaisesTheVersionsAboveThoseOfDeletedRecords() async throws {
    let (cluster, source) = prepare()
    _ = cluster.map.withLock { $0.apply(.createPinnedKeyspace(name: "port")) }
    cluster.version.withLock { $0 = 50_000_000 }
    try await KeyspaceRestorer(host: cluster, source: source, timeout: .seconds(1))
      .run("default", as: "port")
    let last = cluster.version.withLock { $0 }
    #expect(cluster.sealedVersion.withLock { $0 } > last)
  }

  @Test func twoCommandsDoNotShareAStagedKeyspace() async throws {
    let (cluster, source) = prepare()
    let ofRival = cluster.map.withLock { $0.nextKeyspace }
    // With this clock, one load suffices.
    cluster.clock.withLock { $0 = 1 << 40 }
    cluster.willApply.withLock {
      $0 = { entry, cluster in
        guard case .stageReplacement(let new, _) = entry.step, new.id == ofRival else { return }
        _ = cluster.map.withLock { $0.apply(entry) }
      }
    }
    try await replace(cluster, from: source)
    let isShared = cluster.map.withLock { $0.keyspace(ofRival) != nil }
    #expect(!isShared)
  }

  @Test func aTakenNameHasARemedy() async {
    let (cluster, source) = prepare()
    let restorer = KeyspaceRestorer(host: cluster, source: source, timeout: .seconds(1))
    let error = await #expect(throws: OperatorError.self) {
      try await restorer.run("default", as: "default")
    }
    #expect(String(describing: error).contains("drop the keyspace"))
  }

  @Test func anAbortedSwapIsReportedWithItsLimit() async {
    let (cluster, source) = prepare()
    cluster.willApply.withLock {
      $0 = { entry, cluster in
        guard case .seal = entry.step else { return }
        _ = cluster.map.withLock { $0.apply(RestoreEntry(entry.attempt, .abort)) }
      }
    }
    let error = await #expect(throws: OperatorError.self) {
      try await replace(cluster, from: source)
    }
    guard case .failed(.unavailable, let message)? = error else {
      Issue.record("unexpected error \(String(describing: error))")
      return
    }
    #expect(message.contains("limit of 10 s") && message.hasSuffix("run the restore again"))
  }

  @Test(arguments: [NodeID(2), NodeID(3)])
  func theSwapOfAnAPKeyspaceWaitsOnlyBrieflyForACutOffOrFrozenNode(node: NodeID) async throws {
    let (cluster, source) = prepare()
    cluster.map.withLock {
      $0.keyspaces[0] = KeyspaceDescriptor(id: .default, name: "default", mode: .ap)
      $0.members.append(MemberRecord(node: node, directoryID: 2, address: "b:1"))
    }
    let began = Locked(Instant.zero)
    cluster.willApply.withLock {
      $0 = { entry, cluster in
        if entry.step == .beginSwap { began.withLock { $0 = cluster.now.instant } }
      }
    }
    try await replace(cluster, from: source)
    let duration: TimeAmount = cluster.now.instant - began.withLock { $0 }
    #expect(duration == TimeAmount.seconds(2))
    let dropped = cluster.map.withLock { $0.dropped }
    #expect(dropped.contains(.default))
  }

  /// The abort keeps the attempt's number at this stage, so it looks like an earlier cancellation.
  @Test func aRunningRestoreDoesNotStartAgainAfterAnAbort() async {
    await #expect(throws: OperatorError.self) { try await restore(aborts: 1) }
  }
}
