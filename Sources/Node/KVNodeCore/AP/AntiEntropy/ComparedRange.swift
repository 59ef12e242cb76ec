internal import KVBase
internal import KVQuorum

/// Records between two keys at which the sums of all replicas can be cut.
struct ComparedRange: Hashable, Sendable {
  /// `nil`: to the end.
  var through: Bytes?
  /// All replicas hold the same.
  var isEqual: Bool
  /// Of the replica that has most.
  var records: UInt64

  /// As far as all replicas have summed up: at least one. Keys that bound the ranges of a replica
  /// are chosen by their hash, so nearly all of them are bounds of the others, too; where one is
  /// not, ranges are taken together.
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
    // After the last key nobody has any more.
    if end == nil { ranges.append(ComparedRange(through: nil, isEqual: true, records: 0)) }
    // What can't be cut anywhere is looked at record by record.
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
