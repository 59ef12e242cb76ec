internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVWire

/// A scan's result for one key.
protocol ScanElement: Sendable {
  var key: Bytes { get }
  /// The number of bytes that the element counts towards the page size limit.
  var size: Int { get }
  /// Whether the element is returned to the caller. `false` for a key that has no value. Such a key
  /// only tells the scan where to continue in its partition.
  var isShown: Bool { get }
  /// Whether a node combines the requests of several partitions by itself.
  static var isCombinedByNode: Bool { get }
  static func readAhead(of merge: ScanMerge<Self>) -> ScanReadAhead
}

extension ScannedRecord: ScanElement {
  var size: Int { key.count + record.value.count }
  var isShown: Bool { !isBoundary }
  static var isCombinedByNode: Bool { false }
  static func readAhead(of merge: ScanMerge<Self>) -> ScanReadAhead { .records(merge) }
}

extension FoundKey: ScanElement {
  var size: Int { found.values.reduce(key.count) { $0 + ($1.value?.count ?? 0) } }
  var isShown: Bool { !found.values.isEmpty }
  static var isCombinedByNode: Bool { true }
  static func readAhead(of merge: ScanMerge<Self>) -> ScanReadAhead { .keys(merge) }
}

/// The state of a scan's merge at the end of a page. It holds the records that were fetched but not
/// returned yet, less than two responses per partition, so that the next page does not fetch them
/// again. Every record in it was read after the scan started.
indirect enum ScanReadAhead: Sendable {
  case records(ScanMerge<ScannedRecord>)
  case keys(ScanMerge<FoundKey>)
}

/// Builds the pages of a scan by a k-way merge of the partitions' sorted pages. If a partition's
/// page runs out before the merged page is full, that partition is asked for more.
struct ScanMerge<Element: ScanElement>: Sendable {
  private struct Cursor {
    var buffer: [Element] = []
    var position = 0
    /// Whether the partition may have more records after those in `buffer`.
    var hasMore = true
    var isInFlight = false
    /// The last key received, after which the next request starts.
    var lastKey: Bytes?
    /// The number of records to request next, if the scan has more than one page.
    var readAheadLimit = 0
    /// The number of records in the last response.
    var received: Int = 0

    var isDrained: Bool { position == buffer.count }
    /// Whether at least half of the last response is consumed, and the partition has more.
    var isLow: Bool { hasMore && !isDrained && 2 * (buffer.count - position) <= received }
  }

  let keyspace: KeyspaceID
  private var query: ScanQuery
  private var isFirstPage = true
  private(set) var records: [Element] = []
  private var bytes = 0
  /// One cursor for each partition of the keyspace. Within this type, a partition is identified by
  /// its index here.
  private var cursors: [Cursor]
  private let firstPartition: Int
  /// The partitions that have buffered records.
  private var heap: PartitionHeap
  /// A stack of the partitions for which a request must be sent.
  private var needingRequest: [Int]
  /// The number of partitions whose response is needed or in flight. Merging pauses until this is
  /// 0, because a partition without buffered records may hold the next key.
  private var awaitedCount: Int
  private let from: Bytes
  private let to: Bytes?

  /// `after` is the last key of the previous page, or `nil` for the first page.
  init(keyspace: KeyspaceID, query: ScanQuery, partitions: Range<Int>, after: Bytes?) {
    self.keyspace = keyspace
    self.query = query
    cursors = Array(repeating: Cursor(), count: partitions.count)
    firstPartition = partitions.lowerBound
    heap = PartitionHeap(descending: query.descending)
    needingRequest = Array(cursors.indices.reversed())
    awaitedCount = partitions.count
    var from = query.from
    var to = query.to
    var isPast = false
    if let after {
      if query.descending {
        to = after
      } else if let next = KeyOrder.successor(of: after) {
        from = next
      } else {
        isPast = true
      }
    }
    self.from = from
    self.to = to
    if isPast || to.map({ $0 <= from }) ?? false {
      for partition in cursors.indices { cursors[partition].hasMore = false }
      needingRequest = []
      awaitedCount = 0
    }
  }

  /// Returns the merge for the page after the one that produced this read-ahead state.
  func resumed(limit: Int) -> Self {
    var next = self
    next.query.limit = limit
    next.isFirstPage = false
    next.merge()
    return next
  }

  /// The number of records to request from one partition. The records that the page still needs are
  /// divided evenly among the partitions. That share is doubled, and a small margin is added. The
  /// result is capped at the number of records that the page still needs.
  private var requestLimit: Int {
    let missing = query.limit - records.count
    return max(1, min(missing, missing * 2 / cursors.count + 8))
  }

  /// Returns the next request to send, or `nil` if none is needed now.
  mutating func nextRequest() -> (partition: Int, command: ScanCommand)? {
    guard let partition = needingRequest.popLast() else { return nil }
    cursors[partition].isInFlight = true
    let last = cursors[partition].lastKey
    let bound = query.descending ? last : last.flatMap(KeyOrder.successor)
    let page = MergedPage(records: query.limit, partitions: cursors.count)
    let limit: Int =
      last == nil
      ? page.share(of: 1)
      : max(requestLimit, isFirstPage ? 0 : cursors[partition].readAheadLimit)
    var command = ScanCommand(
      keyspace: keyspace, from: query.descending ? from : bound ?? from,
      to: query.descending ? bound ?? to : to, descending: query.descending,
      keysOnly: query.keysOnly, limit: limit)
    command.isCounted = query.isCounted
    if Element.isCombinedByNode, last == nil, cursors.count > 1 { command.mergedPage = page }
    return (firstPartition + partition, command)
  }

