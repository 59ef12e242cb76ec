internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVState

/// The reason for a state query, which determines how its result is handled.
enum QueryPurpose: Sendable {
  /// A read coordinated by this replica or by another one.
  case read(operation: UInt64, to: ReplicaID, known: Version)
  case page(operation: UInt64, to: ReplicaID)
  /// The local record, before an increment or a write that may add a sibling.
  case write(operation: UInt64)
  case sums(round: UInt64, to: ReplicaID)
  case outlines(round: UInt64, to: ReplicaID)
  case records(round: UInt64, to: ReplicaID)
  case digests(scrub: UInt64, to: ReplicaID)
  case hints(ReplicaID)
  case hintRecords(ReplicaID, [KeyName])

  /// Whether this kind of query is used by client reads and writes. Such queries are limited by
  /// `NodeLimits.readQueries`.
  fileprivate var isRead: Bool {
    switch self {
    case .read, .page, .write: true
    case .sums, .outlines, .records, .digests, .hints, .hintRecords: false
    }
  }
}
/// The queries of the state store that the driver has not answered yet.
struct StateQueries: Sendable {
  struct Query: Sendable {
    var partition: PartitionID
    var purpose: QueryPurpose
    var user: UserID
  }

  private var pending: PendingTable<Query>
  /// The number of pending queries of each authenticated user.
  private(set) var users = UserShares()

  init(_ random: inout SeededRandom) { pending = PendingTable(&random) }

  var count: Int { pending.count }
  var isEmpty: Bool { pending.isEmpty }

  /// Queues a state query. Returns false and drops the query if too many are pending.
  ///
  /// A dropped query has the same effect as a lost message: reads try another replica, and
  /// anti-entropy rounds restart. Hinted handoff restarts only after the caller has ended the
  /// lookup with `HintDelivery.endLookup`.
  @discardableResult
  mutating func submit(
    _ query: APQuery, to partition: PartitionID, for purpose: QueryPurpose,
    of client: NodeOutputs.ReadingClient? = nil, into outputs: inout NodeOutputs
  ) -> Bool {
    let limit = purpose.isRead ? NodeLimits.readQueries : NodeLimits.queries
    guard pending.count < limit else { return false }
    let user = client?.caller.user ?? .anonymous
    let number = pending.insert(Query(partition: partition, purpose: purpose, user: user))
    users.add(1, for: user)
    outputs.apReads.append(
      NodeOutputs.APRead(number: number, partition: partition, query: query, client: client))
    return true
  }

  mutating func finish(_ number: UInt64) -> Query? {
    guard let query = pending.remove(number) else { return nil }
    users.add(-1, for: query.user)
    return query
  }
}
