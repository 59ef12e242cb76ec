package import KVBase

/// The state of one key in a `counter` keyspace.
///
/// **Runs.** A coordinator adds its increments to a run of its own, which ends after a fixed time.
/// An update carries the run's whole total, so duplicates and gaps are harmless, and a merge keeps
/// the later total. Only that coordinator changes the total, and it never continues a run that it
/// could have forgotten a part of.
///
/// **The base.** Once the stable time has passed the end of a run, all replicas agree on the run
/// and it cannot change any more. Each replica then folds it into the base, so no replica ID stays
/// in a counter permanently. The base of the higher stable time includes all that the other has.
///
/// **Deletes.** A delete marks the totals that its read has seen as deleted. It also removes the
/// base and every run that ends at or before its timestamp, whether it has seen them or not. It has
/// to, because a base no longer shows which increments it consists of.
package struct MergeableCounter: Hashable, Sendable {
  /// The sum of a run's increments up to a timestamp.
  package struct Total: Hashable, Comparable, Sendable {
    package var through: HybridTime = .zero
    /// Amounts have 64 bits, so this cannot overflow unless the record is damaged.
    package var sum: Int128 = 0

    /// The total as a value for a report, or none if it has no increments.
    package var asValues: [VersionedValue] {
      let version = Version(time: through, replica: ReplicaID(rawValue: 0))
      return through > .zero ? [VersionedValue(version, Bytes(String(sum)))] : []
    }

    package static func < (a: Self, b: Self) -> Bool { (a.through, a.sum) < (b.through, b.sum) }
  }

  /// The increments of one coordinator in one period. `end` and `replica` identify it.
  package struct Run: Hashable, Sendable {
    package var end: HybridTime
    package var replica: ReplicaID
    package var added: Total = Total()
    package var deleted: Total = Total()

    var id: Version { Version(time: end, replica: replica) }
    var isLive: Bool { added.through > deleted.through }
    fileprivate var value: Int128 { added.sum &- deleted.sum }

    func isDue(at stableTime: HybridTime) -> Bool {
      (MergeableFault.foldBeforeEnd.isPlanted ? added.through : end) <= stableTime
        && !MergeableFault.runsNeverFolded.isPlanted
    }
  }

  /// The sum of the folded runs, through the latest of their ends. It is zero if there is none.
  package private(set) var base: Total = Total()
  /// The timestamp of the latest delete, or zero if the stable time has passed it.
  package private(set) var deletedAt: HybridTime = .zero
  /// Sorted by end and replica.
  package private(set) var runs: [Run] = []

  package init() {}

  init(_ encoded: EncodedCounter) {
    base = encoded.base
    deletedAt = encoded.deletedAt
    runs = Array(encoded)
  }

  /// The `live` values of the counter's `APRecord`: one value with the encoded counter, or none.
  var live: [VersionedValue] { latest > .zero ? EncodedCounter(self).live : [] }

  /// Creates a counter that replaces all runs that end at or before `time`. It uses the next
  /// timestamp too.
  package init(_ value: Int128, after time: HybridTime) {
    deletedAt = time
    let total = Total(through: time.next, sum: value)
    runs = [Run(end: time.next, replica: ReplicaID(rawValue: 0), added: total)]
  }

  /// Whether any increment has not been deleted.
  package var exists: Bool { Self.exists(base, runs) }
  package var value: Int128 { runs.reduce(base.sum) { $0 &+ $1.value } }

  /// The latest timestamp of any write. It is zero only if the counter is empty.
  package var latest: HybridTime { Self.latest(base, deletedAt, runs) }

  static func exists(_ base: Total, _ runs: some Sequence<Run>) -> Bool {
    base.through > .zero || runs.contains { $0.isLive }
  }

  static func latest(_ base: Total, _ deletedAt: HybridTime, _ runs: some Sequence<Run>)
    -> HybridTime
  {
    runs.reduce(max(base.through, deletedAt)) { max($0, $1.added.through) }
  }

  /// The stable time at which nothing is left of a counter that no longer `exists`.
  package var purgeTime: HybridTime { max(deletedAt, runs.last?.end ?? .zero) }

  // MARK: Writes

  /// Adds `amount` to the coordinator's run, and returns the update for the replicas.
  ///
  /// - Parameter since: The coordinator continues only a run that it has added to after this time.
  package mutating func add(
    _ amount: Int64, as version: Version, since: HybridTime, runMilliseconds: UInt64
  ) -> MergeableCounter {
    let own: Run? = runs.last {
      $0.replica == version.replica
        && ($0.added.through > since || MergeableFault.runSurvivesRestart.isPlanted)
        && ($0.end > version.time || MergeableFault.runNeverEnds.isPlanted)
    }
    var run: Run =
      own ?? Run(end: version.time.adding(milliseconds: runMilliseconds), replica: version.replica)
    run.added = Total(through: version.time, sum: run.added.sum &+ Int128(amount))
    if !MergeableFault.totalFromReadOnly.isPlanted { merge(run, isOfLaterDelete: false) }
    var update = MergeableCounter()
    update.runs = [run]
    return update
  }

  /// Returns the update that deletes all increments of this counter. `time` must follow them.
  package func deletion(at time: HybridTime) -> MergeableCounter {
    var update = MergeableCounter()
    update.deletedAt = time
    let omitted: UInt64 = MergeableFault.deleteBelowRead.isPlanted ? 200 : 0
    update.runs = runs.filter { $0.end > time.adding(milliseconds: omitted) }
    for at in update.runs.indices { update.runs[at].deleted = update.runs[at].added }
    return update
  }

  // MARK: Merging

  /// Merges the counter of a replica with another stable time. The higher one applies afterwards.
  package mutating func merge(
    _ other: MergeableCounter, stableTime: HybridTime, otherStableTime: HybridTime
  ) {
    var other: MergeableCounter = other
    if stableTime < otherStableTime { removeEnded(through: otherStableTime) }
    if otherStableTime < stableTime { other.removeEnded(through: stableTime) }
    for run in other.runs { merge(run, isOfLaterDelete: other.deletedAt > deletedAt) }
    base = max(base, other.base)
    deletedAt = max(deletedAt, other.deletedAt)
    // At equal stable times, only one of the counters may have been folded.
    removeRuns(through: base.through)
    if !MergeableFault.deleteKeepsEndedRuns.isPlanted { removeEnded(through: deletedAt) }
    if MergeableFault.deleteDropsOpenRuns.isPlanted {
      runs.removeAll { [deletedAt] in $0.added.through < deletedAt }
    }
  }

  private mutating func merge(_ run: Run, isOfLaterDelete: Bool) {
    let at: Int = firstPosition(below: runs.count) { runs[$0].id >= run.id }
    guard at < runs.count, runs[at].id == run.id else { return runs.insert(run, at: at) }
    let own: Run = runs[at]
    if !MergeableFault.olderTotalKept.isPlanted { runs[at].added = max(own.added, run.added) }
    runs[at].deleted = max(own.deleted, run.deleted)
    guard isOfLaterDelete else { return }
    if MergeableFault.laterDeleteReplaces.isPlanted { runs[at].deleted = run.deleted }
    if MergeableFault.deletesAddUp.isPlanted {
      runs[at].deleted.sum = own.deleted.sum &+ run.deleted.sum
    }
  }

  /// Removes the base and the runs that end at or before `time`.
  mutating func removeEnded(through time: HybridTime) {
    if base.through <= time { base = Total() }
    removeRuns(through: time)
  }

  private mutating func removeRuns(through time: HybridTime) {
    if let first: Run = runs.first, first.end <= time { runs.removeAll { $0.end <= time } }
  }

  /// Folds the runs that have ended by the stable time, and purges the delete.
  package mutating func fold(through stableTime: HybridTime) {
    if runs.contains(where: { $0.isDue(at: stableTime) }) {
      for run in runs where run.isDue(at: stableTime) && run.isLive {
        let value: Int128 = MergeableFault.foldIgnoresDelete.isPlanted ? run.added.sum : run.value
        base = Total(through: min(run.end, stableTime), sum: base.sum &+ value)
      }
      runs.removeAll { $0.isDue(at: stableTime) }
    }
    if deletedAt > .zero, deletedAt <= stableTime {
      deletedAt = .zero
      for at in runs.indices where MergeableFault.deletePurgedEarly.isPlanted {
        runs[at].deleted = Total()
      }
    }
  }

  /// Whether only data loss can explain that `other` lacks a part of this counter. Both must have
  /// been folded through `stableTime`, up to which their replicas agree.
  func isLost(by other: MergeableCounter, stableTime: HybridTime) -> Bool {
    if base.through > other.deletedAt, base != other.base { return true }
    return latest <= stableTime
      && runs.contains { run in
        run.end > other.deletedAt && !other.runs.contains { $0.id == run.id }
      }
  }
}
