internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVWire

/// Fills a new replica with what others have, page by page, mostly of one of them.
///
/// Their stable time T stands still meanwhile (`QuorumSet.raisesStable`), so every page
/// is whole up to T, whenever it was read. What came later, and not to that replica, is brought by
/// the rounds of the joint phase. Where T has risen all the same, the copy begins anew.
struct ReplicaCopy: Sendable {
  private struct Source: Sendable {
    var replica: ReplicaID
    var stable: HybridTime?
    var fence = HybridTime.zero
    /// The range that was asked for last, or the one to be asked for next.
    var range: RecordRange
    /// `nil`: a page has come, and is being written.
    var askedAt: Instant?
    /// A question may be lost, or take long.
    var patience = TimeAmount.seconds(1)
    var more = false
  }

  /// A page goes through the log and is applied in one piece, while clients' writes wait behind it:
  /// so it is kept about as small as a chunk of a snapshot, by the size of the records before it.
  private static let firstPageRecords = 16
  private static let mostPageRecords = 256

  private var source: Source?
  private var operation: UInt64
  /// Of the replicas that are to be.
  private let epoch: Epoch
  private var isDone = false

  init(for epoch: Epoch, _ random: inout SeededRandom) {
    self.epoch = epoch
    operation = random.next() >> 1
  }

  /// `keyspaces`: those with records, by id. `reached`: replicas that have all, and can be asked.
  mutating func tick(
    _ keyspaces: [KeyspaceID], _ reached: [ReplicaID], now: Instant
  ) -> [ReplicaOrder] {
    guard !isDone, let first = reached.first else { return [] }
    guard var source else {
      // No record is in the first keyspace: it says how far the other one is.
      source = Source(replica: first, range: Self.range(of: .system))
      // What is here may be of an earlier copy, and superseded since.
      return [.append(.clear, then: nil)] + ask(now: now)
    }
    let position = reached.firstIndex(of: source.replica)
    guard let askedAt = source.askedAt, position == nil || now - askedAt >= source.patience else {
      return []
    }
    // Of one that was dropped there is no answer.
    if source.range.keyspace != .system, !keyspaces.contains(source.range.keyspace) {
      source.more = false
      self.source = source
      return proceed(keyspaces, now: now)
    }
    // One that is stable through the same time has the same, as far as this copy is to have it.
    source.replica = position.map { reached[($0 + 1) % reached.count] } ?? first
    source.askedAt = now
    source.patience = min(source.patience * 2, .seconds(8))
    self.source = source
    return question
  }

  private static func range(of keyspace: KeyspaceID, from: Bytes = Bytes()) -> RecordRange {
    RecordRange(keyspace, from: from, to: nil, limit: firstPageRecords)
  }

  private mutating func ask(now: Instant) -> [ReplicaOrder] {
    source?.askedAt = now
    source?.patience = .seconds(1)
    operation += 1
    return question
  }

  private var question: [ReplicaOrder] {
    source.map { [.send(.page(operation: operation, $0.range), to: $0.replica)] } ?? []
  }

  func awaits(_ operation: UInt64) -> Bool {
    operation == self.operation && source?.askedAt != nil
  }

  /// A page has come. `clock`: that of the other replica, which has fenced nothing later.
  mutating func answered(
    _ records: [KeyedRecord], more: Bool, stable: HybridTime, clock: HybridTime
  ) -> [ReplicaOrder] {
    guard var source else { return [] }
    guard source.stable == nil || source.stable == stable else {
      self.source = nil
      return []
    }
    source.fence = max(source.fence, clock, stable)
    source.stable = stable
    source.askedAt = nil
    source.more = more
    if let last = records.last?.name.key {
      source.range.from = Bytes(last.array + [0])
      let fitting = records.count * Limits.snapshotChunkBytes / records.reduce(1) { $0 + $1.size }
      source.range.limit = min(max(1, fitting), Self.mostPageRecords)
    }
    self.source = source
    return [.append(.merge(records, floor: stable), then: .copied)]
  }

  /// The page is durable here.
  mutating func took(_ keyspaces: [KeyspaceID], now: Instant) -> [ReplicaOrder] {
    guard source != nil, source?.askedAt == nil else { return [] }
    return proceed(keyspaces, now: now)
  }

  private mutating func proceed(_ keyspaces: [KeyspaceID], now: Instant) -> [ReplicaOrder] {
    guard let source else { return [] }
    if source.more { return ask(now: now) }
    if let next = keyspaces.first(where: { $0 > source.range.keyspace }) {
      self.source?.range = Self.range(of: next)
      return ask(now: now)
    }
    isDone = true
    // It has everything that the other one is stable through, which has fenced nothing later.
    return [
      .append(.fence(source.fence), then: nil),
      .append(.commit(source.stable ?? .zero), then: nil), .append(.join(epoch), then: nil),
    ]
  }
}
