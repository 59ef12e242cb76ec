internal import KVBase
internal import KVLeaderless
internal import KVWire

/// Builds the record that represents a write alone, before it is merged with existing data. It
/// remembers the earlier writes of this coordinator that the record depends on.
struct UpdateBuilder: Sendable {
  var counters: OpenCounters = OpenCounters()
  /// The local state has, or will have, all writes that this replica has sent after this time. An
  /// earlier write may have reached only other replicas before a crash or a move.
  var since: HybridTime
  private var assigned: AssignedVersions

  init(since: HybridTime) {
    self.since = since
    assigned = AssignedVersions(since: since)
  }

  /// Also sets the write's `result`. `stable` is the local stable time, and a time to live counts
  /// from `start`.
  @inline(__always)
  mutating func record(
    of write: inout WriteOperation, as version: Version, stable: HybridTime, from start: HybridTime,
    runMilliseconds: UInt64
  ) throws(Failure) -> APRecord {
    let policy: ConflictPolicy = write.request.settings.conflict
    let written = VersionedValue(version, write.value, expiry: write.request.expiry(from: start))
    switch policy {
    case .lastWriteWins: return APRecord(policy, live: [written])
    case .counter where !write.request.isIncrement:
      return APRecord((write.counter ?? MergeableCounter()).deletion(at: version.time))
    case .counter:
      let (update, value) = try counters.add(
        write.request.amount, to: write.name, as: version, since: since,
        runMilliseconds: runMilliseconds)
      write.result = value
      return update
    case .siblings, .set:
      if APEngineFault.claimCoversUnseen.isPlanted { assigned = AssignedVersions(since: .zero) }
      var before: HybridTime = assigned.recordAssignment(write.name, version.time, stable: stable)
      // An addition replaces this coordinator's earlier ones, so concurrent ones do not pile up.
      if policy == .set, write.value != nil { before = min(before, max(since, stable)) }
      var record = APRecord(sibling: written, claimingAfter: before, context: write.context)
      record.policy = policy
      record.seen.formUnion(write.evicted)
      return record
    }
  }
}
