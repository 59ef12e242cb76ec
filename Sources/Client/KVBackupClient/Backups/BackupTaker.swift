package import KVBackup
internal import KVBase
package import KVClientCore
package import KVCommand
internal import KVLeaderless
internal import KVState
internal import KVWire

/// Takes a cut and copies its views, and starts again if the cut is invalid or its views are lost.
/// See Sources/Storage/KVBackup/README.md.
package struct BackupTaker {
  /// Runs before a valid cut is copied. The simulator checks its views there.
  package typealias Inspector = (BackupCut, ClusterMap, ViewReader) async throws -> Void

  /// The number of cuts that are tried before the command fails.
  private static let attempts = 8
  /// While other copies use all slots for views, the attempts are rare, because each pauses writes.
  private static let slotInterval: TimeAmount = .seconds(30)
  private static let slotAttempts: Int = 20

  package var rate: ReadRate = .fixed(bytesPerSecond: 0)
  /// Whether to ignore the holders and the missing replicas. See `BackupCut.apSources`.
  package var allowsGap = false
  private let host: any OperatorHost
  private let options: CallOptions

  /// The timeout of `options` applies to each request. The reads of pages use all of them.
  package init(host: any OperatorHost, options: CallOptions) {
    self.host = host
    self.options = options
  }

  /// Writes a complete backup. If this throws, the caller must discard the target.
  package func run(into target: any BackupTarget, inspect: Inspector = { _, _, _ in })
    async throws -> BackupManifest
  {
    let manifest: BackupManifest = try await copyCut(scope: { _ in nil }, inspect) {
      cut, views, _ in
      let time: UInt64 = host.now.wallMilliseconds
      var copier = BackupCopier(
        cut, views, map: try await views.readMap(), target: target,
        progress: host.makeProgress("backup"))
      return try await copier.copy(createdMilliseconds: time, allowsGap: allowsGap)
    }
    try target.finish(manifest)
    return manifest
  }

  /// Fills the spool with its range of a cp keyspace at one instant, and releases the views.
  package func run(into spool: SnapshotSpool, inspect: Inspector = { _, _, _ in }) async throws {
    // The map before the cut may be stale, so only the meta group's view can refuse the keyspace.
    // Partitions outside the range are held too, because they can coordinate its transactions.
    func scope(in map: ClusterMap) -> [PartitionID] {
      guard let keyspace = map.keyspace(named: spool.keyspaceName), keyspace.mode == .cp else {
        return []
      }
      return keyspace.pinnedPartition.map { [$0] } ?? map.partitionIDs
    }
    try await copyCut(scope: scope, inspect) { _, views, earlier in
      let time: UInt64 = host.now.wallMilliseconds
      let held: ClusterMap = try await views.readMap()
      let map: ClusterMap = BackupFault.snapshotOfOldKeyspace.isPlanted ? earlier : held
      let keyspace: KeyspaceDescriptor = try spool.begin(in: map, at: time)
      guard keyspace.mode == .cp else {
        throw OperatorError.failed(
          .invalidArgument,
          "keyspace '\(keyspace.name)' is an ap keyspace, whose replicas have no common instant;"
            + " run 'kvctl backup create', and read the backup with --from-backup")
      }
      guard scope(in: map) == scope(in: earlier) else {
        throw BackupCut.Problem("keyspace '\(keyspace.name)' has just been created or replaced")
      }
      let partitions: [PartitionID] = spool.partitions(in: map)
      var progress: (any ProgressDisplay)? = host.makeProgress("snapshot")
      defer { progress?.clear() }
      for (at, partition) in partitions.enumerated() where !spool.hasRun(of: partition) {
        _ = try await views.read(partition, from: KeyName(keyspace.id, spool.range.from)) {
          spool.startRun(of: partition)
        } consume: { page, state in
          progress?.update(count: spool.count, share: Double(at) / Double(partitions.count))
          return try spool.append(page, elapsedMilliseconds: state.elapsedMilliseconds)
        }
        spool.finishRun()
      }
    }
  }

  /// `copy` gets the cut, its views and the map from before the cut.
  private func copyCut<Value: Sendable>(
    scope: (ClusterMap) -> [PartitionID]?, _ inspect: Inspector,
    copy: (BackupCut, HeldViews, ClusterMap) async throws -> Value
  ) async throws -> Value {
    var failures: Int = 0
    var waits: Int = 0
    var lackedViews: Bool = false
    var cutTime: TimeAmount = .zero
    while true {
      let map = try await host.map(options)
      let taker = CutTaker(
        host: host, timeout: options.timeout, map: map, attempt: host.randomNumber(),
        scope: scope(map))
      let reader = ViewReader(host: host, options: options, attempt: taker.attempt, rate: rate)
      do {
        return try await taker.keepingViews {
          let (cut, leaders) = try await taker.take(allowsGap: allowsGap, cutTime: &cutTime)
          try await inspect(cut, map, reader)
          return try await copy(
            cut, HeldViews(cut, leaders: leaders, map: map, reader: reader), map)
        }
      } catch let problem as BackupCut.Problem {
        // A restart also loses views, but rarely those of two attempts.
        let lacksSlot: Bool = lackedViews && problem.lacksViews
        lackedViews = lackedViews || problem.lacksViews
        if lacksSlot { waits += 1 } else { failures += 1 }
        guard failures < Self.attempts, waits <= Self.slotAttempts else {
          throw OperatorError.failed(
            .unavailable, "\(taker.noun) failed after \(failures + waits) attempts: \(problem)")
        }
        if lacksSlot, waits == 1 {
          host.warn(
            "the nodes are busy with other backups or snapshots, which count for 30 s after they"
              + " are killed; waiting for up to 10 minutes")
        }
        // Let the writes that waited complete. The jitter separates concurrent backups.
        let pause: TimeAmount = .milliseconds(50 + host.randomNumber() % 101) * UInt64(failures)
        try await host.sleep(for: lacksSlot ? Self.slotInterval + pause : pause)
      }
    }
  }
}
