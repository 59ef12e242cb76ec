package import KVBase
package import KVCommand
package import KVLeaderless

/// One partition's share of an ap scan.
package struct ShortPage: Sendable {
  let partition: PartitionID
  let range: RecordRange
  let mergedPage: MergedPage?

  /// Returns `nil` unless the query has a `shortPageLimit`.
  package init?(_ query: APQuery, of partition: PartitionID, in mergedPage: MergedPage?) {
    guard case .page(let range) = query, query.shortPageLimit != nil else { return nil }
    self.partition = partition
    self.range = range
    self.mergedPage = mergedPage
  }
}

/// Reads short pages from one view. Consecutive pages of the same scan end at a `ScanBoundary`, as
/// those of a cp scan do.
struct ShortPages<View: StateView> {
  private let view: View
  private let limits: ReplicaLimits
  private var responses: [APQueryResponse] = []
  private var bytes: Int = 0

  /// Once the pages have `Limits.pageBytes` together, it omits the remaining ones.
  static func read(_ pages: [ShortPage], in view: View, _ limits: ReplicaLimits)
    throws(StorageError) -> [APQueryResponse]
  {
    var reader = Self(view, limits)
    while reader.responses.count < pages.count, reader.bytes < Limits.pageBytes {
      try reader.readScan(from: pages[reader.responses.count...])
    }
    return reader.responses
  }

  private init(_ view: View, _ limits: ReplicaLimits) {
    self.view = view
    self.limits = limits
  }

  /// Reads the first page, and the following ones of its scan.
  private mutating func readScan(from pages: ArraySlice<ShortPage>) throws(StorageError) {
    let first: ShortPage = pages[pages.startIndex]
    var boundary = ScanBoundary(
      first.mergedPage, descending: first.range.descending, limit: first.range.limit)
    for at in pages.indices {
      let page: ShortPage = pages[at]
      // A repeated partition belongs to another scan, and could have the boundary's own key.
      guard bytes < Limits.pageBytes, page.range == first.range,
        page.mergedPage == first.mergedPage,
        !pages[..<at].contains(where: { $0.partition == page.partition })
      else { break }
      var range: RecordRange = page.range
      boundary.narrow(from: &range.from, to: &range.to)
      let response: APQueryResponse = try APView(page.partition, view, limits).run(.page(range))
      responses.append(response)
      guard case .page(let records, _) = response.result else { continue }
      bytes += records.reduce(0) { $0 + $1.size }
      boundary.add(count: records.count) { records[$0].name.key }
    }
    for at in pages.startIndex..<responses.count { responses[at].trim(to: boundary) }
  }
}

extension APQueryResponse {
  /// Ends a page at the boundary, unless it has ended earlier.
  fileprivate mutating func trim(to scan: ScanBoundary) {
    guard let key: Bytes = scan.boundary, case .page(let records, let more) = result else { return }
    let kept: ArraySlice<KeyedRecord> = records.prefix { !scan.comes(key, before: $0.name.key) }
    guard kept.count < records.count || !more else { return }
    if kept.count < records.count { result = .page(Array(kept), more: false) }
    boundary = key
  }
}
