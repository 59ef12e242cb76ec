internal import KVBase
internal import KVCommand

/// Filters, sorts and limits the records of a `RangeQuery`, in bounded memory.
struct PageBuilder {
  /// The size of the visited values after which a page may end, even if it omits them.
  private static var visitedBytes: Int { 32 << 20 }
  /// A record keeps the buffer of its neighboring rows alive. After a scan of this size, the page
  /// therefore copies its records.
  private static var sharedBytes: Int { 2 * Limits.pageBytes }

  private let query: RangeQuery
  private let limit: Int
  private let mayEndEarly: Bool
  private var page = RangePage()
  private var bytes = 0
  /// The records since the last sort that cannot enter the page. They are not stored, but count
  /// towards the next sort, because its moment decides whether a page is too large.
  private var surplus = (records: 0, bytes: 0)
  private var visited = (records: Int64(0), bytes: 0)

  init(_ query: RangeQuery, mayEndEarly: Bool) {
    self.query = query
    self.mayEndEarly = mayEndEarly
    limit = query.limit > 0 ? Int(query.limit) : .max
  }

  /// The number of records to read at first. One more than the limit shows whether more follow.
  var expected: Int { min(limit, Limits.pageRecords) + 1 }

  /// Returns false if the page needs no further record.
  mutating func add(_ record: consuming RevisionedRecord, scannedBytes: Int) -> Bool {
    visited = (visited.records + 1, visited.bytes + record.value.count)
    guard query.content != .countOnly, query.admits(record.stamp) else { return true }
    if query.content == .keysOnly, query.sortField != .value { record.value = Bytes() }
    if query.sortField == .key, !page.records.isEmpty {
      let isLarge =
        bytes + record.encodedSize > Limits.pageBytes || visited.bytes > Self.visitedBytes
      page.more = page.records.count == limit || mayEndEarly && isLarge
      if page.more { return false }
    }
    bytes += record.encodedSize
    if page.more, !query.precedes(record, page.records[limit - 1]) {
      surplus = (surplus.records + 1, surplus.bytes + record.encodedSize)
    } else {
      if scannedBytes > Self.sharedBytes {
        record.key = record.key.detached()
        if record.value.isSmallPart { record.value = record.value.detached() }
      }
      page.records.append(record)
    }
    page.count = visited.records
    let count = page.records.count + surplus.records
    guard count / 2 >= limit || bytes > 2 * HistoryLimits.returnedBytes else { return true }
    return sortAndLimit()
  }

  /// Returns false if the remaining records are too large.
  private mutating func sortAndLimit() -> Bool {
    bytes -= surplus.bytes
    surplus = (0, 0)
    if query.sortField != .key, !page.more || page.records.count > limit {
      page.records.sort(by: query.precedes)
    }
    while page.records.count > limit {
      bytes -= page.records.removeLast().encodedSize
      page.more = true
    }
    return bytes <= HistoryLimits.returnedBytes
  }

  /// Returns `nil` if the page is too large. If a page in key order has `more`, its count ends at
  /// its last record.
  mutating func finish() -> RangePage? {
    guard sortAndLimit() else { return nil }
    if query.sortField != .key || !page.more { page.count = visited.records }
    for at in page.records.indices where query.content == .keysOnly {
      page.records[at].value = Bytes()
    }
    return page
  }
}
