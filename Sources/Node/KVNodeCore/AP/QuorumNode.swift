internal import KVBase
internal import KVQuorum
internal import KVState

/// What a question to the state is for: what follows its answer.
enum QueryPurpose: Sendable {
  /// Another replica's read, or this one's own.
  case read(operation: UInt64, to: ReplicaID, known: Version)
  case page(operation: UInt64, to: ReplicaID)
  /// How many siblings there are, for a write that may add one.
  case siblings(operation: UInt64)
  case sums(round: UInt64, to: ReplicaID)
  case outlines(round: UInt64, to: ReplicaID)
  case records(round: UInt64, to: ReplicaID)
  case digests(scrub: UInt64, to: ReplicaID)
  case hints(ReplicaID)
  case hintRecords(ReplicaID, [KeyName])

  /// A client waits for it, here or elsewhere.
  fileprivate var isRead: Bool {
    switch self {
    case .read, .page, .siblings: true
    case .sums, .outlines, .records, .digests, .hints, .hintRecords: false
    }
  }
}

/// What all ap replicas of a shard share: the clock that gives versions, the rounds that compare it
/// with others, and the questions to the state that have no answer yet.
struct QuorumNode: Sendable {
  struct Query: Sendable {
    var partition: PartitionID
    var purpose: QueryPurpose
  }

  /// A clock that is further off than this from those of the others' median gives no versions.
  var clock: HybridClock
  var offsets = ClockOffsets()
  /// What this node's own clocks showed last.
  private(set) var shown = Now(instant: .zero, wallMilliseconds: 0)
  private var judged: JudgedClock
  /// Of mode ap, by id.
  var keyspaces: [KeyspaceID] = []
  /// The cluster has no other node.
  var isAlone = false
  var rounds: ClockRounds
  private var queries: OpenTable<Query>
  /// Bytes of updates that were sent to a node and have no answer; beyond a bound it is owed them.
  private var outstanding: [(node: NodeID, bytes: Int)] = []
  /// The partition whose records are being compared: one at a time. The last of a replica that has
  /// gone ends by itself.
  private var scrub: (partition: PartitionID, until: Instant)?
  /// Bytes of entries that are durable and not applied, of all replicas here.
  var backlogBytes = 0
  /// Of all replicas here.
  var reads = ReadRoom()
  /// Bytes of writes that have no version yet, of all replicas here.
  var waitingBytes = 0
  /// A write was held back since other nodes have no room for it.
  var lacksRoom = false
  /// Updates to a replica here itself, and whatever else it says to itself.
  var local: [QuorumMessage] = []
  #if PlantedFaults
    /// What is done wrong: see `QuorumNode+Planted.swift`.
    var plantedFault: PlantedFault?
  #endif

  init(ceiling: HybridTime, latest: HybridTime, _ random: inout SeededRandom) {
    queries = OpenTable(&random)
    rounds = ClockRounds(&random)
    clock = HybridClock(ceiling: ceiling, latest: latest)
    judged = JudgedClock(begun: clock.time)
  }

  var isIdle: Bool { queries.isEmpty }

  /// There is room for the questions of one more client: each key of a multi-get is one. What is
  /// said to a replica here in this turn may become one, too.
  var hasRoomForReads: Bool {
    queries.count + reads.unaskedKeys + local.count + Limits.multiGetKeys <= Limits.clientQueries
  }

  /// A question that there is no room for is left out: false. Whoever waits for its answer bears
  /// that, as with one that is lost on the way: reads ask another replica, rounds begin anew, and
  /// so do hints once they are told.
  @discardableResult
  mutating func ask(
    _ query: QuorumQuery, _ partition: PartitionID, for purpose: QueryPurpose,
    of client: NodeOutputs.ReadingClient? = nil, _ outputs: inout NodeOutputs
  ) -> Bool {
    let limit = purpose.isRead ? Limits.readQueries : Limits.queries
    guard queries.count < limit else { return false }
    let number = queries.insert(Query(partition: partition, purpose: purpose))
    outputs.quorumReads.append(
      NodeOutputs.QuorumRead(
        number: number, partition: partition, query: query, client: client))
    return true
  }

  mutating func finish(_ number: UInt64) -> Query? { queries.remove(number) }

  // MARK: The wall clock

  /// The time to go by.
  mutating func trusted(_ now: Now) -> Now {
    shown = now
    let judgement = judged.judge(now, offsets, isAlone: isAlone)
    clock.followsPhysical = judged.isBelieved
    return judgement
  }

  // MARK: Scrubs

  private static let longestScrub = TimeAmount.seconds(10)

  /// False where another partition's records are being compared.
  mutating func beginScrub(of partition: PartitionID, now: Instant) -> Bool {
    if let scrub, scrub.partition != partition, now < scrub.until { return false }
    scrub = (partition, now + Self.longestScrub)
    return true
  }

  mutating func endScrub(of partition: PartitionID) {
    if scrub?.partition == partition { scrub = nil }
  }

  /// What is still counted of operations, in a sentence. Where none is in progress there must be
  /// nothing: each thing that is never given back would lower a bound for ever.
  var leftOver: String? {
    let counts = [
      ("waiting writes", waitingBytes), ("reads", reads.heldBytes),
      ("keys that are not asked for", reads.unaskedKeys), ("entries to apply", backlogBytes),
      ("updates without an answer", outstanding.reduce(0) { $0 + $1.bytes }),
    ]
    let left = counts.filter { $0.1 != 0 }
    return left.isEmpty ? nil : left.map { "\($0.0): \($0.1)" }.joined(separator: ", ")
  }

  // MARK: Back-pressure

  /// What one replica may have to apply: `limit`, or less where all of them together have much.
  func backlogLimit(ofOne limit: Int) -> Int {
    backlogBytes > Limits.nodeBacklogBytes ? min(Limits.smallBacklogBytes, limit) : limit
  }

  func isBusy(_ node: NodeID) -> Bool {
    outstanding.contains { $0.node == node && $0.bytes > Limits.outstandingUpdateBytes }
  }

  mutating func sent(_ bytes: Int, to node: NodeID) {
    guard let at = outstanding.firstIndex(where: { $0.node == node }) else {
      outstanding.append((node, bytes))
      return
    }
    outstanding[at].bytes += bytes
  }

  mutating func answered(_ bytes: Int, by node: NodeID) {
    guard let at = outstanding.firstIndex(where: { $0.node == node }) else { return }
    outstanding[at].bytes = max(0, outstanding[at].bytes - bytes)
  }
}
