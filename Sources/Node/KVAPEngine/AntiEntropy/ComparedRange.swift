internal import KVBase
internal import KVLeaderless

/// The result of comparing the replicas' checksums for one key range during a scrub. The range is
/// chosen so that no replica's checksum straddles its boundaries.
struct ComparedRange: Hashable, Sendable {
  /// The last key of the range, or `nil` for the end of the keyspace.
  var through: Bytes?
  /// Whether the checksums show that all replicas have the same records in the range.
  var isEqual: Bool
  /// The largest number of records that any replica has in the range. 0 if the checksums could not
  /// be compared.
  var records: UInt64

  /// Compares the replicas' per-range checksums, up to the last key that all responses cover.
  /// Returns at least one range.
  ///
  /// Each replica chooses its range boundaries by key hash, so replicas share nearly all of them.
  /// If a boundary is not shared, the ranges on both sides of it are combined.
  static func all(_ answers: [RangeSums]) -> [ComparedRange] {
    let end = answers.compactMap(\.through).min()
    var bounds = answers.flatMap { $0.sums.map(\.last) }
    if let end {
      bounds.removeAll { $0 > end }
      bounds.append(end)
    }
    bounds.sort()
    var ranges: [ComparedRange] = []
    var totals = answers.map { _ in RecordSum() }
    var next = answers.map { _ in 0 }
    for (at, bound) in bounds.enumerated() where at == 0 || bounds[at - 1] != bound {
      var isCut = true
      for (index, answer) in answers.enumerated() {
        while next[index] < answer.sums.count, answer.sums[next[index]].last <= bound {
          totals[index].add(answer.sums[next[index]].sum)
          next[index] += 1
        }
        let isBound = next[index] > 0 && answer.sums[next[index] - 1].last == bound
        if !isBound, next[index] < answer.sums.count { isCut = false }
      }
      guard isCut else { continue }
      ranges.append(ComparedRange(through: bound, totals))
      totals = answers.map { _ in RecordSum() }
    }
    // No replica has any record after the last boundary.
    if end == nil { ranges.append(ComparedRange(through: nil, isEqual: true, records: 0)) }
    // If the replicas share no boundary, report the whole range as unequal. The scrub then compares
    // it record by record.
    return ranges.isEmpty ? [ComparedRange(through: end, isEqual: false, records: 0)] : ranges
  }

  private init(through: Bytes?, isEqual: Bool, records: UInt64) {
    self.through = through
    self.isEqual = isEqual
    self.records = records
  }

  private init(through: Bytes, _ totals: [RecordSum]) {
    self.init(
      through: through, isEqual: totals.allSatisfy { $0 == totals[0] },
      records: totals.map(\.count).max() ?? 0)
  }
}
