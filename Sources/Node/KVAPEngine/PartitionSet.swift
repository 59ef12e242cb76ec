/// A set of partition numbers, with one bit for each.
struct PartitionSet: Sendable {
  private var words: [UInt64] = []

  var isEmpty: Bool { words.allSatisfy { $0 == 0 } }

  func contains(_ at: Int) -> Bool {
    at >> 6 < words.count && words[at >> 6] &>> UInt64(at & 63) & 1 == 1
  }

  /// Returns false if the set already had the partition.
  @discardableResult
  mutating func insert(_ at: Int) -> Bool {
    while words.count <= at >> 6 { words.append(0) }
    let bit: UInt64 = 1 &<< UInt64(at & 63)
    guard words[at >> 6] & bit == 0 else { return false }
    words[at >> 6] |= bit
    return true
  }

  mutating func remove(_ at: Int) {
    if at >> 6 < words.count { words[at >> 6] &= ~(1 &<< UInt64(at & 63)) }
  }

  /// Returns the lowest partition above `at`. A loop over this method may change the set.
  func first(after at: Int = -1) -> Int? {
    var start = at + 1
    while start >> 6 < words.count {
      let rest = words[start >> 6] &>> UInt64(start & 63)
      if rest != 0 { return start + rest.trailingZeroBitCount }
      start = (start | 63) + 1
    }
    return nil
  }
}
