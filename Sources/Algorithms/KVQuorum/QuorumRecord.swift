package import KVBase

/// What one write left of a key.
package struct VersionedValue: Hashable, Sendable {
  package var version: Version
  /// `nil`: a deletion, which only a record of `lastWriteWins` keeps.
  package var value: Bytes?
  /// From then on the key counts as deleted; zero: never.
  package var expiry: HybridTime

  package init(_ version: Version, _ value: Bytes?, expiry: HybridTime = .zero) {
    self.version = version
    self.value = value
    self.expiry = expiry
  }

  /// Nothing is to be shown of it from `time` on.
  package func isGone(at time: HybridTime) -> Bool {
    value == nil || expiry > .zero && expiry <= time
  }
}

/// What a replica holds of one key in an ap keyspace.
///
/// **Merging.** `merge` is a pure function of two records and their floors, commutative,
/// associative and idempotent, so replicas that have merged the same updates hold the same, in
/// whatever order these came. A *floor* is a stable time: every version at or below it counts as
/// seen by the side that has it, since whatever was not live there by then never will be.
///
/// - `lastWriteWins`: `live` has one element, a value or a deletion, and `seen` is empty.
/// - `siblings`: `live` has the values that no write has superseded. A version in `seen` that is
///   not in `live` is superseded.
///
/// A deletion at or below the floor is no longer needed and not there: `trim`.
package struct QuorumRecord: Hashable, Sendable {
  package var policy: ConflictPolicy
  /// By version.
  package var live: [VersionedValue]
  package var seen: SeenVersions

  package init(
    _ policy: ConflictPolicy, live: [VersionedValue] = [], seen: SeenVersions = SeenVersions()
  ) {
    self.policy = policy
    self.live = live
    self.seen = seen
  }

  /// Nothing is known of the key but what lies below the floor.
  package var isEmpty: Bool { live.isEmpty && seen.isEmpty }

  /// What a reader is shown at `time`, by version.
  package func shown(at time: HybridTime) -> [VersionedValue] {
    live.filter { !$0.isGone(at: time) }
  }

  package var valueBytes: Int { live.reduce(0) { $0 + ($1.value?.count ?? 0) } }

  /// The latest time of any version that it knows of.
  package var latest: HybridTime { max(live.last?.version.time ?? .zero, seen.latest) }

  // MARK: Merging

  /// Both sides merged. `floor` is this record's, `otherFloor` the other one's; what comes out has
  /// the higher of the two, and is not trimmed.
  ///
  /// What a floor alone says to be superseded stays where that can't be true (`lost`).
  package func merged(
    with other: QuorumRecord, floor: HybridTime, otherFloor: HybridTime
  ) -> QuorumRecord {
    precondition(policy == other.policy, "\(policy) merged with \(other.policy)")
    var result = QuorumRecord(policy)
    result.live = Self.union(live, other.live) {
      !other.seen.contains($0)
        && ($0.time > otherFloor || other.hasLost(self, floor: otherFloor, otherFloor: floor))
    } keepOther: {
      !seen.contains($0)
        && ($0.time > floor || hasLost(other, floor: floor, otherFloor: otherFloor))
    }
    switch policy {
    case .lastWriteWins: result.live = result.live.suffix(1)
    case .siblings:
      result.seen = seen
      result.seen.formUnion(other.seen)
    }
    return result
  }

  // MARK: Damage

  /// Versions that are live here, and that a replica which holds `other` must have lost.
  ///
  /// Replicas that are stable through a time T have merged the same up to T. So where a value from
  /// before T is live on one of them and not on the other, the other one knows a later write that
  /// has superseded it, and this one does not. Where there is no such write, a disk or a hand has
  /// removed the value there (or has brought it back here): a merge must not take that for a
  /// deletion, and a person has to be told. Of a replica that is *behind* the other one nothing can
  /// be said: it takes over the higher stable time first.
  package func lost(
    by other: QuorumRecord, floor: HybridTime, otherFloor: HybridTime
  ) -> [Version] {
    let missing = live.filter { value in
      value.version.time <= otherFloor && !value.isGone(at: floor)
        && !other.seen.contains(value.version)
        && !other.live.contains { $0.version == value.version }
    }
    guard !missing.isEmpty, other.hasLost(self, floor: otherFloor, otherFloor: floor) else {
      return []
    }
    return missing.map(\.version)
  }

  /// Whether what is live in `other`, not here, and not later than `floor` was lost, not
  /// superseded.
  private func hasLost(
    _ other: QuorumRecord, floor: HybridTime, otherFloor: HybridTime
  ) -> Bool {
    guard otherFloor >= floor else { return false }
    let isAnyNews = live.contains { value in
      value.version.time > otherFloor && !other.seen.contains(value.version)
        && !other.live.contains { $0.version == value.version }
    }
    guard !isAnyNews else { return false }
    var known = other.seen
    known.formUnion(seen)
    return known.trimmed(through: otherFloor) == other.seen.trimmed(through: otherFloor)
  }

  /// By version: what both have, and what `keep` and `keepOther` leave of what only one has.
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

  /// Forgets what a replica whose stable time is `floor` no longer needs: deletions and values
  /// whose version and expiry are at or below it, and `seen` up to it.
  package mutating func trim(through floor: HybridTime) {
    if live.contains(where: { $0.version.time <= floor && $0.isGone(at: floor) }) {
      live.removeAll { $0.version.time <= floor && $0.isGone(at: floor) }
    }
    seen.trim(through: floor)
  }

  package func trimmed(through floor: HybridTime) -> QuorumRecord {
    var copy = self
    copy.trim(through: floor)
    return copy
  }

  /// Whether both hold the same, once both are trimmed at the higher floor.
  package func isEqual(to other: QuorumRecord, floor: HybridTime, otherFloor: HybridTime) -> Bool {
    let higher = max(floor, otherFloor)
    return trimmed(through: higher) == other.trimmed(through: higher)
  }

  /// What comes second-hand (a hint, a write-back, a round) and is merged into `self`, whose stable
  /// time is `floor`: without versions at or below it that are not live here. Those were
  /// superseded, and what superseded them may have been forgotten. Its `seen` stays as it is: where
  /// the other side is not stable that far, nothing else says that it has superseded what is still
  /// live here.
  package func admitted(of incoming: QuorumRecord, floor: HybridTime) -> QuorumRecord {
    guard let first = incoming.live.first, first.version.time <= floor else { return incoming }
    var admitted = incoming
    let own = Set(live.map(\.version))
    admitted.live.removeAll { $0.version.time <= floor && !own.contains($0.version) }
    return admitted
  }
}
