internal import KVBase

/// A sorted map from bytes to bytes, stored in leaves of bounded size. Copying the map shares all
/// leaves and costs one array. A later change copies only the leaf that it modifies.
struct OrderedMap: Sendable {
  struct Record: Sendable {
    var key: Bytes
    var value: Bytes
  }

  private static var leafLimit: Int { 64 }

  /// No leaf is empty, and all keys in a leaf are less than the keys in the next leaf.
  private var leaves: [[Record]] = []
  private(set) var count = 0

  subscript(key: Bytes) -> Bytes? {
    guard let position = find(key) else { return nil }
    let record = leaves[position.leaf][position.slot]
    return record.key == key ? record.value : nil
  }

  mutating func set(_ key: Bytes, to value: Bytes) {
    guard !leaves.isEmpty else {
      leaves = [[Record(key: key, value: value)]]
      count = 1
      return
    }
    // A key above all others goes to the end of the last leaf.
    let position = find(key) ?? (leaves.count - 1, leaves[leaves.count - 1].count)
    if position.slot < leaves[position.leaf].count, leaves[position.leaf][position.slot].key == key
    {
      leaves[position.leaf][position.slot].value = value
      return
    }
    leaves[position.leaf].insert(Record(key: key, value: value), at: position.slot)
    count += 1
    if leaves[position.leaf].count > Self.leafLimit { split(position.leaf) }
  }

  private mutating func split(_ leaf: Int) {
    // Keys are often inserted in ascending order, so keep the last leaf full when it splits. Other
    // leaves split in half.
    let kept = leaf == leaves.count - 1 ? Self.leafLimit : Self.leafLimit / 2
    let moved = Array(leaves[leaf][kept...])
    leaves[leaf].removeSubrange(kept...)
    leaves.insert(moved, at: leaf + 1)
  }

  mutating func remove(_ key: Bytes) {
    guard let position = find(key), leaves[position.leaf][position.slot].key == key else { return }
    leaves[position.leaf].remove(at: position.slot)
    if leaves[position.leaf].isEmpty { leaves.remove(at: position.leaf) }
    count -= 1
  }

  /// Removes `from` ≤ key < `to`.
  mutating func removeRange(from: Bytes, to: Bytes) {
    guard from < to, let first = find(from) else { return }
    let end = find(to) ?? (leaves.count, 0)
    if first.leaf == end.leaf {
      leaves[first.leaf].removeSubrange(first.slot..<end.slot)
      count -= end.slot - first.slot
      if leaves[first.leaf].isEmpty { leaves.remove(at: first.leaf) }
      return
    }
    var removed = leaves[first.leaf].count - first.slot
    leaves[first.leaf].removeSubrange(first.slot...)
    for leaf in first.leaf + 1..<end.leaf { removed += leaves[leaf].count }
    if end.leaf < leaves.count {
      leaves[end.leaf].removeSubrange(..<end.slot)
      removed += end.slot
    }
    leaves.removeSubrange(
      (leaves[first.leaf].isEmpty ? first.leaf : first.leaf + 1)..<end.leaf)
    count -= removed
  }

  /// Visits the records with `from` ≤ key < `to` until `visit` returns false.
  func scan(
    from: Bytes, to: Bytes, descending: Bool, visit: (_ key: Bytes, _ value: Bytes) -> Bool
  ) {
    guard from < to, let first = find(from) else { return }
    let end = find(to) ?? (leaves.count, 0)
    let lastLeaf = end.slot > 0 ? end.leaf : end.leaf - 1
    guard first.leaf <= lastLeaf else { return }
    for step in 0...lastLeaf - first.leaf {
      let leaf = descending ? lastLeaf - step : first.leaf + step
      let low = leaf == first.leaf ? first.slot : 0
      let high = leaf == end.leaf ? end.slot : leaves[leaf].count
      guard low < high else { continue }
      for offset in 0..<high - low {
        let record = leaves[leaf][descending ? high - 1 - offset : low + offset]
        guard visit(record.key, record.value) else { return }
      }
    }
  }

  /// Returns the position of the first record at or above `key`, or `nil` if there is none.
  private func find(_ key: Bytes) -> (leaf: Int, slot: Int)? {
    let leaf: Int = firstPosition(below: leaves.count) {
      leaves[$0][leaves[$0].count - 1].key >= key
    }
    guard leaf < leaves.count else { return nil }
    return (leaf, firstPosition(below: leaves[leaf].count) { leaves[leaf][$0].key >= key })
  }
}
