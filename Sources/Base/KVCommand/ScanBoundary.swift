package import KVBase

/// Finds the key at which the pages of a node's partitions end, by merging their keys.
///
/// The partitions are read one after another. Whenever they have more than their share of the
/// `MergedPage`, the boundary moves toward the start, and the next partition is read only that far.
/// The boundary affects only speed, because the client continues each partition where its page
/// ends. A record always follows the boundary, so the client still recognizes a scan's last page.
package struct ScanBoundary {
  private let page: MergedPage?
  private let descending: Bool
  private let limit: Int
  /// The keys through the boundary, in scan order.
  private var keys: [Bytes] = []
  private var partitions = 0
  package private(set) var boundary: Bytes?

  /// `limit` is that of each partition's page.
  package init(_ page: MergedPage?, descending: Bool, limit: Int) {
    self.page = page
    self.descending = descending
    self.limit = limit
  }

  package init(_ scan: ScanCommand) {
    self.init(scan.mergedPage, descending: scan.descending, limit: scan.limit)
  }

  /// Narrows the range of the next partition, which cannot contain the boundary's own key.
  package func narrow(from: inout Bytes, to: inout Bytes?) {
    guard let boundary else { return }
    if descending {
      from = max(from, boundary)
    } else {
      to = to.map { min($0, boundary) } ?? boundary
    }
  }

  package func narrowed(_ scan: ScanCommand) -> ScanCommand {
    var next: ScanCommand = scan
    narrow(from: &next.from, to: &next.to)
    return next
  }

  package mutating func add(_ records: [ScannedRecord]) {
    add(count: records.count) { records[$0].key }
  }

  /// Adds the page of a partition. `keyAt` returns the key at a position in that page.
  package mutating func add(count: Int, keyAt: (Int) -> Bytes) {
    partitions += 1
    guard let share = page?.share(of: partitions) else { return }
    if keys.isEmpty { keys.reserveCapacity(4 * share) }
    for at in 0..<count {
      let key: Bytes = keyAt(at)
      let position = firstPosition(below: keys.count) { comes(key, before: keys[$0]) }
      keys.insert(key, at: position)
    }
    guard keys.count > share else { return }
    keys.removeLast(keys.count - share)
    boundary = keys.last
  }

  /// Ends a page at the boundary, unless it has ended earlier. Must follow the last `add`.
  package func trim(_ result: inout ReadResult) {
    guard let boundary, case .page(var records, let more) = result else { return }
    // This leaves `records` with the only reference to its buffer.
    result = .tooLarge
    var reachesBoundary = !more && records.count < limit
    while let last = records.last?.key, comes(boundary, before: last) {
      records.removeLast()
      reachesBoundary = true
    }
    if reachesBoundary, records.last?.key != boundary {
      records.append(ScannedRecord(boundary: boundary))
    }
    result = .page(records, more: true)
  }

  @inline(__always) package func comes(_ a: Bytes, before b: Bytes) -> Bool {
    descending ? b < a : a < b
  }
}
