internal import KVBase
internal import KVQuorum

/// An answer of each replica, for rounds and scrubs.
struct Answers<Value: Sendable>: Sendable {
  private(set) var values: [(replica: ReplicaID, value: Value)] = []

  mutating func add(_ value: Value, of replica: ReplicaID) {
    guard !values.contains(where: { $0.replica == replica }) else { return }
    values.append((replica, value))
  }
}

/// What a replica that is stable through `stable` holds of the first `count` keys that it was asked
/// for.
struct HeldRecords: Sendable {
  var records: [KeyedRecord]
  var count: Int
  var stable: HybridTime

  func record(of name: KeyName) -> QuorumRecord? { records.first { $0.name == name }?.record }

  func holds(_ wanted: KeyedRecord, stable: HybridTime) -> Bool {
    let own = record(of: wanted.name) ?? QuorumRecord(wanted.record.policy)
    return own.isEqual(to: wanted.record, floor: self.stable, otherFloor: stable)
  }

  /// A merged record, and the latest stable time of those that it was merged from.
  typealias Merged = (record: KeyedRecord, stable: HybridTime)

  /// What all of them hold of the first of these keys, merged; `nil` for a key of which nobody has
  /// anything. No more than a page: each replica answers with one at most, but may lack what the
  /// others hold.
  static func mergedPage(
    _ names: some Collection<KeyName>, _ held: [HeldRecords]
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

  private static func merge(_ name: KeyName, _ held: [HeldRecords]) -> Merged? {
    guard let policy = held.compactMap({ $0.record(of: name) }).first?.policy else { return nil }
    var merged = QuorumRecord(policy)
    var stable: HybridTime?
    // Those that hold nothing have a say too: what they forgot is at or below their stable time.
    for held in held {
      let record = held.record(of: name) ?? QuorumRecord(policy)
      merged =
        stable.map { merged.merged(with: record, floor: $0, otherFloor: held.stable) } ?? record
      stable = max(stable ?? .zero, held.stable)
    }
    return (KeyedRecord(name, merged), stable ?? .zero)
  }
}

/// Of lists of several replicas: the first element for each thing that not all of them have, or not
/// all with equal elements.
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
