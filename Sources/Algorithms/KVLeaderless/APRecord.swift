package import KVBase

/// The value or tombstone that one write stored for a key, with its version.
package struct VersionedValue: Hashable, Sendable {
  package var version: Version
  /// `nil` for a tombstone. Only `lastWriteWins` records contain tombstones.
  package var value: Bytes?
  /// The wall time from which the value counts as deleted. Zero means that the value never expires.
  package var expiry: HybridTime

  package init(_ version: Version, _ value: Bytes?, expiry: HybridTime = .zero) {
    self.version = version
    self.value = value
    self.expiry = expiry
  }

  /// Whether this is a tombstone or a value that has expired at `time`.
  package func isGone(at time: HybridTime) -> Bool {
    value == nil || expiry > .zero && expiry <= time
  }

  /// Whether a replica removes this tombstone or value once its stable time covers the version.
  package func isPurgeable(_ purge: PurgePoints) -> Bool { value == nil || purge.covers(self) }
}

/// A replica's record of one key in an ap keyspace.
///
/// - `lastWriteWins`: `live` has at most one value or tombstone, and `seen` is empty.
/// - `siblings`: `live` has the values that no write has superseded. A version that is in `seen`
///   but not in `live` is superseded.
/// - `set`: Like `siblings`, for one member of a set. See `SetRow`.
/// - `counter`: `live` has at most one value, an encoded `MergeableCounter`, and `seen` is empty.
///
/// **Stable times.** A record is interpreted together with the stable time of the replica that
/// holds it. All replicas agree up to that time, so a version at or below it that is not live now
/// will never become live. The replica therefore counts all versions up to that time as seen. It
/// needs no tombstones for them, and `trim` removes such tombstones.
///
/// **Merging.** `merged` is a pure function of two records and their stable times. It is
/// commutative, associative and idempotent, so replicas that merge the same updates converge
/// regardless of order.
package struct APRecord: Hashable, Sendable {
  package var policy: ConflictPolicy
  /// The current values, sorted by version.
  package var live: [VersionedValue]
  package var seen: SeenVersions

  package init(
    _ policy: ConflictPolicy, live: [VersionedValue] = [], seen: SeenVersions = SeenVersions()
  ) {
    self.policy = policy
    self.live = live
    self.seen = seen
  }

  /// Creates the record of one write in a `siblings` keyspace. See `AssignedVersions` for `start`.
  package init(sibling: VersionedValue, claimingAfter start: HybridTime, context: VersionContext?) {
    policy = .siblings
    live = sibling.value == nil ? [] : [sibling]
    seen = SeenVersions(sibling.version.replica, after: start, through: sibling.version.time)
    if let context { seen.formUnion(context.claims) }
  }

  package init(_ counter: MergeableCounter) { self.init(.counter, live: counter.live) }

  /// The state of a `counter` record.
  package var counter: MergeableCounter {
    encodedCounter.map { MergeableCounter($0) } ?? MergeableCounter()
  }

  private var encodedCounter: EncodedCounter? {
    live.first?.value.map(EncodedCounter.init(validated:))
  }

  /// Whether the record has a value, which may have expired.
  package var hasValue: Bool {
    policy == .counter ? encodedCounter?.exists == true : live.contains { $0.value != nil }
  }

  /// Whether the record has no values, tombstones or seen versions. The key may still have had
  /// versions that were purged.
  package var isEmpty: Bool { live.isEmpty && seen.isEmpty }

  /// Returns the values that are visible to a reader at `time`, sorted by version. A counter has
  /// its value as decimal text. A member of a set has only the addition that lasts longest.
  package func visibleValues(at time: HybridTime) -> [VersionedValue] {
    if policy == .counter {
      let counter: MergeableCounter = counter
      return counter.exists ? [VersionedValue(live[0].version, Bytes(String(counter.value)))] : []
    }
    let visible: [VersionedValue] =
      live.contains { $0.isGone(at: time) } ? live.filter { !$0.isGone(at: time) } : live
    guard policy == .set, visible.count > 1 else { return visible }
    let permanent: VersionedValue? = visible.last { $0.expiry == .zero }
    return (permanent ?? visible.max { $0.expiry < $1.expiry }).map { [$0] } ?? []
  }

  package var valueBytes: Int { live.reduce(0) { $0 + ($1.value?.count ?? 0) } }

  /// The latest timestamp of any live or seen version.
  package var latest: HybridTime { max(live.last?.version.time ?? .zero, seen.latest) }

  // MARK: Merging

  /// Returns the merge of this record and `other`, without trimming it.
  ///
  /// `stableTime` belongs to this record's replica, and `otherStableTime` belongs to the replica of
  /// `other`. The higher one applies to the result. If a replica lacks a version at or below
  /// its stable time, the version normally counts as superseded and is dropped. The version is kept
  /// if only data loss can explain its absence (see `lost`).
  package func merged(
    with other: APRecord, stableTime: HybridTime, otherStableTime: HybridTime
  ) -> APRecord {
    precondition(
      policy == other.policy,
      "cannot merge records with different conflict policies: \(policy) and \(other.policy)")
    if policy == .counter {
      var counter: MergeableCounter = counter
      counter.merge(other.counter, stableTime: stableTime, otherStableTime: otherStableTime)
      return APRecord(counter)
    }
    var result = APRecord(policy)
    result.live = Self.union(live, other.live) {
      !other.seen.contains($0)
        && ($0.time > otherStableTime
          || other.hasLost(self, stableTime: otherStableTime, otherStableTime: stableTime))
    } keepOther: {
      !seen.contains($0)
        && ($0.time > stableTime
          || hasLost(other, stableTime: stableTime, otherStableTime: otherStableTime))
    }
    if policy == .lastWriteWins {
      if result.live.count > 1 { result.live = result.live.suffix(1) }
    } else {
      result.seen = seen
      result.seen.formUnion(other.seen)
    }
    return result
  }

  // MARK: Detecting lost values

  /// Detects data loss: returns the versions that are live in this record and that the replica
  /// holding `other` must have lost. `stableTime` and `otherStableTime` are the two replicas'
  /// stable times.
  ///
  /// Replicas with stable time T have merged the same updates up to T. Suppose that a value from
  /// before T is live on replica A but not on B. Then B must know a later write that superseded the
  /// value and that A has not seen. If B knows no such write, disk damage or manual intervention
  /// removed the value from B or restored it on A. A merge must not treat that as a deletion, and
  /// an operator must be alerted.
  ///
  /// No conclusion is possible from a replica whose stable time is behind the other's. That replica
  /// must adopt the higher stable time first. `purge` must include both replicas' purge points.
  package func lost(
    by other: APRecord, stableTime: HybridTime, otherStableTime: HybridTime, purge: PurgePoints
  ) -> [Version] {
    if policy == .counter {
      guard stableTime == otherStableTime else { return [] }
      let theirs: MergeableCounter = other.trimmed(through: stableTime).counter
      let isLost: Bool = trimmed(through: stableTime).counter.isLost(
        by: theirs, stableTime: stableTime)
      return isLost ? live.map(\.version) : []
    }
    let missing = live.filter { value in
      value.version.time <= otherStableTime && !value.isPurgeable(purge)
        && !other.seen.contains(value.version)
        && !other.live.contains { $0.version == value.version }
    }
    guard !missing.isEmpty,
      other.hasLost(self, stableTime: otherStableTime, otherStableTime: stableTime)
    else {
      return []
    }
    return missing.map(\.version)
  }

  /// Whether this record's replica must have lost the old values that are live in `other` but
  /// missing from this record. "Old" means at or below the `stableTime` of this record's replica.
  ///
  /// Returns false if the other replica's stable time is lower. Also returns false if this record
  /// knows a write that `other` has not seen, because that write may have superseded the values.
  private func hasLost(
    _ other: APRecord, stableTime: HybridTime, otherStableTime: HybridTime
  ) -> Bool {
    guard otherStableTime >= stableTime else { return false }
    let isAnyNews = live.contains { value in
      value.version.time > otherStableTime && !other.seen.contains(value.version)
        && !other.live.contains { $0.version == value.version }
    }
    guard !isAnyNews else { return false }
    var known = other.seen
    known.formUnion(seen)
    return known.trimmed(through: otherStableTime) == other.seen.trimmed(through: otherStableTime)
  }

  /// Merges two lists that are sorted by version. Values in both lists are always kept. A value in
  /// only one list is kept if that list's predicate (`keep` or `keepOther`) accepts it.
  private static func union(
    _ mine: [VersionedValue], _ others: [VersionedValue], keep: (Version) -> Bool,
    keepOther: (Version) -> Bool
  ) -> [VersionedValue] {
    var union: [VersionedValue] = []
    var rest = others[...]
    for value in mine {
      while let other = rest.first, other.version < value.version {
        if keepOther(other.version) { union.append(other) }
        rest = rest.dropFirst()
      }
      if rest.first?.version == value.version {
        union.append(value)
        rest = rest.dropFirst()
      } else if keep(value.version) {
        union.append(value)
      }
    }
    return union + rest.filter { keepOther($0.version) }
  }

  /// Purges data that is no longer needed once all replicas agree up to `stableTime`:
  ///
  /// - tombstones at or below `stableTime`,
  /// - expired values at or below `stableTime` that `purge` covers,
  /// - the part of `seen` up to `stableTime`,
  /// - the runs of a counter that have ended, which it folds into the base.
  package mutating func trim(through stableTime: HybridTime, purge: PurgePoints = PurgePoints()) {
    if policy == .counter {
      guard encodedCounter?.needsFolding(through: stableTime) == true else { return }
      var counter: MergeableCounter = counter
      counter.fold(through: stableTime)
      live = counter.live
      return
    }
    if live.contains(where: { $0.version.time <= stableTime && $0.isPurgeable(purge) }) {
      live.removeAll { $0.version.time <= stableTime && $0.isPurgeable(purge) }
    }
    seen.trim(through: stableTime)
  }

  package func trimmed(through stableTime: HybridTime, purge: PurgePoints = PurgePoints())
    -> APRecord
  {
    var copy = self
    copy.trim(through: stableTime, purge: purge)
    return copy
  }

  /// Whether two replicas' records are equal, ignoring data that either may already have purged.
  /// `stableTime` and `otherStableTime` are the replicas' stable times, up to which they purge.
  package func isEqual(to other: APRecord, stableTime: HybridTime, otherStableTime: HybridTime)
    -> Bool
  {
    let higher = max(stableTime, otherStableTime)
    return trimmed(through: higher) == other.trimmed(through: higher)
  }

  /// Filters a record from hinted handoff, read repair or anti-entropy before it is merged into
  /// `self`, so that deleted values cannot reappear. `stableTime` is the local stable time, up to
  /// which all replicas agree.
  ///
  /// Incoming versions at or below `stableTime` are removed unless they are live in `self`. They
  /// were superseded, and the superseding write may already have been purged.
  ///
  /// `incoming.seen` is left unchanged. If the sender's stable time is lower, nothing else shows
  /// which local versions the sender has superseded.
  package func admitted(of incoming: APRecord, stableTime: HybridTime) -> APRecord {
    if policy == .counter {
      // Anti-entropy compares a counter only while it has a later version, and then as a whole.
      guard incoming.latest > stableTime else { return APRecord(.counter) }
      var counter: MergeableCounter = incoming.counter
      counter.removeEnded(through: stableTime)
      return APRecord(counter)
    }
    guard let first = incoming.live.first, first.version.time <= stableTime else { return incoming }
    var admitted = incoming
    let own = Set(live.map(\.version))
    admitted.live.removeAll { $0.version.time <= stableTime && !own.contains($0.version) }
    return admitted
  }
}
