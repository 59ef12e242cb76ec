import KVBase
import KVCommand

/// The rules of `ReferenceHistory` that depend on at most one list of records, in key order.
enum ReferenceQueries {
  private static func field(_ field: RecordField, of record: RevisionedRecord) -> (Int64, Bytes) {
    switch field {
    case .key: (0, record.key)
    case .value: (0, record.value)
    case .writes: (record.stamp.writes, Bytes())
    case .created: (record.stamp.created.rawValue, Bytes())
    case .modified: (record.stamp.modified.rawValue, Bytes())
    case .lease: (record.stamp.lease.rawValue, Bytes())
    }
  }

  static func page(_ query: RangeQuery, of records: [RevisionedRecord]) -> RangePage {
    func isWithin(_ value: Revision, _ low: Revision, _ high: Revision) -> Bool {
      value >= low && (high == 0 || value <= high)
    }
    let all = records.filter { query.keys.contains($0.key) }
    var page = RangePage(count: query.counts ? Int64(all.count) : 0)
    guard query.content != .countOnly else { return page }
    page.records = all.filter {
      isWithin($0.stamp.modified, query.minimumModified, query.maximumModified)
        && isWithin($0.stamp.created, query.minimumCreated, query.maximumCreated)
    }
    page.records.sort {
      let a = field(query.sortField, of: $0)
      let b = field(query.sortField, of: $1)
      return query.descending ? b < a : a < b
    }
    page.more = query.limit > 0 && page.records.count > query.limit
    if page.more { page.records.removeSubrange(Int(query.limit)...) }
    for at in page.records.indices where query.content == .keysOnly { page.records[at].value = "" }
    return page
  }

  /// The comparison's unused operand must be 0 or empty.
  static func holds(_ comparison: RevisionComparison, on records: [RevisionedRecord]) -> Bool {
    var fields = records.filter { comparison.keys.contains($0.key) }
      .map { field(comparison.field, of: $0) }
    if fields.isEmpty, comparison.field == .value { return false }
    if fields.isEmpty { fields = [(0, Bytes())] }
    let operand = (comparison.number, comparison.bytes)
    return fields.allSatisfy { (found: (Int64, Bytes)) -> Bool in
      switch comparison.relation {
      case .equal: found == operand
      case .notEqual: found != operand
      case .less: found < operand
      case .greater: found > operand
      }
    }
  }

  /// Returns the reads and writes that run on the records, or those of all branches for `nil`.
  static func steps(of operation: RevisionOperation, on records: [RevisionedRecord]?)
    -> [RevisionOperation]
  {
    guard case .transaction(let all, let then, let otherwise) = operation else {
      return [operation]
    }
    var chosen = then + otherwise
    if let records { chosen = all.allSatisfy { holds($0, on: records) } ? then : otherwise }
    return chosen.flatMap { steps(of: $0, on: records) }
  }

  static func changesKeyTwice(_ operation: RevisionOperation) -> Bool {
    guard case .transaction(_, let then, let otherwise) = operation else { return false }
    for branch in [then, otherwise] {
      for at in branch.indices {
        let others = branch.indices.flatMap { $0 == at ? [] : steps(of: branch[$0], on: nil) }
        for case .put(let key, _, _, _) in steps(of: branch[at], on: nil) {
          for case .put(key, _, _, _) in others { return true }
          for case .delete(let keys, _) in others where keys.contains(key) { return true }
        }
      }
    }
    return (then + otherwise).contains(where: changesKeyTwice)
  }
}

extension [RevisionEvent] {
  /// The order of one revision's expiries is unspecified. The model has them in key order.
  var withSortedExpiries: Self {
    var sorted: Self = []
    for event in self {
      let before = sorted.lastIndex {
        event.kind != .expire || $0.revision != event.revision || $0.record.key < event.record.key
      }
      sorted.insert(event, at: (before ?? -1) + 1)
    }
    return sorted
  }
}
