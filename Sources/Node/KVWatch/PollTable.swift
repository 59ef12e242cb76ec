internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// An unanswered `WatchRequest`.
struct Poll: Sendable {
  let caller: Caller
  /// The cursors advance past changes that do not match.
  var request: WatchRequest
  let waitEnd: Instant
  /// A poll that is not parked is in the ready queue, or is held for a congested connection.
  var isParked = false

  /// The approximate memory of the poll and its index entry.
  var bytes: Int {
    384 + request.range.from.count + (request.range.to?.count ?? 0) + 20 * request.cursors.count
  }
}

/// Stores the unanswered polls in reusable slots, enforces their limits, and queues those that are
/// ready to be served.
struct PollTable: Sendable {
  private struct Client: Sendable {
    var slots: [UInt32: Int] = [:]
    var bytes = 0
  }

  /// Refers to a poll. It is stale once the poll has been removed.
  private struct Ticket: Sendable {
    let slot: Int
    let generation: UInt64
  }

  private let limits: WatchLimits
  private var polls: [Poll?] = []
  private var generations: [UInt64] = []
  private var free: [Int] = []
  private var clients: [ConnectionID: Client] = [:]
  private var bytes = 0
  /// Has at most one valid ticket for each poll.
  private var ready = RingQueue<Ticket>(limit: .max)
  /// The connections whose clients are behind in reading replies, each with its ready polls.
  private var congested: [ConnectionID: [Ticket]] = [:]
  /// The number of polls with a cursor in each partition.
  private var watchers: [Int] = []

  init(_ limits: WatchLimits) { self.limits = limits }

  var count: Int { polls.count - free.count }
  var hasReady: Bool { !ready.isEmpty }
  var slots: [Int] { polls.indices.filter { polls[$0] != nil } }
  var watchedPartitions: [Int] { watchers.indices.filter { watchers[$0] > 0 } }

  func isWatched(_ partition: Int) -> Bool { partition < watchers.count && watchers[partition] > 0 }
  func slot(of caller: Caller) -> Int? { clients[caller.connection]?.slots[caller.stream] }
  func slots(of connection: ConnectionID) -> [Int] {
    clients[connection]?.slots.values.sorted() ?? []
  }

  /// Accesses a poll in place.
  subscript(slot: Int) -> Poll {
    get {
      guard let poll = polls[slot] else { preconditionFailure("slot \(slot) has no poll") }
      return poll
    }
    _modify {
      guard var poll = polls[slot].take() else { preconditionFailure("slot \(slot) has no poll") }
      defer { polls[slot] = poll }
      yield &poll
    }
  }

  /// Adds a poll as ready. Returns false if a limit is reached.
  mutating func add(_ poll: Poll) -> Bool {
    let connection = poll.caller.connection
    let (held, heldBytes) = clients[connection].map { ($0.slots.count, $0.bytes) } ?? (0, 0)
    guard count < limits.node.polls, bytes + poll.bytes <= limits.node.bytes,
      held < limits.connection.polls, heldBytes + poll.bytes <= limits.connection.bytes
    else { return false }
    let slot = free.popLast() ?? polls.count
    if slot == polls.count {
      polls.append(nil)
      generations.append(0)
    }
    polls[slot] = poll
    clients[connection, default: Client()].slots[poll.caller.stream] = slot
    account(for: poll, sign: 1)
    markReady(slot)
    return true
  }

  mutating func remove(_ slot: Int) -> Caller {
    let poll = self[slot]
    let connection = poll.caller.connection
    polls[slot] = nil
    generations[slot] += 1
    free.append(slot)
    account(for: poll, sign: -1)
    clients[connection]?.slots[poll.caller.stream] = nil
    if clients[connection]?.slots.isEmpty == true { clients[connection] = nil }
    return poll.caller
  }

  private mutating func account(for poll: Poll, sign: Int) {
    bytes += sign * poll.bytes
    clients[poll.caller.connection]?.bytes += sign * poll.bytes
    for cursor in poll.request.cursors {
      let partition = Int(cursor.partition.rawValue)
      while watchers.count <= partition { watchers.append(0) }
      watchers[partition] += sign
    }
  }

  mutating func markReady(_ slot: Int) {
    ready.append(Ticket(slot: slot, generation: generations[slot]))
  }

  /// Returns the next ready poll whose connection is not congested.
  mutating func nextReady() -> Int? {
    while let ticket = ready.popFirst() {
      guard generations[ticket.slot] == ticket.generation else { continue }
      let connection = self[ticket.slot].caller.connection
      guard congested[connection] != nil else { return ticket.slot }
      congested[connection]?.append(ticket)
    }
    return nil
  }

  mutating func setCongested(_ connection: ConnectionID, _ isCongested: Bool) {
    if !isCongested {
      for ticket in congested.removeValue(forKey: connection) ?? [] { ready.append(ticket) }
    } else if congested[connection] == nil {
      congested[connection] = []
    }
  }
}
