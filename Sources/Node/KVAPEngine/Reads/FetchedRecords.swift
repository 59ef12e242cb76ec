internal import KVBase
internal import KVLeaderless

/// Collects one response per replica for an anti-entropy round or a scrub.
struct ReplicaResponses<Value: Sendable>: Sendable {
  private(set) var values: [(replica: ReplicaID, value: Value)] = []

  mutating func add(_ value: Value, of replica: ReplicaID) {
    guard !values.contains(where: { $0.replica == replica }) else { return }
    values.append((replica, value))
  }
}

/// A replica's response to a `fetch` in anti-entropy or a scrub. It has the records for the first
/// `count` requested keys, and the replica's stable time when they were read.
struct FetchedRecords: Sendable {
  var records: [KeyedRecord]
  var count: Int
  var stable: HybridTime
  /// Covers every expired value that the replica had purged.
  var purge = PurgePoints()

  func record(of name: KeyName) -> APRecord? { records.first { $0.name == name }?.record }

  func holds(_ wanted: KeyedRecord, stable: HybridTime) -> Bool {
    let own = record(of: wanted.name) ?? APRecord(wanted.record.policy)
    return own.isEqual(to: wanted.record, stableTime: self.stable, otherStableTime: stable)
  }

  /// A merged record, and the highest stable time among the replicas that it was merged from.
  typealias Merged = (record: KeyedRecord, stable: HybridTime)

  /// Merges the replicas' records for a prefix of `names`. An element is `nil` if no replica has
  /// the key. The result is limited to one page: each response is at most a page, but their union
  /// can be larger.
  static func mergedPage(
    _ names: some Collection<KeyName>, _ held: [FetchedRecords]
  ) -> [Merged?] {
    var page: [Merged?] = []
    var bytes = 0
    for name in names {
      let merged = merge(name, held)
      bytes += merged?.record.size ?? 0
      guard page.isEmpty || bytes <= Limits.pageBytes else { break }
      page.append(merged)
    }
    return page
  }

  private static func merge(_ name: KeyName, _ held: [FetchedRecords]) -> Merged? {
    guard let policy = held.compactMap({ $0.record(of: name) }).first?.policy else { return nil }
    var merged = APRecord(policy)
    var stable: HybridTime?
    // Include replicas that have no record. They may have purged a tombstone, and their stable time
    // then marks the deleted value as superseded.
    for held in held {
      let record = held.record(of: name) ?? APRecord(policy)
      merged =
        stable.map { merged.merged(with: record, stableTime: $0, otherStableTime: held.stable) }
        ?? record
      stable = max(stable ?? .zero, held.stable)
    }
    return (KeyedRecord(name, merged), stable ?? .zero)
  }
}

/// Finds the differences between the replicas' lists. Elements are matched by their sort key
/// (`isBefore`). Returns one element for each key that is missing from a list or whose elements are
/// not all equal.
func elementsThatDiffer<Element>(
  _ lists: [[Element]], by isBefore: (Element, Element) -> Bool,
  isEqual: (Element, Element) -> Bool
) -> [Element] {
  let all = lists.flatMap { $0 }.sorted(by: isBefore)
  var differing: [Element] = []
  var start = 0
  while start < all.count {
    var end = start + 1
    while end < all.count, !isBefore(all[start], all[end]) { end += 1 }
    if end - start != lists.count
      || all[start..<end].contains(where: { !isEqual(all[start], $0) })
    {
      differing.append(all[start])
    }
    start = end
  }
  return differing
}
