package import KVBase

/// An unfinished restore, as the cluster map records it. See
/// Sources/Client/KVBackupClient/Restores/README.md.
package struct RestoreState: Hashable, Sendable {
  package enum Stage: UInt8, OpenCase, Sendable {
    /// The groups are being locked and checked for records. Reads are still served.
    case checking = 1
    /// The map has the backup's keyspaces, and the rows are being written.
    case loading = 2
    /// All rows are stored. Sagas run, but anti-entropy does not.
    case resuming = 3
    /// The check found data, and the groups are being unlocked. Reads are still served.
    case cancelling = 4
    case unknown = 255
  }

  /// The map's epoch before the restore started. A later restore has a higher one.
  package var attempt: Epoch
  /// The ID of the backup's manifest.
  package var backup: UInt64
  /// The amount by which record versions exceed log indexes after the restore.
  package var versionBase: UInt64
  package var stage = Stage.checking

  /// Whether an operator has aborted the restore. Its stage `loading` then deletes the rows.
  package var isAborted: Bool { backup == 0 }

  /// Encoding: u64 attempt, u64 backup, u64 version base, u8 stage.
  func encode(into writer: inout ByteWriter) {
    for number in [attempt.rawValue, backup, versionBase] { writer.append(number) }
    writer.append(stage.rawValue)
  }
}

extension RestoreState {
  init(from reader: inout ByteReader, _ layout: FieldLayout) throws(WireError) {
    attempt = Epoch(try reader.read(UInt64.self))
    backup = try reader.read(UInt64.self)
    versionBase = try reader.read(UInt64.self)
    stage = try reader.readCase(layout, what: "restore stage")
  }
}

extension ClusterMap {
  /// Whether a backup can be restored with its own keyspace IDs and ap versions. A cluster that
  /// never had an ap keyspace has blank ap replicas and no ap write in flight.
  package var isUnused: Bool {
    !hasHadAPKeyspace && dropped.isEmpty && keyspaces.map(\.id) == [.default]
  }

  /// The reason why no full restore can start, as far as the map shows it.
  package var obstacleToRestore: RestoreRefusal? {
    guard isUnused || version.rules.restoresIntoUsedClusters else { return .hasKeyspaces }
    guard holders.isEmpty else { return .hasHolders }
    return staged != nil ? .inProgress : isChangingMembers ? .changingMembers : nil
  }

  /// Whether the partition to which a keyspace is pinned exists. No node could read the map
  /// otherwise.
  package func hasPartition(of keyspace: KeyspaceDescriptor) -> Bool {
    keyspace.pinnedPartition.map { $0.rawValue < partitions } ?? true
  }

  /// Applies a meta group entry of a restore. Increments the epoch if the entry changed the map.
  package mutating func apply(_ entry: RestoreEntry) -> CommandResult {
    defer { holders = HolderListing.reconciled(with: self) }
    guard let state = restore else {
      if case .finish = entry.step { return .done }
      guard case .start(let backup, let base) = entry.step else { return applyToStaged(entry) }
      // The epoch keeps a delayed duplicate from starting a second restore.
      guard entry.attempt == epoch else { return .restoreRefused(.outdated) }
      if let obstacle = obstacleToRestore { return .restoreRefused(obstacle) }
      restore = RestoreState(attempt: epoch, backup: backup, versionBase: base)
      advanceEpoch()
      return .done
    }
    guard entry.attempt == state.attempt else { return .restoreRefused(.outdated) }
    switch (entry.step, state.stage) {
    case (.start(state.backup, state.versionBase), .checking), (.install, .loading),
      (.resume, .resuming), (.cancel, .cancelling), (.abort, .cancelling):
      return .done
    case (.install(let installed, let dropped, let next, let restored), .checking):
      let hasNewIDs = next >= nextKeyspace && installed.allSatisfy { $0.id >= nextKeyspace }
      guard installed.allSatisfy(hasPartition) else { return .restoreRefused(.invalidRows) }
      guard isUnused || hasNewIDs else { return .restoreRefused(.hasKeyspaces) }
      guard let merged = access.merged(with: restored) else { return .accessRefused(.tooLarge) }
      let own = Set(access.names)
      if version.rules.restoresIntoUsedClusters {
        restoredNames = merged.names.filter { !own.contains($0) }
      }
      access = merged
      restoreRevocations(restored.revocations)
      if isUnused { self.dropped = dropped }
      replaceKeyspaces(by: installed, next: next)
      restore?.stage = .loading
    case (.resume, .loading) where !state.isAborted: restore?.stage = .resuming
    case (.cancel, .loading) where state.isAborted: restore?.stage = .cancelling
    case (.cancel, .checking), (.abort, .checking): restore?.stage = .cancelling
    case (.abort, .loading), (.abort, .resuming):
      // The new attempt makes the groups refuse the remaining steps of the old one.
      restore = RestoreState(attempt: epoch, backup: 0, versionBase: 0, stage: .loading)
      access.remove(restoredNames)
      let empty = KeyspaceDescriptor(id: nextKeyspace, name: "default", mode: .cp)
      replaceKeyspaces(by: [empty], next: KeyspaceID(nextKeyspace.rawValue + 1))
    case (.finish, .resuming), (.finish, .cancelling):
      restore = nil
      restoredNames = []
    default: return .restoreRefused(.outdated)
    }
    advanceEpoch()
    return .done
  }

  /// From the third cluster version on, a grant passes to the new keyspace of the same name.
  private mutating func replaceKeyspaces(by installed: [KeyspaceDescriptor], next: KeyspaceID) {
    if version.rules.restoresIntoUsedClusters {
      formerKeyspaces.isIncomplete = true
      let gone = keyspaces.filter { old in !installed.contains { $0.id == old.id } }
      for old in gone { dropped.insert(old.id) }
      access.moveGrants { id in
        guard let old = gone.first(where: { $0.id == id }) else { return id }
        return installed.first { $0.name == old.name }?.id
      }
    }
    access.removeGrants(on: dropped.contains)
    keyspaces = installed
    nextKeyspace = next
    if installed.contains(where: { $0.mode == .ap }) { hasHadAPKeyspace = true }
  }
}

extension MetaCommand {
  /// Whether the command changes the keyspaces or the replicas, which a restore needs unchanged.
  package var conflictsWithRestore: Bool {
    switch self {
    case .createKeyspace, .dropKeyspace, .addMember, .removeMember, .replaceMember, .move,
      .createPinnedKeyspace, .createHistoryKeyspace, .setDefaultLevel, .setReplication, .setSloppy,
      .setZone:
      true
    case .registerMember, .drainMember, .undrainMember, .preferLeaders, .pauseMoves, .limitMoves,
      .abortMoves, .abortMove, .advanceMove, .completeMove, .deleteMember, .bootstrap, .access,
      .recordBackup, .unlistHolder, .gatherLeaders, .gatherLeadersInZone:
      false
    }
  }
}
