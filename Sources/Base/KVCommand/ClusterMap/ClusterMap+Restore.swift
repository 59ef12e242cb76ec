package import KVBase

/// An unfinished restore, as the cluster map records it. See docs/internals/restore.md.
package struct RestoreState: Hashable, Sendable {
  package enum Stage: UInt8, Sendable {
    /// The groups are being locked and checked for records. Reads are still served.
    case checking = 1
    /// The map has the backup's keyspaces, and the rows are being written.
    case loading = 2
    /// All rows are stored. Sagas run, but anti-entropy does not.
    case resuming = 3
    /// The check found data, and the groups are being unlocked. Reads are still served.
    case cancelling = 4
  }

  /// The map's epoch before the restore started. A later restore has a higher one.
  package var attempt: Epoch
  /// The ID of the backup's manifest.
  package var backup: UInt64
  /// The amount by which record versions exceed log indexes after the restore.
  package var versionBase: UInt64
  package var stage = Stage.checking

  /// Encoding: u64 attempt, u64 backup, u64 version base, u8 stage.
  func encode(into writer: inout ByteWriter) {
    for number in [attempt.rawValue, backup, versionBase] { writer.append(number) }
    writer.append(stage.rawValue)
  }
}

extension RestoreState {
  init(from reader: inout ByteReader) throws(WireError) {
    attempt = Epoch(try reader.read(UInt64.self))
    backup = try reader.read(UInt64.self)
    versionBase = try reader.read(UInt64.self)
    let stage: Stage = try reader.readCase(what: "restore stage")
    self.stage = stage
  }
}

extension ClusterMap {
  /// The reason why no restore can start, as far as the map shows it.
  ///
  /// A cluster that never had an ap keyspace has blank ap replicas and no ap write in flight, so
  /// only its Raft groups need to be locked.
  package var obstacleToRestore: RestoreRefusal? {
    guard !hasHadAPKeyspace, dropped.isEmpty, keyspaces.map(\.id) == [.default] else {
      return .hasKeyspaces
    }
    return isChangingMembers ? .changingMembers : nil
  }

  /// Applies a meta group entry of a restore. Increments the epoch if the entry changed the map.
  package mutating func apply(_ entry: RestoreEntry) -> CommandResult {
    guard let state = restore else {
      if case .finish = entry.step { return .done }
      // The epoch keeps a delayed duplicate from starting a second restore.
      guard case .start(let backup, let base) = entry.step, entry.attempt == epoch else {
        return .restoreRefused(.outdated)
      }
      if let obstacle = obstacleToRestore { return .restoreRefused(obstacle) }
      restore = RestoreState(attempt: epoch, backup: backup, versionBase: base)
      advanceEpoch()
      return .done
    }
    guard entry.attempt == state.attempt else { return .restoreRefused(.outdated) }
    switch (entry.step, state.stage) {
    case (.start(state.backup, state.versionBase), .checking), (.install, .loading),
      (.resume, .resuming), (.cancel, .cancelling):
      return .done
    case (.install(let installed, let dropped, let next, let restored), .checking):
      guard let merged = access.merged(with: restored) else { return .accessRefused(.tooLarge) }
      access = merged
      access.removeGrants(on: dropped.contains)
      (keyspaces, self.dropped, nextKeyspace) = (installed, dropped, next)
      hasHadAPKeyspace = installed.contains { $0.mode == .ap }
      if version >= .third { formerKeyspaces.isIncomplete = true }
      restore?.stage = .loading
    case (.resume, .loading): restore?.stage = .resuming
    case (.cancel, .checking): restore?.stage = .cancelling
    case (.finish, .resuming), (.finish, .cancelling): restore = nil
    default: return .restoreRefused(.outdated)
    }
    advanceEpoch()
    return .done
  }
}

extension MetaCommand {
  /// Whether the command changes the keyspaces or the replicas, which a restore needs unchanged.
  package var conflictsWithRestore: Bool {
    switch self {
    case .createKeyspace, .dropKeyspace, .addMember, .removeMember, .replaceMember, .move,
      .createPinnedKeyspace, .createHistoryKeyspace, .setDefaultLevel, .setReplication:
      true
    case .registerMember, .drainMember, .undrainMember, .preferLeaders, .pauseMoves, .limitMoves,
      .abortMoves, .abortMove, .advanceMove, .completeMove, .deleteMember, .bootstrap, .access,
      .recordBackup:
      false
    }
  }
}
