internal import KVBase

/// The keys of a `DeletedSpan` that no sample has covered since their deletion. The set has a
/// bounded size, so it may also contain live keys between them. It never loses a key.
struct UnsampledKeys: Sendable {
  /// Maximum number of ranges after an insertion. At the limit, the two closest ranges are joined.
  private static let limit = 8

  /// Sorted and disjoint.
  private var ranges: [Range<Bytes>]
  /// Sampling continues here and wraps around, so that new deletions cannot starve higher keys.
  private var cursor = Bytes()

  init() { ranges = [] }
  init(_ key: Bytes) { ranges = [key..<Bytes(key.array + [0])] }

  var isEmpty: Bool { ranges.isEmpty }

  /// The key at which the next sample starts.
  var next: Bytes? {
    guard let range = ranges.first(where: { cursor < $0.upperBound }) else {
      return ranges.first?.lowerBound
    }
    return max(cursor, range.lowerBound)
  }

  func contains(_ key: Bytes) -> Bool { ranges.contains { $0.contains(key) } }

  mutating func formUnion(_ other: UnsampledKeys) {
    cursor = max(cursor, other.cursor)
    for range in other.ranges { insert(range) }
  }

  /// Returns the parts of the set that are within `bounds`.
  func ranges(in bounds: Range<Bytes>) -> [Range<Bytes>] {
    ranges.map { $0.clamped(to: bounds) }.filter { !$0.isEmpty }
  }

  mutating func remove(_ sampled: Range<Bytes>) {
    if let next, sampled.contains(next) { cursor = sampled.upperBound }
    ranges = ranges.flatMap { range in
      [
        range.lowerBound..<max(range.lowerBound, min(range.upperBound, sampled.lowerBound)),
        min(range.upperBound, max(range.lowerBound, sampled.upperBound))..<range.upperBound,
      ].filter { !$0.isEmpty }
    }
  }

  mutating func insert(_ range: Range<Bytes>) {
    let at = ranges.firstIndex { range.lowerBound < $0.upperBound } ?? ranges.count
    ranges.insert(range, at: at)
    while at + 1 < ranges.count, ranges[at + 1].lowerBound < ranges[at].upperBound { join(at) }
    while ranges.count > Self.limit {
      var closest = (at: 0, prefix: 0)
      for at in 0..<ranges.count - 1 {
        let prefix = Self.commonPrefixLength(ranges[at].upperBound, ranges[at + 1].lowerBound)
        if prefix > closest.prefix { closest = (at, prefix) }
      }
      join(closest.at)
    }
  }

  /// Joins the range at this index with the following one.
  private mutating func join(_ at: Int) {
    let a = ranges[at]
    let b = ranges.remove(at: at + 1)
    ranges[at] = min(a.lowerBound, b.lowerBound)..<max(a.upperBound, b.upperBound)
  }

  /// The keys of one run of deletions usually share a longer prefix than those of different runs.
  private static func commonPrefixLength(_ a: Bytes, _ b: Bytes) -> Int {
    let count = min(a.count, b.count)
    return (0..<count).first { a[$0] != b[$0] } ?? count
  }
}
