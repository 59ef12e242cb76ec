internal import KVBase
internal import KVCommand
internal import KVSaga

/// The apply rules for a keyspace that a restore replaces. See
/// Sources/Client/KVBackupClient/Restores/README.md.
enum GroupFence {
  static func set(_ fence: KeyspaceFence, in state: inout GroupState) -> CommandResult {
    guard !state.isDropped(fence.keyspace), !state.isDropped(fence.successor) else {
      return .restoreRefused(.outdated)
    }
    var fence = fence
    if let earlier = state.progress.fence {
      guard earlier.successor <= fence.successor else { return .restoreRefused(.outdated) }
      // The other keyspace may have been replaced, so its fence must last until its drop.
      guard earlier.keyspace == fence.keyspace else { return .restoreRefused(.fenced) }
      if earlier.successor == fence.successor, earlier.refusesReads { fence.refusesReads = true }
    }
    state.progress.fence = fence
    return inspect(fence.keyspace, in: state)
  }

  /// Finds the writes that a scan would miss. A replica may still have the bound of an emptied
  /// deadline queue, so no state may depend on the result.
  static func inspect(_ keyspace: KeyspaceID, in state: GroupState) -> CommandResult {
    let hasRevisions = state.histories[keyspace].map {
      $0.isImporting || $0.revision != $0.settings.firstRevision
    }
    // The stored reply of a Redis call does not imply a write.
    let hasDeadlines = state.deadlines.bounds.contains {
      $0.first.queue.keyspace == keyspace && $0.first.queue.kind != .redisRow
    }
    let isWritten =
      hasRevisions == true || hasDeadlines || state.databases[keyspace]?.isUnwritten == false
      || state.sagas.intents.containsKey(of: keyspace)
    return .transaction(
      TransactionResult(
        version: state.progress.recordVersion, succeeded: !isWritten,
        elapsedMilliseconds: state.progress.elapsedMilliseconds, results: []))
  }

  /// Coordinators repeat their saga messages. No `RedisEntry` of the keyspace can follow the fence,
  /// because a leader starts no job until it has applied the fence, and then refuses the calls.
  @inline(never) static func refuses(_ decoded: DecodedEntry, _ fence: KeyspaceFence) -> Bool {
    guard !SwapFault.replacedKeyspaceWritten.isPlanted else { return false }
    if case .message(let message, _)? = decoded.saga {
      return message.operation.keyspace == fence.keyspace
    }
    return switch decoded.command.body {
    case .mutate(let id, _, _), .history(let id, _), .expire(let id, _): id == fence.keyspace
    default: decoded.command.body.localTransaction?.keyspace == fence.keyspace
    }
  }
}
