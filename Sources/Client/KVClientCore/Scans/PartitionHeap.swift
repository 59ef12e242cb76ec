package import KVBase

/// A binary heap of partitions, in the order in which a scan reaches their next keys.
package struct PartitionHeap: Sendable {
  private let descending: Bool
  private var items: [(key: Bytes, partition: Int)] = []

  package init(descending: Bool) { self.descending = descending }

  var isEmpty: Bool { items.isEmpty }
  package var first: Int? { items.first?.partition }

  package mutating func push(_ partition: Int, at key: Bytes) {
    items.append((key, partition))
    var at = items.count - 1
    while at > 0, comes(at, before: (at - 1) / 2) {
      items.swapAt(at, (at - 1) / 2)
      at = (at - 1) / 2
    }
  }

  /// Gives the first partition its next key, or removes it if `key` is `nil`.
  package mutating func advanceFirst(to key: Bytes?) {
    if let key {
      items[0].key = key
    } else {
      items.swapAt(0, items.count - 1)
      items.removeLast()
    }
    var at = 0
    while 2 * at + 1 < items.count {
      var child = 2 * at + 1
      if child + 1 < items.count, comes(child + 1, before: child) { child += 1 }
      guard comes(child, before: at) else { return }
      items.swapAt(at, child)
      at = child
    }
  }

  private func comes(_ a: Int, before b: Int) -> Bool {
    descending ? items[b].key < items[a].key : items[a].key < items[b].key
  }
}
