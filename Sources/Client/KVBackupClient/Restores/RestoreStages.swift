internal import KVBackup
internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga
internal import KVState
internal import KVWire

/// The work of each stage of a full restore. A stage can be repeated from its beginning.
struct RestoreStages: Sendable {
  let backup: VerifiedBackup
  let target: RestoreAttempt
  let state: RestoreState
  /// `nil` if the rows are restored as they are.
  let conversion: KeyspaceConversion?
  /// The users and roles to install.
  let access: AccessTable

  private var manifest: BackupManifest { backup.manifest }
  private var keepsSagas: Bool { conversion?.keepsSagas ?? true }
  private var hasAPKeyspace: Bool { target.map.keyspaces.contains { $0.mode == .ap } }

  /// Does the work of the current stage, and returns the meta group's step that ends the stage.
  func runCurrent() async throws -> RestoreEntry.Step {
    switch state.stage {
    case .checking:
      do {
        try await target.forEachPartition {
          try await target.send(conversion == nil ? .lock : .lockUsed, to: $0)
          if hasAPKeyspace { try await target.apClock(of: $0) }
        }
      } catch is TargetCluster.NotLockable {
        return .cancel
      }
      // No replica accepts a write any more, so this result is final.
      guard try await target.cluster.isEmpty(target.map) else { return .cancel }
      guard let conversion else { return manifest.installStep(access: access) }
      if keepsSagas, try await !target.cluster.isEmpty(.sagas) { return .cancel }
      return .install(conversion.keyspaces, dropped: [], next: conversion.next, access: access)
    case .loading:
      if conversion != nil {
        try await target.forEachPartition { try await target.send(.clear, to: $0) }
      }
      try await RowLoader(backup: backup, target: target).load(convertedBy: converter)
      if keepsSagas, hasAPKeyspace {
        try await target.forEachPartition { try await endAPRows(of: $0) }
      }
      return .resume
    case .resuming:
      try await target.forEachPartition {
        let step = manifest.activationStep(
          of: keepsSagas ? $0 : nil, state, dropped: target.map.dropped)
        try await target.send(step, to: $0)
      }
      for (saga, version) in backup.reservations where keepsSagas {
        try await awaitStep(of: saga, version)
      }
      if keepsSagas, let sagas: String = backup.unfinished.outsideWork {
        target.cluster.host.warn(
          "workers may have done more for these sagas than the backup shows: \(sagas); list them "
            + "with 'kvctl saga ls --waiting', and reconcile them with the outside systems")
      }
      return .finish
    case .cancelling:
      try await target.forEachPartition { try await target.send(.unlock, to: $0) }
      return .finish
    case .unknown:
      throw OperatorError.failed(
        .unimplemented, "a later release has started this restore: continue it with that release")
    }
  }

  private var converter: BackupConverter? {
    guard let conversion else { return nil }
    let own = manifest.partitions.map(\.cp.elapsedMilliseconds)
    let latest = Array(repeating: own.max() ?? 0, count: target.map.partitions)
    return BackupConverter(
      manifest, keyspaces: conversion.byOldID, elapsed: keepsSagas ? own : latest,
      keepsSagas: keepsSagas)
  }

  private func endAPRows(of partition: PartitionID) async throws {
    let stored = manifest.partitions[Int(partition.rawValue)].ap
    try await target.sendToReplicas(
      .apEnd(attempt: state.attempt, stable: stored.stable, clock: backup.clock, stored.purge),
      of: partition)
  }

  /// Waits until a saga no longer needs its reserved version. An earlier anti-entropy round would
  /// raise the stable time above that version, and the saga would be stuck.
  private func awaitStep(of saga: SagaID, _ version: Version) async throws {
    let host = target.cluster.host
    let deadline = host.now.instant + target.cluster.retryTime
    while try await target.cluster.record(of: saga)?.reservedVersion == version {
      guard host.now.instant < deadline else {
        throw OperatorError.failed(
          .unavailable,
          "saga '\(saga)' has not written its step to an ap keyspace; \(TargetCluster.advice)")
      }
      try await host.sleep(for: .milliseconds(50))
    }
  }
}

/// The keyspaces of a full restore that cannot keep the backup's IDs.
struct KeyspaceConversion: Sendable {
  let keyspaces: [KeyspaceDescriptor]
  let next: KeyspaceID
  let byOldID: [KeyspaceID: KeyspaceDescriptor]
  /// See `BackupConverter.keepsSagas`.
  let keepsSagas: Bool
  /// See `RestoreState.backup`.
  let backupID: UInt64

  /// Returns `nil` if the rows can stay as they are, or an interrupted run has chosen that.
  init?(of manifest: BackupManifest, to map: ClusterMap, isForced: Bool, keepsSagas: Bool) {
    let source = manifest.map
    let isNeeded = isForced || !map.isUnused || map.partitions != source.partitions
    guard map.restore.map({ $0.backup != manifest.id }) ?? isNeeded else { return nil }
    backupID = map.restore?.backup ?? (keepsSagas ? manifest.renumberedID : manifest.convertedID)
    self.keepsSagas = backupID == manifest.renumberedID
    if map.restore?.stage == .loading || map.restore?.stage == .resuming {
      keyspaces = map.keyspaces
      next = map.nextKeyspace
    } else {
      let first = map.nextKeyspace.rawValue
      keyspaces = source.keyspaces.enumerated().map {
        $1.moved(to: KeyspaceID(first + UInt32($0)), from: source, to: map)
      }
      next = KeyspaceID(first + UInt32(keyspaces.count))
    }
    byOldID = Dictionary(zip(source.keyspaces.map(\.id), keyspaces)) { first, _ in first }
  }
}

extension KeyspaceDescriptor {
  /// The descriptor in another cluster. A pinned keyspace keeps its place on the ring.
  func moved(to id: KeyspaceID, from source: ClusterMap, to map: ClusterMap) -> Self {
    var moved = self
    moved.id = id
    moved.pinnedPartition = pinnedPartition.map {
      PartitionID(UInt16(Int($0.rawValue) * map.partitions / source.partitions))
    }
    return moved
  }
}
