internal import KVBase
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Saves the commit marks in the background, at most once per `DriverLimits.commitMarkInterval`
/// and only if they have changed. No request waits for this.
///
/// A mark is a group's last applied entry, which is both committed and durable in this node's log.
final class CommitMarker<IO: NodeIO> {
  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private let files: IO.Files
  private let interval: TimeAmount
  /// The marks of this process, before any group is added.
  private let empty: CommitMarks
  private var tails: [GroupID: UnconfirmedTail] = [:]
  private var saved: CommitMarks?
  private var nextSave = Instant.zero

  init(
    _ runner: CoreRunner<IO>, _ machines: StateMachines<IO.Store>, files: IO.Files,
    _ configuration: NodeConfiguration, _ recovery: NodeRecovery, limits: DriverLimits
  ) {
    self.runner = runner
    self.machines = machines
    self.files = files
    interval = limits.commitMarkInterval
    empty = CommitMarks(
      directoryID: configuration.directoryID, start: configuration.lineage.starts.count)
    for replica in recovery.groups { tails[replica.group] = replica.unconfirmedTail }
  }

  func saveIfDue(now: Instant) {
    guard now >= nextSave else { return }
    nextSave = now + interval
    var current = empty
    current.marks = machines.publishedEntries().compactMap { group, index, term in
      // A replica with an unconfirmed tail gets no mark, because the next process would conclude
      // from a recent mark that the replica has recovered its state.
      guard tails[group]?.isReplayed(byIndex: index, term: term) ?? true else { return nil }
      return CommitMarks.Mark(group: group, index: index, term: term)
    }
    guard current != saved else { return }
    // Only one save runs at a time.
    nextSave = .distantFuture
    runner.inBackground(.commitMarks) { [files, current] () throws(StorageError) in
      try files.save(current)
    } then: { [self, current] isSaved in
      saved = isSaved ? current : nil
      nextSave = now + interval
    }
  }
}