  /// Returns the first request of several partitions together. Returns `nil` if the range is empty,
  /// or if the scan is counted, because a common end of the pages would divide their runs.
  mutating func firstRequest(of partitions: [Int]) -> ScanCommand? {
    guard !needingRequest.isEmpty, !query.isCounted else { return nil }
    for partition in partitions { cursors[partition - firstPartition].isInFlight = true }
    needingRequest.removeAll { [cursors] in cursors[$0].isInFlight }
    let page = MergedPage(records: query.limit, partitions: cursors.count)
    var command = ScanCommand(
      keyspace: keyspace, from: from, to: to, descending: query.descending,
      keysOnly: query.keysOnly, limit: page.share(of: 1))
    command.mergedPage = page
    command.otherPartitions = partitions.dropFirst().map { PartitionID(UInt16($0)) }
    return command
  }

  /// Makes `nextRequest` ask for partitions that a response has omitted.
  mutating func requestAgain(_ partitions: [Int]) {
    for partition in partitions {
      cursors[partition - firstPartition].isInFlight = false
      needingRequest.append(partition - firstPartition)
    }
  }

  /// Merges a partition's response. Returns `false` if the node sent an invalid page, such as keys
  /// that are out of order or out of bounds.
  mutating func receive(partition number: Int, _ page: [Element], more: Bool) -> Bool {
    let partition = number - firstPartition
    precondition(
      cursors[partition].isInFlight,
      "unexpected scan response: no request to partition \(number) is in flight")
    cursors[partition].isInFlight = false
    guard isInOrder(page, of: partition), !(page.isEmpty && more) else { return false }
    let rest: ArraySlice<Element> = cursors[partition].buffer[cursors[partition].position...]
    cursors[partition].buffer = rest.isEmpty ? page : rest + page
    cursors[partition].position = 0
    cursors[partition].received = page.count
    cursors[partition].hasMore = more
    cursors[partition].readAheadLimit = readAheadLimit(after: page)
    if let first = page.first?.key, let last = page.last?.key {
      cursors[partition].lastKey = last
      if !query.descending, last.count == Limits.keyBytes, KeyOrder.successor(of: last) == nil {
        cursors[partition].hasMore = false
      }
      if rest.isEmpty { heap.push(partition, at: first) }
    }
    awaitedCount -= 1
    merge()
    return true
  }

  /// Requests double in size, so that a long scan needs few of them and an abandoned scan wastes
  /// little. They stop growing at the partition's share of `ClientLimits.scanReadAheadBytes`.
  private func readAheadLimit(after page: [Element]) -> Int {
    guard !page.isEmpty else { return 0 }
    let recordBytes = page.reduce(0) { $0 + $1.size } / page.count + MemoryLayout<Element>.stride
    let share = ClientLimits.scanReadAheadBytes / cursors.count / recordBytes
    return min(2 * page.count, share, Limits.pageRecords)
  }

  /// It is `mutating` only so that the merge is not copied.
  private mutating func isInOrder(_ page: [Element], of partition: Int) -> Bool {
    guard let first = page.first?.key, let last = page.last?.key else { return true }
    let descending = query.descending
    let (lowest, highest) = descending ? (last, first) : (first, last)
    guard lowest >= from, to.map({ highest < $0 }) ?? true else { return false }
    var previous = cursors[partition].lastKey
    for at in page.indices {
      let key = page[at].key
      if let previous, descending ? key >= previous : key <= previous { return false }
      previous = key
    }
    return true
  }

  private var isFull: Bool { records.count >= query.limit || bytes >= Limits.pageBytes }

  var isDone: Bool { isFull || (awaitedCount == 0 && heap.isEmpty) }

  /// The merged page. Valid only when `isDone` is `true`.
  func page(in cut: ReadCut?) -> ScanPage<Element> {
    let isLast = awaitedCount == 0 && heap.isEmpty
    var page = ScanPage(records: records, next: nil)
    page.hasSetRows = query.hasSetRows
    guard !isLast, let last = records.last else { return page }
    var token = PageToken(keyspace: keyspace, query: query, lastKey: last.key)
    token.cut = cut
    var rest = self
    rest.records = []
    rest.bytes = 0
    page.next = token.encoded()
    page.cut = cut
    page.readAhead = Element.readAhead(of: rest)
    return page
  }

  /// A long scan would otherwise wait for each partition in turn, while the other nodes are idle.
  private mutating func requestLowPartitions() {
    for partition in cursors.indices where cursors[partition].isLow {
      awaitedCount += 1
      needingRequest.append(partition)
    }
  }

  private mutating func merge() {
    guard awaitedCount == 0 else { return }
    var drainedAt: Bytes?
    defer { if drainedAt != nil, !isFirstPage { requestLowPartitions() } }
    while !isFull, let partition = heap.first {
      let record = cursors[partition].buffer[cursors[partition].position]
      // The partitions of one node end at the same key, and are requested again together.
      guard awaitedCount == 0 || record.key == drainedAt else { return }
      cursors[partition].position += 1
      if record.isShown {
        records.append(record)
        bytes += record.size
      }
      if cursors[partition].isDrained {
        heap.advanceFirst(to: nil)
        cursors[partition].buffer = []
        cursors[partition].position = 0
        if cursors[partition].hasMore {
          awaitedCount += 1
          drainedAt = record.key
          needingRequest.append(partition)
        }
      } else {
        heap.advanceFirst(to: cursors[partition].buffer[cursors[partition].position].key)
      }
    }
  }
}
