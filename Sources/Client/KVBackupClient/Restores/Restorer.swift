internal import KVBackup
package import KVBase
internal import KVCommand
internal import KVWire

/// Restores a backup into a cluster without data, or continues an interrupted restore of the
/// same backup. See Sources/Client/KVBackupClient/Restores/README.md.
package struct Restorer: Sendable {
  /// The state that outlasts a retry after an outdated map.
  private struct Run {
    var attempt: Epoch?
    var forcesConversion = false
    /// Whether an earlier command has left the attempt cancelling. This command then completes the
    /// cancellation and starts again, because it has no evidence that the cluster has data. It does
    /// not start again after an abort of its own attempt.
    var startsAgain = false
  }

  /// Whether to omit the sagas and leases that cannot continue, instead of refusing the backup.
  package var discardsUnfinished = false
  /// The certificate with which the host authenticates, unless it has a token.
  package var callerCertificate: CertificateIdentity?
  private let cluster: TargetCluster
  private let source: BackupSource
  private let keepsTokens: Bool

  /// `timeout` applies to each request. Once the restore has started, failed requests are repeated
  /// for at least `TargetCluster.retryTime`.
  ///
  /// - Parameter keepsTokens: Whether the backup's tokens stay valid. Otherwise they are disabled.
  package init(host: any OperatorHost, source: BackupSource, timeout: TimeAmount, keepsTokens: Bool)
  {
    cluster = TargetCluster(host: host, timeout: timeout)
    self.source = source
    self.keepsTokens = keepsTokens
  }

  /// Throws a `StorageError` if the backup is incomplete or damaged, and otherwise an
  /// `OperatorError`.
  ///
  /// - Parameter versionWait: How long to wait for a new cluster to raise its version.
  package func run(versionWait: TimeAmount = .seconds(5)) async throws -> RestoredUsers {
    try await cluster.awaitVersion(for: versionWait) {
      source.manifest.map.access.problem(at: $0).map { "cannot restore this backup's users: \($0)" }
    }
    try await cluster.awaitVersion(for: versionWait) { version in
      source.manifest.map.keyspaces.lazy.compactMap { $0.problem(restoringAt: version) }.first
    }
    try await cluster.requireProtection(of: source)
    if try await cluster.map().restore?.isAborted == true {
      _ = try await RestoreAborter(cluster: cluster).run()
    }
    // Refuse an unsuitable cluster early, because verifying a large backup takes long.
    _ = try await suitableMap(after: nil)
    let backup = try VerifiedBackup(source, progress: cluster.host.makeProgress("verify"))
    try await cluster.awaitVersion(for: versionWait) {
      guard $0 < backup.requiredVersion else { return nil }
      return
        "cannot restore this backup: \(TransactionRefusal.text(needing: backup.requiredVersion))"
    }
    var run = Run()
    return try await cluster.repeatingIfOutdated { try await restore(backup, &run) }
  }

  /// Returns the cluster map, unless the backup cannot be restored into the cluster.
  private func suitableMap(after attempt: Epoch?) async throws -> ClusterMap {
    let map = try await cluster.map()
    if let attempt, map.restore?.attempt != attempt {
      if map.epoch <= attempt { throw TargetCluster.Outdated() }
      throw OperatorError.restoreSuperseded
    }
    if let restore = map.restore {
      let own = [source.manifest.id, source.manifest.convertedID, source.manifest.renumberedID]
      if own.contains(restore.backup) { return map }
      throw OperatorError.failed(
        .failedPrecondition,
        "the cluster has an unfinished restore of another backup: run that restore again, or "
          + "discard it with 'kvctl backup restore --abort'")
    }
    if let obstacle = map.obstacleToRestore { throw OperatorError(obstacle, in: map) }
    guard try await cluster.isEmpty(map) else { throw OperatorError.restoreRefused(.notEmpty) }
    try await cluster.requireNoHistory(in: map)
    return map
  }

  /// Throws if installing the backup's users would lock the caller out, or cost a user a role.
  private func checkUsers(_ restored: AccessTable, into target: AccessTable)
    throws(OperatorError)
  {
    if let caller: CertificateIdentity = callerCertificate, restored.revocations.contains(caller),
      target.isEnabled
    {
      throw .failed(
        .failedPrecondition,
        "the backup's cluster has revoked this certificate of '\(caller.commonName)', so the"
          + " restore would end your access: issue a new one with 'kvctl certs renew'")
    }
    guard let role: String = RestoredUsers.conflictingRole(of: restored, in: target) else { return }
    let kind: String = target.user(role) == nil ? "role" : "user"
    throw .failed(
      .failedPrecondition,
      "the cluster's \(kind) '\(role)' differs from the backup's role of that name, which restored"
        + " users have. Remove it with 'kvctl \(kind) remove \(role)', and run the restore again")
  }

  /// Whether the backup has unfinished sagas, and only keyspaces such as those that ports create
  /// for their readers keep the cluster from being unused.
  private func canKeepSagas(of backup: VerifiedBackup, in map: ClusterMap) async throws -> Bool {
    guard backup.unfinished.hasSagas, map.restore == nil,
      map.partitions == backup.partitions.count, !map.hasHadAPKeyspace, map.dropped.isEmpty,
      map.keyspaces.allSatisfy({ $0.id == .default || $0.pinnedPartition != nil })
    else { return false }
    return try await cluster.isEmpty(.sagas)
  }

  /// Only a member knows the age of its certificate, so the restore cannot refuse in advance.
  private func reportRevokedMembers(of map: ClusterMap, _ restored: AccessTable) {
    for member in map.members {
      let name: String = CertificateSubject.node(member.node).commonName
      guard name != callerCertificate?.commonName, restored.revocations.time(of: name) != 0 else {
        continue
      }
      cluster.host.warn(
        "the backup's cluster once removed a node \(member.node.rawValue). If this cluster's node"
          + " has a certificate from before that removal, its peers will refuse it. In that case,"
          + " renew the certificate, send SIGHUP to the node, and repeat the restore")
    }
  }

  private func restore(_ backup: VerifiedBackup, _ run: inout Run) async throws -> RestoredUsers {
    // This copy of the map only tracks the stages. It lacks the cluster's users and roles.
    var map = try await suitableMap(after: run.attempt)
    let target = try await cluster.accessReport()
    guard target.epoch == map.epoch else { throw TargetCluster.Outdated() }
    let conversion = KeyspaceConversion(
      of: backup.manifest, to: map, isForced: run.forcesConversion,
      keepsSagas: try await canKeepSagas(of: backup, in: map))
    var access = RestoredUsers.table(from: backup.manifest.map.access, keepsTokens: keepsTokens)
    if let conversion { access.moveGrants { conversion.byOldID[$0]?.id } }
    if conversion?.keepsSagas == false {
      try backup.checkConversion(
        of: nil, toPartitions: map.partitions, discardsUnfinished: discardsUnfinished,
        host: cluster.host)
    }
    let isInstalled = map.restore?.stage == .loading || map.restore?.stage == .resuming
    let users = RestoredUsers(access, into: target.table, isInstalled: isInstalled)
    if map.restore == nil {
      try checkUsers(access, into: target.table)
      if target.mode != .off { reportRevokedMembers(of: map, access) }
      let step = backup.manifest.startStep(
        highestVersion: backup.highestVersion, wallMilliseconds: cluster.host.now.wallMilliseconds,
        as: conversion?.backupID)
      let start = RestoreEntry(map.epoch, step)
      try await cluster.send(.entry(start), to: .meta)
      _ = map.apply(start)
    }
    if run.attempt == nil, !BackupFault.abortTakenForData.isPlanted {
      run.startsAgain = map.restore?.stage == .cancelling
    }
    run.attempt = map.restore?.attempt
    var cancellation = OperatorError.restoreRefused(.notEmpty)
    while let state = map.restore {
      let stages = RestoreStages(
        backup: backup, target: RestoreAttempt(cluster: cluster, map: map, id: state.attempt),
        state: state, conversion: conversion, access: access)
      let skipsRows =
        BackupFault.repeatedRestoreSkipsRows.isPlanted && isInstalled && state.stage == .loading
      var next = RestoreEntry(state.attempt, skipsRows ? .resume : try await stages.runCurrent())
      // Ended sagas and empty Redis databases, which only the lock reveals, need a conversion.
      let converts = next.step == .cancel && conversion == nil
      run.forcesConversion = run.forcesConversion || converts
      do {
        try await cluster.send(.entry(next), to: .meta)
      } catch let error as TargetCluster.NotInstallable {
        // Unlock the groups, or the cluster would never accept writes again.
        cancellation = OperatorError.failed(
          .failedPrecondition, "restore cancelled: \(error.reason)")
        next.step = .cancel
        try await cluster.send(.entry(next), to: .meta)
      }
      _ = map.apply(next)
      guard state.stage == .cancelling else { continue }
      guard run.startsAgain || run.forcesConversion && conversion == nil else { throw cancellation }
      run.attempt = nil
      throw TargetCluster.Outdated()
    }
    let table = isInstalled ? target.table : target.table.merged(with: access)
    if let table, table.encodedSize > AccessLimits.tableBytes {
      cluster.host.warn(
        "the users and roles now exceed their limit of \(AccessLimits.tableBytes >> 10)"
          + " KiB. No user, role, token or grant can be added until you remove enough of them")
    }
    return users
  }
}
