internal import KVBackup
package import KVBase
internal import KVCommand
internal import KVWire

/// Restores one keyspace into a running cluster. See docs/internals/restore.md.
package struct KeyspaceRestorer: Sendable {
  private let cluster: TargetCluster
  private let source: BackupSource
  /// See `Restorer.discardsUnfinished`.
  package var discardsUnfinished = false

  package init(host: any OperatorHost, source: BackupSource, timeout: TimeAmount) {
    cluster = TargetCluster(host: host, timeout: timeout, waitsForSpace: false)
    self.source = source
  }

  /// Restores the backup's keyspace `name` as `newName`, which must be valid.
  package func run(_ name: String, as newName: String) async throws {
    guard let old = source.manifest.map.keyspace(named: name) else {
      throw OperatorError.failed(
        .notFound,
        "the backup has no keyspace '\(name)'; 'kvctl backup verify -o json' lists its keyspaces")
    }
    try await cluster.awaitVersion(.third, toRestore: "one keyspace")
    // Refuse an unsuitable cluster early, because verifying a large backup takes long.
    let partitions = try await suitableMap(for: old, as: newName).map.partitions
    let backup = try VerifiedBackup(source, progress: cluster.host.makeProgress("verify"))
    try backup.checkConversion(
      of: old, toPartitions: partitions, discardsUnfinished: discardsUnfinished, host: cluster.host)
    let (target, new) = try await cluster.repeatingIfOutdated {
      let (map, new) = try await suitableMap(for: old, as: newName)
      try await cluster.send(.entry(RestoreEntry(map.epoch, .stage(new))), to: .meta)
      return (RestoreAttempt(cluster: cluster, map: map, id: map.epoch), new)
    }
    do {
      try await load(backup, old.id, as: new, target)
      try await cluster.send(.entry(RestoreEntry(target.id, .publish(new.id))), to: .meta)
    } catch {
      // If this fails too, a repeated restore discards the rows.
      await cluster.sendOnce(RestoreEntry(target.id, .abort))
      throw error is TargetCluster.Outdated ? OperatorError.restoreSuperseded : error
    }
  }

  private func suitableMap(for old: KeyspaceDescriptor, as name: String) async throws
    -> (map: ClusterMap, keyspace: KeyspaceDescriptor)
  {
    let map = try await cluster.map()
    var new = old.moved(to: map.nextKeyspace, from: source.manifest.map, to: map)
    new.name = name
    switch map.obstacle(toStaging: new) {
    case nil: return (map, new)
    case .tooManyKeyspaces: throw OperatorError.result(.tooManyKeyspaces)
    case .restoreRefused(let refusal): throw OperatorError(refusal, in: map)
    case .some:
      throw OperatorError.failed(
        .alreadyExists,
        "keyspace '\(name)' already exists: give a free name with --as, or drop the keyspace first")
    }
  }

  private func load(
    _ backup: VerifiedBackup, _ old: KeyspaceID, as new: KeyspaceDescriptor,
    _ target: RestoreAttempt
  ) async throws {
    let groups = new.mode == .ap ? [] : new.pinnedPartition.map { [$0] } ?? target.partitions
    var elapsed = target.partitions.map { _ in UInt64(0) }
    // A client may hold a version of the backup's lineage, or of an earlier keyspace of this name.
    // The nodes' clocks decide, because the other keyspaces keep these versions forever.
    var version = backup.highestVersion + 1
    let opened = try await RestoreAttempt.each(groups) {
      ($0, try await target.send(.open(new.id), to: $0))
    }
    for case (let partition, .transaction(let state)) in opened {
      elapsed[Int(partition.rawValue)] = state.elapsedMilliseconds
      version = max(version, state.version.rawValue + 1)
    }
    let converter = BackupConverter(
      backup.manifest, keyspaces: [old: new], elapsed: elapsed, version: LogIndex(version))
    try await RowLoader(backup: backup, target: target).load(convertedBy: converter)
    try await RestoreAttempt.each(groups) { [version] in
      try await target.send(.seal(new.id, version: version), to: $0)
    }
  }
}
