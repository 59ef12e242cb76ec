internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVWire

/// One replica's response to a read.
struct ReadResponse: Sendable {
  var replica: ReplicaID
  var record: APRecord
  /// The replica's stable time (up to which all replicas agree) when it read the record.
  var stable: HybridTime
  /// The time by which the replica checks expiry. See `ExpiryClock`.
  var clock = HybridTime.zero
  /// Covers every expired value that the replica had purged.
  var purge = PurgePoints()

  mutating func merge(_ other: ReadResponse) {
    record = record.merged(with: other.record, stableTime: stable, otherStableTime: other.stable)
    mergeTimes(stable: other.stable, purge: other.purge)
  }

  /// Merges a response that has the same record. Merging records is idempotent.
  mutating func mergeTimes(stable other: HybridTime, purge points: PurgePoints) {
    stable = max(stable, other)
    purge = purge.union(points)
    record.trim(through: stable, purge: purge)
  }

  /// Merges the responses. `answers` must not be empty.
  static func merged(_ answers: [ReadResponse]) -> ReadResponse {
    var all = answers[0]
    for answer in answers.dropFirst() { all.merge(answer) }
    return all
  }

  /// Returns the versions in this response that are missing from `other` because of data loss.
  func lost(by other: ReadResponse) -> [Version] {
    record.lost(
      by: other.record, stableTime: stable, otherStableTime: other.stable,
      purge: purge.union(other.purge))
  }

  /// Whether the replica needs no read repair with `merged`. If its response has newer data, that
  /// data is left for the next read. Values that a damaged replica has lost are not written back.
  func holds(_ merged: ReadResponse, isDamaged: Bool) -> Bool {
    var both = self
    both.merge(merged)
    if isDamaged {
      let lost = merged.lost(by: self)
      both.record.live.removeAll { lost.contains($0.version) }
    }
    return both.record.isEqual(
      to: record.trimmed(through: both.stable, purge: both.purge), stableTime: both.stable,
      otherStableTime: stable)
  }

  /// Whether this response is too outdated to use. That is the case if its stable time is lower
  /// than that of `merged`, and `merged` neither has nor replaces one of its unexpired values from
  /// before the higher stable time. This response cannot show whether the other replicas deleted
  /// that value or lost it.
  func isBehind(_ merged: ReadResponse) -> Bool {
    guard stable < merged.stable else { return false }
    let rest = record.live.filter { value in
      value.version.time <= merged.stable && !value.isPurgeable(merged.purge)
        && !merged.record.seen.contains(value.version)
        && !merged.record.live.contains { $0.version == value.version }
    }
    return switch record.policy {
    case .lastWriteWins, .counter: !rest.isEmpty && merged.record.live.isEmpty
    case .siblings, .set: !rest.isEmpty
    }
  }

  /// Whether the response reflects the write with this version, or a write that superseded it.
  func covers(_ version: Version) -> Bool {
    if version.time <= stable || record.live.contains(where: { $0.version == version }) {
      return true
    }
    return switch record.policy {
    case .lastWriteWins: record.live.contains { $0.version >= version }
    case .siblings, .set, .counter: record.seen.contains(version)
    }
  }

  /// Returns the latest expiry of a value that has expired at `time`, or zero if there is none.
  func latestExpiry(through time: HybridTime) -> HybridTime {
    var end = HybridTime.zero
    for value in record.live where value.expiry <= time { end = max(end, value.expiry) }
    return end
  }

  /// The version to report to the client: the latest live version, otherwise the latest superseded
  /// version. If the record has neither, a version is made from the replica's stable time.
  var version: Version {
    record.live.last?.version ?? record.seen.latestVersion
      ?? Version(time: stable, replica: ReplicaID(rawValue: 0))
  }

  /// Returns the values and context for the client. Only `siblings` records need a context.
  func found(of name: KeyName, at time: HybridTime) -> FoundValues {
    guard record.policy != .siblings || record.encodedSize <= LeaderlessLimits.recordBytes
    else {
      return oldestSiblings(of: name, at: time)
    }
    return allValues(of: name, at: time)
  }

  /// Returns the oldest siblings of a record that is too large for a reply. The context covers only
  /// those siblings, so a write with that context leaves the others in place.
  private func oldestSiblings(of name: KeyName, at time: HybridTime) -> FoundValues {
    var bytes = 0
    let first = record.visibleValues(at: time).prefix { value in
      bytes += value.value?.count ?? 0
      return bytes <= MapLimits.mergedSiblingBytes
    }
    let context = VersionContext(
      live: first.map(\.version), seen: SeenVersions(), stableTime: .zero)
    return FoundValues(values: Array(first), context: context.encoded(for: name))
  }

  private func allValues(of name: KeyName, at time: HybridTime) -> FoundValues {
    FoundValues(
      values: record.visibleValues(at: time),
      context: record.policy == .siblings
        ? VersionContext(record, stableTime: stable).encoded(for: name) : Bytes())
  }
}
