internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Copies a partition's data to a new replica page by page, normally from a single source replica.
///
/// The stable time T, up to which all replicas agree, is frozen during the copy
/// (`QuorumSet.canAdvanceStable`). Every page is therefore complete up to T, regardless of when it
/// was read. Later writes that the source lacks are delivered by anti-entropy in the move's joint
/// phase. If T advances anyway, the copy restarts.
struct ReplicaCopy: Sendable {
  private struct Source: Sendable {
    var replica: ReplicaID
    var stable: HybridTime?
    var fence = HybridTime.zero
    /// The range that was requested last, or the range to request next.
    var range: RecordRange
    /// When the page was requested. `nil` once it has arrived and is being written. The next page
    /// is requested only after that write.
    var requestedAt: Instant?
    /// How long to wait before repeating a request, which may be lost or slow.
    var timeout = TimeAmount.seconds(1)
    var more = false
  }

  /// Page size limits, in records. A page goes through the log and is applied as a unit while
  /// client writes wait behind it. Pages are therefore kept to about the size of a snapshot chunk,
  /// estimated from the records of the previous page. A long link gets larger pages, because each
  /// takes a round trip.
  private static let firstPageRecords = 16
  private static let maxPageRecords = 256

  var network: NetworkTimes = NetworkTimes()
  private var source: Source?
  private var operation: UInt64
  /// The epoch of the new replica set, which the replica joins when the copy is complete.
  private let epoch: Epoch
  private var isDone = false

  init(for epoch: Epoch, _ random: inout SeededRandom) {
    self.epoch = epoch
    operation = random.next() >> 1 | 1 << 56
  }

  /// Whether a page belongs to a copy. The ID of a client's scan has a highest byte of zero.
  static func isCopy(_ operation: UInt64) -> Bool { operation >> 56 != 0 }

  /// Starts the copy, or repeats a request that timed out or whose source is unreachable.
  ///
  /// - Parameter keyspaces: The keyspaces to copy, sorted by ID.
  /// - Parameter reached: The reachable replicas that have all of the data.
  mutating func tick(
    _ keyspaces: [KeyspaceID], _ reached: [ReplicaID], now: Instant
  ) -> [ReplicaAction] {
    guard !isDone, let first = reached.first else { return [] }
    guard var source else {
      // Start with the system keyspace. It has no records, but the response carries the source's
      // stable time, up to which the copy will be complete.
      source = Source(replica: first, range: Self.range(of: .system))
      // Clear any data from an earlier copy, because it may have been superseded since.
      return [.append(.clear, then: nil)] + requestPage(now: now)
    }
    let position = reached.firstIndex(of: source.replica)
    guard let requestedAt = source.requestedAt,
      position == nil || now - requestedAt >= source.timeout + network.transferDelay
    else {
      return []
    }
    // Skip a keyspace that was dropped, because requests for it get no response.
    if source.range.keyspace != .system, !keyspaces.contains(source.range.keyspace) {
      source.more = false
      self.source = source
      return proceed(keyspaces, now: now)
    }
    // Try the next replica. Replicas agree up to their stable time, so any replica with the same
    // stable time has the data that the copy needs.
    source.replica = position.map { reached[($0 + 1) % reached.count] } ?? first
    source.requestedAt = now
    source.timeout = min(source.timeout * 2, .seconds(8))
    self.source = source
    return pageRequest
  }

  private static func range(of keyspace: KeyspaceID, from: Bytes = Bytes()) -> RecordRange {
    RecordRange(keyspace, from: from, to: nil, limit: firstPageRecords)
  }

  private mutating func requestPage(now: Instant) -> [ReplicaAction] {
    source?.requestedAt = now
    source?.timeout = .seconds(1)
    operation += 1
    return pageRequest
  }

  private var pageRequest: [ReplicaAction] {
    source.map { [.send(.page(operation: operation, $0.range), to: $0.replica)] } ?? []
  }

  func awaits(_ operation: UInt64) -> Bool {
    operation == self.operation && source?.requestedAt != nil
  }

  /// Handles a page received from the source replica.
  ///
  /// `clock` is the source's write fence if the cluster has holders, and otherwise its later clock.
  /// When the copy is complete, the new replica uses that time as its own write fence. It then
  /// rejects every old update that the source would reject.
  mutating func pageReceived(
    _ records: [KeyedRecord], more: Bool, stable: HybridTime, clock: HybridTime
  ) -> [ReplicaAction] {
    guard var source else { return [] }
    guard source.stable == nil || source.stable == stable else {
      self.source = nil
      return []
    }
    source.fence = max(source.fence, clock, stable)
    source.stable = stable
    source.requestedAt = nil
    source.more = more
    if let last = records.last?.name.key {
      let next = KeyOrder.successor(of: last)
      source.range.from = next ?? last
      source.more = more && next != nil
      let scale: Int = network.pageScale
      let fitting =
        records.count * NodeLimits.snapshotChunkBytes / records.reduce(1) { $0 + $1.size }
      source.range.limit = min(max(1, fitting), Self.maxPageRecords) * scale
    }
    self.source = source
    return [.append(.merge(records, stableTime: stable), then: .copied)]
  }

  /// Continues the copy after the last received page has become durable.
  mutating func pageStored(_ keyspaces: [KeyspaceID], now: Instant) -> [ReplicaAction] {
    guard source != nil, source?.requestedAt == nil else { return [] }
    return proceed(keyspaces, now: now)
  }

  private mutating func proceed(_ keyspaces: [KeyspaceID], now: Instant) -> [ReplicaAction] {
    guard let source else { return [] }
    if source.more { return requestPage(now: now) }
    if let next = keyspaces.first(where: { $0 > source.range.keyspace }) {
      self.source?.range = Self.range(of: next)
      return requestPage(now: now)
    }
    isDone = true
    // The copy is complete. Adopt the source's stable time, because the replica now has all data up
    // to it. Also reject old updates at least as far as the source does (`source.fence`).
    return [
      .append(.fence(source.fence), then: nil),
      .append(.commit(source.stable ?? .zero), then: nil), .append(.join(epoch), then: nil),
    ]
  }
}
