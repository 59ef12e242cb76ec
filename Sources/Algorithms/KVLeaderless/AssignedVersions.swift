package import KVBase

/// Remembers the last version that a replica assigned to each key of a `siblings` keyspace.
///
/// An update marks a whole interval of the replica's own versions as seen (`SeenVersions`), and
/// earlier versions in that interval count as superseded. The interval must therefore start no
/// earlier than the key's previous version, because the client may not have seen that version.
///
/// Memory is bounded by `LeaderlessLimits.assignedVersions`. The most recently written keys are
/// kept in two tables. When the younger table is full, it replaces the older one. Intervals then
/// start no earlier than the latest version that was discarded.
///
/// Keys are identified by hash. If two keys collide, a write to one counts as a write to both. The
/// next interval then starts later than necessary, which is safe.
package struct AssignedVersions: Sendable {
  private var younger: [UInt64: HybridTime] = [:]
  private var older: [UInt64: HybridTime] = [:]
  /// An upper bound on the timestamps in `older`.
  private var olderThrough: HybridTime
  /// The two tables are complete only after this time. Earlier assignments may have been discarded.
  private var since: HybridTime

  /// - Parameter since: The node's clock when the replica is opened. It is at least as late as
  ///   every timestamp assigned before the restart.
  package init(since: HybridTime) {
    self.since = since
    olderThrough = since
  }

  /// Records that the timestamp `time` was assigned to a write of the key. Returns `start`, such
  /// that the write may mark this replica's versions in `(start, time]` as seen. `time` must
  /// increase with every call.
  ///
  /// - Parameter stable: The time up to which all replicas agree. Versions at or below it always
  ///   count as seen.
  package mutating func recordAssignment(
    _ name: KeyName, _ time: HybridTime, stable: HybridTime
  ) -> HybridTime {
    let key = name.stableHash
    let last = younger[key] ?? older[key] ?? .zero
    younger[key] = time
    let start = max(last, since, stable)
    precondition(start < time, "timestamps must increase: new time \(time) is not after \(start)")
    if younger.count >= LeaderlessLimits.assignedVersions / 2 {
      since = olderThrough
      olderThrough = time
      older = younger
      younger = [:]
    }
    return start
  }
}
