internal import KVBackup
internal import KVBase
package import KVClient
internal import KVClientCore
internal import KVCommand
package import KVCommandLine
internal import KVLoop
internal import KVWire

/// Restores a backup into a new, empty cluster, or continues an interrupted restore of the same
/// backup. See docs/internals/restore.md.
package struct Restorer: Sendable {
  package static let keepTokensFlag = Flag(
    "keep-tokens", isSetting: false,
    "keep the restored tokens valid, including any that were revoked later (default: disable them)")

  private let cluster: TargetCluster
  private let source: BackupSource
  private let keepsTokens: Bool

  /// `timeout` applies to each request. Once the restore has started, failed requests are repeated
  /// for at least `TargetCluster.retryTime`.
  ///
  /// - Parameter keepsTokens: Whether the backup's tokens stay valid. Otherwise they are disabled.
  package init(client: Client, source: BackupSource, timeout: Duration, keepsTokens: Bool) {
    cluster = TargetCluster(client: client, timeout: timeout)
    self.source = source
    self.keepsTokens = keepsTokens
  }

  /// Throws a `StorageError` if the backup is incomplete or damaged, and otherwise a `KVError`.
  /// Shows its progress if standard error is a terminal.
  ///
  /// - Parameter versionWait: How long to wait for a new cluster to raise its version.
  package func run(versionWait: Duration = .seconds(5)) async throws -> RestoredUsers {
    let manifest = source.manifest
    try await awaitVersion(.second, for: versionWait, BackupRequest.versionMessage)
    // Refuse an unsuitable cluster early, because verifying a large backup takes long.
    _ = try await suitableMap(for: manifest)
    if manifest.map.access.isEnabled, try await !cluster.accessReport().table.isEnabled {
      Console.err(
        "warning: the backup's cluster required authentication, but this cluster does not. Every"
          + " client can read and change the restored data until you run 'kvctl auth enable'")
    }
    let backup = try VerifiedBackup(source)
    try await awaitVersion(
      backup.requiredVersion, for: versionWait,
      "cannot restore this backup: " + TransactionRefusal.needs(backup.requiredVersion).text)
    var retries = 0
    while true {
      do {
        return try await restore(backup)
      } catch is TargetCluster.Outdated {
        // The map was stale, or has changed since it was fetched.
        retries += 1
        guard retries <= 50 else { throw KVError(.outdated) }
        try await Task.sleep(for: .milliseconds(100))
      }
    }
  }

  private func awaitVersion(_ version: ClusterVersion, for wait: Duration, _ message: String)
    async throws
  {
    let deadline = ContinuousClock.now + wait
    while try await cluster.client.map(cluster.options).map.version < version {
      guard .now < deadline else { throw KVError(.rejected, .conditionFailed, message) }
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  /// Returns the cluster map, unless the backup cannot be restored into the cluster.
  private func suitableMap(for manifest: BackupManifest) async throws -> ClusterMap {
    let map = try await cluster.client.map(cluster.options).map
    guard map.partitions == manifest.map.partitions else {
      throw KVError(
        .rejected, .conditionFailed,
        "partition counts differ: the backup has \(manifest.map.partitions) and the cluster has "
          + "\(map.partitions); restore into a new cluster whose nodes were started with "
          + "--partitions \(manifest.map.partitions)")
    }
    if let restore = map.restore {
      guard restore.backup != manifest.id else { return map }
      throw KVError(
        .rejected, .conditionFailed,
        "the cluster has an unfinished restore of another backup: run that restore again, or "
          + "restore into a new cluster")
    }
    if let obstacle = map.obstacleToRestore {
      let isDefaultAP = map.keyspaces.contains { $0.id == .default && $0.mode == .ap }
      throw KVError(obstacle, isDefaultAP: isDefaultAP)
    }
    guard try await cluster.isEmpty() else { throw KVError(.notEmpty) }
    return map
  }

  private func restore(_ backup: VerifiedBackup) async throws -> RestoredUsers {
    // This copy of the map only tracks the stages. It lacks the cluster's users and roles.
    var map = try await suitableMap(for: backup.manifest)
    let target = try await cluster.accessReport()
    guard target.epoch == map.epoch else { throw TargetCluster.Outdated() }
    let access = RestoredUsers.table(from: backup.manifest.map.access, keepsTokens: keepsTokens)
    let isInstalled = map.restore?.stage == .loading || map.restore?.stage == .resuming
    let users = RestoredUsers(access, into: target.table, isInstalled: isInstalled)
    if map.restore == nil {
      let step = backup.manifest.startStep(
        highestVersion: backup.highestVersion, wallMilliseconds: SystemClock.wallMilliseconds())
      let start = RestoreEntry(map.epoch, step)
      try await cluster.send(.entry(start), to: .meta)
      _ = map.apply(start)
    }
    var cancellation = KVError(.notEmpty)
    while let state = map.restore {
      let stages = RestoreStages(
        backup: backup, cluster: cluster, map: map, state: state, access: access)
      var next = RestoreEntry(state.attempt, try await stages.runCurrent())
      do {
        try await cluster.send(.entry(next), to: .meta)
      } catch let error as TargetCluster.NotInstallable {
        // Unlock the groups, or the cluster would never accept writes again.
        cancellation = KVError(.rejected, .conditionFailed, "restore cancelled: \(error.reason)")
        next.step = .cancel
        try await cluster.send(.entry(next), to: .meta)
      }
      _ = map.apply(next)
      if state.stage == .cancelling { throw cancellation }
    }
    let table = isInstalled ? target.table : target.table.merged(with: access)
    if let table, table.encodedSize > AccessLimits.tableBytes {
      Console.err(
        "warning: the users and roles now exceed their limit of \(AccessLimits.tableBytes >> 10)"
          + " KiB. No user, role, token or grant can be added until you remove enough of them")
    }
    return users
  }
}
