package import KVBase
package import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// A step that fills an ap replica from a backup. See
/// Sources/Client/KVBackupClient/Restores/README.md.
///
/// A repeated or delayed step is harmless, because it has the effect of a delayed hint or commit.
package enum APRestoreStep: Sendable {
  case rows([KeyedRecord])
  /// Must follow all rows, because a merge drops unknown versions at or below the stable time.
  case end(stable: HybridTime, clock: HybridTime, PurgePoints)
  /// Records with new versions. Like a coordinator's update, they must be above the write fence.
  case writes([KeyedRecord])
  /// Succeeds once the replica coordinates no write, so that a scan then finds all of them.
  case barrier

  private var addsRecords: Bool {
    switch self {
    case .rows(let records), .writes(let records): !records.isEmpty
    case .end, .barrier: false
    }
  }

  /// Advances the node's clock past the step, and returns the log entries of the step.
  func admit(
    to local: borrowing LocalReplica, using shared: inout APSharedState, given status: NodeStatus
  ) throws(Failure) -> [APEntry] {
    let latest: HybridTime
    var entries: [APEntry]
    switch self {
    case .writes(let records) where Self.earliest(of: records) <= local.log.fence:
      throw Failure(
        .outOfRange, .none, notStarted: true, "anti-entropy has passed the versions of the rows")
    case .barrier: return []
    case .rows(let records), .writes(let records):
      latest = records.map(\.record.latest).max() ?? .zero
      entries = records.isEmpty ? [] : [.merge(records, stableTime: .zero)]
      // Nearly all rows are below the stable time that `end` commits.
      if case .rows = self, !records.isEmpty {
        entries.insert(.skipJournal(latest), at: 0)
      }
    case .end(let stable, let clock, let purge):
      latest = max(stable, clock)
      // A higher fence would reject the versions that running sagas have reserved.
      entries = [.fence(stable), .commit(stable), .purge(purge), .ceiling(latest)]
    }
    // The other steps must work on a full disk, which is a reason to abort a restore.
    guard !status.disk.isFull || !addsRecords else {
      throw Refusals.diskFull(
        on: [status.node], in: GroupID(partition: local.partition), retry: .never)
    }
    guard !status.isLogFull, !status.isUnderPressure,
      !local.isBacklogFull(using: shared, given: status)
    else {
      throw status.overloaded("the log or the state store")
    }
    guard shared.clocks.observe(latest) else {
      throw Refusals.malformed("the backup has the invalid timestamp \(latest)")
    }
    shared.clocks.noteOlderData()
    return entries
  }

  private static func earliest(of records: [KeyedRecord]) -> HybridTime {
    records.compactMap { $0.record.live.first?.version.time }.min() ?? HybridTime(.max)
  }
}
