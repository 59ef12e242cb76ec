package import KVBase
internal import KVCommand

/// Identifies leftover state that `removeOrphanedState` found and deleted at startup. The state
/// belonged to a replica that is no longer on this node, and a crash had left it in the store.
package struct OrphanedState: Hashable, Sendable {
  package var group: GroupID
  /// The highest generation number among the group's leftover keys. Each copy of a group's state in
  /// the store has its own generation number.
  package var generation: Generation
}

extension StateMachines {
  /// At startup, deletes the state of every group that is not in `known`, the groups recovered from
  /// the log. The deletion is not durable immediately, so another crash could bring the data back.
  /// A new replica of such a group must therefore use a generation number above the returned
  /// `OrphanedState.generation`.
  package func removeOrphanedState(besides known: [GroupID]) throws(StorageError) -> [OrphanedState]
  {
    let view = try store.makeView()
    var orphans: [OrphanedState] = []
    var from = Bytes(StateKey(GroupID(0), Generation(0)).prefix)
    let end = Bytes(StateKey(GroupID(.max), Generation(.max)).prefix + [0xFF])
    while let first = try view.firstRow(from: from, to: end) {
      let group = try Self.key(of: first).group
      let all = StateKey.range(of: group)
      if !known.contains(group),
        let last = try view.firstRow(from: all.from, to: all.to, descending: true)
      {
        orphans.append(OrphanedState(group: group, generation: try Self.key(of: last).generation))
        try remove(group)
      }
      from = all.to
    }
    groupsAtStart = known
    return orphans
  }

  private static func key(of row: Bytes) throws(StorageError) -> StateKey {
    do throws(WireError) {
      return try StateKey(cpRow: row)
    } catch {
      throw .damaged("malformed key in the state store: \(error)")
    }
  }

  /// At startup, opens the state of a replica that was recovered from the log. The state is never
  /// ahead of the log, because entries are applied only once they are durable in the log. It is
  /// never behind the log's base, because the log discards only entries that the state has flushed.
  /// A state that was never flushed is recreated, and the log is replayed from the start.
  ///
  /// - Parameters:
  ///   - log: The retained entries, from the one after `base` through `last`.
  ///   - configuration: The configuration in effect at the log's base.
  package func recover(
    _ group: GroupID, generation: Generation, log: (base: LogIndex, last: LogIndex),
    configuration: GroupConfiguration?
  ) throws(StorageError) -> GroupStatus {
    if StateFault.deleteLostOnRestart.isPlanted {
      applier.commands.replayedThrough[group] = log.last
    }
    guard let status = try open(group, generation: generation) else {
      guard log.base == .zero, let configuration else {
        throw .damaged(
          "the state of group \(group) is missing and cannot be rebuilt, because its log starts "
            + "after entry \(log.base): " + "\(DirectoryAdvice.lostData)")
      }
      return try create(
        group, generation: generation, configuration: configuration,
        meta: group == .meta ? .empty : nil)
    }
    guard status.appliedIndex >= log.base, status.appliedIndex <= log.last else {
      throw .damaged(
        "the state and the log of group \(group) come from different data directories (the state "
          + "is at entry \(status.appliedIndex), but its log holds entries \(log.base.next) to "
          + "\(log.last)): \(DirectoryAdvice.mixed)")
    }
    if StateFault.lastUseForgotten.isPlanted { forgetLastUses(of: group) }
    return status
  }

  /// Planted fault: erases the last-use index of every client session.
  private func forgetLastUses(of group: GroupID) {
    if let slot = groups.slot(of: group) { groups[slot: slot].sessions.forgetLastUses() }
  }
}
