package import KVBase
package import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// A step that fills an ap replica from a backup. See docs/internals/restore.md.
///
/// A repeated or delayed step is harmless, because it has the effect of a delayed hint or commit.
package enum APRestoreStep: Sendable {
  case rows([KeyedRecord])
  /// Must follow all rows, because a merge drops unknown versions at or below the stable time.
  case end(stable: HybridTime, clock: HybridTime, PurgePoints)

  /// Advances the node's clock past the step, and returns the log entries of the step.
  fileprivate func admit(
    to local: borrowing LocalReplica, now: Now, _ node: inout APSharedState, _ host: NodeStatus
  ) throws(Failure) -> [APEntry] {
    guard !host.disk.isFull else {
      throw Refusals.diskFull(
        on: [host.node], in: GroupID(partition: local.partition), retry: .never)
    }
    guard !host.isLogFull, !host.isUnderPressure, !local.isBacklogFull(node, host) else {
      throw host.overloaded("the log or the state store")
    }
    let latest: HybridTime
    let entries: [APEntry]
    switch self {
    case .rows(let records):
      latest = records.map(\.record.latest).max() ?? .zero
      entries = [.merge(records, floor: .zero)]
    case .end(let stable, let clock, let purge):
      latest = max(stable, clock)
      // A higher fence would reject the versions that running sagas have reserved.
      entries = [.fence(stable), .commit(stable), .purge(purge), .ceiling(latest)]
    }
    guard node.clock.observe(latest, physical: now.wallMilliseconds) else {
      throw Refusals.malformed("the backup has the invalid timestamp \(latest)")
    }
    node.expiryClock.hasOlderData = true
    return entries
  }
}

extension APReplica {
  mutating func restore(
    _ step: APRestoreStep, caller: Caller, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ random: inout SeededRandom, _ outputs: inout NodeOutputs
  ) {
    do throws(Failure) {
      for entry in try step.admit(to: local, now: now, &node, host) { local.append(entry) }
    } catch {
      return outputs.fail(caller, error)
    }
    // A replica of the source cluster may have had this replica's ID. Its versions are unknown to
    // `writes`, which must therefore track only later ones, as it does after a restart.
    if case .end = step, writes.isEmpty {
      writes = APWrites(partition, since: node.clock.time, &random)
    }
    if let action = local.whenApplied(.restored(caller)) {
      local.run(action, now: now, &node, host, &outputs)
    }
  }
}
