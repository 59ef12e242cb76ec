internal import KVBackup
package import KVBase
internal import KVCommand
internal import KVWire

/// Restores one keyspace into a running cluster. See
/// Sources/Client/KVBackupClient/Restores/README.md.
package struct KeyspaceRestorer: Sendable {
  /// The number of versions that a replaced keyspace may use during the first load, if its versions
  /// are not behind the clock anyway. It is small, because versions should stay behind the clock.
  private static let versionHeadroom: UInt64 = 1 << 16
  /// How often the rows are loaded, each time with more headroom.
  private static let loadAttempts = 3

  private let cluster: TargetCluster
  private let source: BackupSource
  /// See `Restorer.discardsUnfinished`.
  package var discardsUnfinished = false
  /// Whether to replace a keyspace of the same name even if it has been written.
  package var replaces = false

  package init(host: any OperatorHost, source: BackupSource, timeout: TimeAmount) {
    cluster = TargetCluster(host: host, timeout: timeout, waitsForSpace: false)
    self.source = source
  }

  /// Restores the backup's keyspace `name` as `newName`, which must be valid. Returns whether it
  /// replaced a keyspace of that name.
  @discardableResult
  package func run(_ name: String, as newName: String) async throws -> Bool {
    guard let old = source.manifest.map.keyspace(named: name) else {
      throw OperatorError.failed(
        .notFound,
        "the backup has no keyspace '\(name)'; 'kvctl backup verify -o json' lists its keyspaces")
    }
    // Refuse an unsuitable cluster early, because verifying a large backup takes long.
    try await cluster.requireProtection(of: source)
    let partitions = try await plan(for: old, as: newName).map.partitions
    let backup = try VerifiedBackup(source, progress: cluster.host.makeProgress("verify"))
    try backup.checkConversion(
      of: old, toPartitions: partitions, discardsUnfinished: discardsUnfinished, host: cluster.host)
    var headroom = Self.versionHeadroom
    for _ in 0..<Self.loadAttempts {
      do {
        return try await restore(old, of: backup, as: newName, headroom: headroom)
      } catch let overtaken as KeyspaceSwap.VersionsOvertaken {
        headroom = 4 * (headroom + overtaken.overshoot)
      }
    }
    throw OperatorError(interruptedBy: "the versions of keyspace '\(newName)' rise too fast")
  }

  private func restore(
    _ old: KeyspaceDescriptor, of backup: VerifiedBackup, as name: String, headroom: UInt64
  ) async throws -> Bool {
    let (map, new, replaced) = try await cluster.repeatingIfOutdated {
      let plan = try await plan(for: old, as: name)
      let step = plan.replaced.map { RestoreEntry.Step.stageReplacement(plan.new, replaced: $0.id) }
      try await cluster.send(
        .entry(RestoreEntry(plan.map.epoch, step ?? .stage(plan.new))), to: .meta)
      return plan
    }
    let target = RestoreAttempt(cluster: cluster, map: map, id: map.epoch)
    let swap = replaced.map {
      KeyspaceSwap(target: target, old: $0, successor: new.id, isTakeover: !replaces)
    }
    var ifOutdated = OperatorError.restoreSuperseded
    do {
      let before = try await swap?.inspect() ?? 0
      let least = max(backup.highestVersion, swap == nil ? 0 : before + headroom) + 1
      let version = try await load(backup, old.id, as: new, leastVersion: least, target)
      if swap != nil { ifOutdated = .swapAborted }
      if let last = try await swap?.fence(), last >= version, new.mode == .cp {
        throw KeyspaceSwap.VersionsOvertaken(overshoot: last - version)
      }
      try await RestoreAttempt.each(target.groups(of: new)) {
        try await target.send(.seal(new.id, version: version), to: $0)
      }
      try await cluster.send(.entry(RestoreEntry(target.id, .publish(new.id))), to: .meta)
    } catch {
      // If this fails too, a repeated restore discards the rows, and a swap times out.
      await cluster.sendOnce(RestoreEntry(target.id, .abort))
      throw error is TargetCluster.Outdated ? ifOutdated : error
    }
    return replaced != nil
  }

  /// Returns the keyspace to stage and the one that it replaces, unless the cluster is unsuitable.
  private func plan(for old: KeyspaceDescriptor, as name: String) async throws
    -> (map: ClusterMap, new: KeyspaceDescriptor, replaced: KeyspaceDescriptor?)
  {
    let map = try await cluster.map()
    if let problem: String = old.problem(restoringAt: map.version) {
      throw OperatorError.failed(.failedPrecondition, problem)
    }
    var new = old.moved(to: map.nextKeyspace, from: source.manifest.map, to: map)
    new.name = name
    let existing = map.keyspace(named: name)
    if let existing, !replaces {
      // A port creates a pinned keyspace at its first request, even if that only reads.
      guard existing.pinnedPartition != nil, try await cluster.isEmpty(existing) else {
        throw OperatorError(nameTaken: name)
      }
    }
    // A group can only continue the revisions of a keyspace that it holds.
    if new.pinnedPartition != nil, let home = existing?.pinnedPartition {
      new.pinnedPartition = home
    }
    switch map.obstacle(toStaging: new, replacing: existing?.id) {
    case nil: return (map, new, existing)
    case .restoreRefused(let refusal): throw OperatorError(refusal, in: map)
    case let result?: throw OperatorError.result(result)
    }
  }

  /// Returns the version of the restored records.
  private func load(
    _ backup: VerifiedBackup, _ old: KeyspaceID, as new: KeyspaceDescriptor, leastVersion: UInt64,
    _ target: RestoreAttempt
  ) async throws -> UInt64 {
    var elapsed = target.partitions.map { _ in UInt64(0) }
    // A client may hold a version of the backup's lineage, or of an earlier keyspace of this name.
    // The nodes' clocks decide, because the other keyspaces keep these versions forever.
    var version = leastVersion
    let opened = try await RestoreAttempt.each(target.groups(of: new)) {
      ($0, try await target.send(.open(new.id), to: $0))
    }
    for case (let partition, .transaction(let state)) in opened {
      elapsed[Int(partition.rawValue)] = state.elapsedMilliseconds
      version = max(version, state.version.rawValue + 1)
    }
    let converter = BackupConverter(
      backup.manifest, keyspaces: [old: new], elapsed: elapsed, version: LogIndex(version))
    try await RowLoader(backup: backup, target: target).load(convertedBy: converter)
    return version
  }
}
