internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVWire

/// A read that is waiting for a majority to confirm leadership, or for a log index to be applied.
struct PendingRead: Sendable {
  var origin: ReadOrigin
  var command: ReadCommand
  var served = Receipt.Served.readIndex
  /// The read fails if it is still waiting at this time.
  var deadline: Instant
  var hasClientDeadline = true
  /// The index that must be applied first. A heartbeat round raises it to its read index.
  var required = LogIndex.zero
  /// Bytes charged to the read budget until the read completes.
  var bytes = 0
  /// Whether the result must be checked for overdue records (`OverdueReads`).
  var checksExpiry = false
  /// The time at which the read first met an overdue record.
  var overdueAt: GroupTime?
  var cut: CutRequest.Shared?

  func requiring(_ index: LogIndex) -> PendingRead {
    var read = self
    read.required = index
    return read
  }

  func fail(_ failure: Failure, _ shared: inout CPSharedState, _ outputs: inout NodeOutputs) {
    shared.failRead(of: origin, charged: bytes, with: failure, &outputs)
  }
}

extension PendingRead {
  /// `mayMeetOverdue` is whether the group may have an overdue record or lease.
  init(
    _ command: ReadCommand, from origin: ReadOrigin, _ constraints: ReadConstraints,
    mayMeetOverdue: Bool
  ) {
    self.init(
      origin: origin, command: command, deadline: constraints.deadline,
      hasClientDeadline: constraints.hasClientDeadline, bytes: ReadBudget.cost(of: command))
    if let cut = constraints.cut {
      self.cut = cut
      bytes += cut.value.encodedSize
    }
    switch constraints.level {
    case .linearizable, .quorum: checksExpiry = mayMeetOverdue
    case .session, .stale, .one, .all: break
    }
  }
}

/// The reads of one group that cannot be served yet. A linearizable read without a lease first
/// waits for a majority to confirm a heartbeat round, and then for the state to apply the round's
/// read index (Raft dissertation §6.4). A session read normally waits only for its index.
///
/// A read's keys are slices of its connection's receive buffer. Most reads wait less than a
/// millisecond for their round, so copying the keys is not worth the cost. The keys are copied
/// (detached) only if a read waits for an index, or if the queue for rounds has stayed non-empty
/// for `longestAttachment`.
struct WaitingReads: Sendable {
  static let longestAttachment = TimeAmount.milliseconds(50)

  private var ticketed = RingQueue<PendingRead>(limit: CPLimits.waitingReads)
  /// The ticket of each read in `ticketed`. They are apart so that a check copies no read.
  private var tickets = RingQueue<ReadTicket>(limit: CPLimits.waitingReads)
  private var indexed: [(index: LogIndex, read: PendingRead)] = []
  /// An upper bound on the number of queued reads whose keys still point into a connection's
  /// receive buffer. They are the newest reads in the queue.
  private var attached = 0
  /// The time at which waiting reads must copy their keys, so that they stop retaining their
  /// connections' receive buffers.
  private var detachAt = Instant.distantFuture
  /// A lower bound on the deadlines of all waiting reads.
  private var earliestDeadline = Instant.distantFuture

  var waitsForIndex: Bool { !indexed.isEmpty }
  var all: [PendingRead] { indexed.map(\.read) + (0..<ticketed.count).map { ticketed[$0] } }
  var ticketCount: Int { ticketed.count }
  /// The earliest time at which `GroupReads.tick` may have work to do.
  var nextDeadline: Instant {
    tickets.isEmpty && indexed.isEmpty ? .distantFuture : min(earliestDeadline, detachAt)
  }

  /// Queues a read until a majority has confirmed leadership for it. Returns false if the queue is
  /// full.
  mutating func wait(for ticket: ReadTicket, _ read: PendingRead, now: Instant) -> Bool {
    guard tickets.append(ticket) else { return false }
    ticketed.append(read)
    if attached == 0 { detachAt = now + Self.longestAttachment }
    attached += 1
    earliestDeadline = min(earliestDeadline, read.deadline)
    return true
  }

  /// Queues a read until `index` is applied. Returns false if the queue is full.
  mutating func wait(for index: LogIndex, _ read: PendingRead) -> Bool {
    guard indexed.count < CPLimits.waitingReads else { return false }
    var read = read
    read.command = read.command.detached()
    indexed.append((index, read))
    earliestDeadline = min(earliestDeadline, read.deadline)
    return true
  }

  /// Copies the keys of waiting reads out of their connections' receive buffers, so that the
  /// buffers can be freed. Does nothing before `detachAt`.
  mutating func detach(now: Instant) {
    guard now >= detachAt else { return }
    for position in max(0, ticketed.count - attached)..<ticketed.count {
      ticketed[position].command = ticketed[position].command.detached()
    }
    attached = 0
    detachAt = .distantFuture
  }

  /// Removes and returns the oldest read, if leadership has been confirmed for it. Leadership is
  /// confirmed for all reads up to and including `ticket`.
  mutating func popConfirmed(through ticket: ReadTicket) -> PendingRead? {
    guard let first = tickets.first, first <= ticket else { return nil }
    return popTicketed()
  }

  /// Removes and returns the oldest read that is waiting for leadership to be confirmed.
  mutating func popTicketed() -> PendingRead? {
    guard tickets.popFirst() != nil else { return nil }
    if tickets.isEmpty {
      attached = 0
      detachAt = .distantFuture
    }
    return ticketed.popFirst()
  }

  /// Removes and returns any read that waits for an index, whether or not the index is applied.
  mutating func popIndexed() -> PendingRead? { indexed.popLast()?.read }

  mutating func removeAll() -> [PendingRead] {
    var all = indexed.map(\.read)
    indexed.removeAll()
    while let read = popTicketed() { all.append(read) }
    return all
  }

  /// Removes and returns the reads of the matching callers.
  mutating func removeAll(where matches: (Caller) -> Bool) -> [PendingRead] {
    func isRemoved(_ read: PendingRead) -> Bool { read.origin.caller.map(matches) ?? false }
    var removed = takeTicketed(isRemoved)
    for (_, read) in indexed where isRemoved(read) { removed.append(read) }
    indexed.removeAll { isRemoved($0.read) }
    return removed
  }

  /// Removes and returns the matching reads among those that wait for leadership to be confirmed.
  /// The others keep their order.
  private mutating func takeTicketed(_ matches: (PendingRead) -> Bool) -> [PendingRead] {
    var removed: [PendingRead] = []
    for _ in 0..<ticketed.count {
      guard let ticket = tickets.popFirst(), let read = ticketed.popFirst() else { break }
      if matches(read) {
        removed.append(read)
      } else {
        tickets.append(ticket)
        ticketed.append(read)
      }
    }
    attached = min(attached, ticketed.count)
    return removed
  }

  /// Removes and returns the reads whose index is applied, in arrival order.
  mutating func removeServable(applied: LogIndex) -> [PendingRead] {
    guard indexed.contains(where: { $0.index <= applied }) else { return [] }
    let servable = indexed.filter { $0.index <= applied }.map(\.read)
    indexed.removeAll { $0.index <= applied }
    return servable
  }

  /// Removes and returns the reads whose deadline has passed: those that no majority confirmed, and
  /// those whose index was not applied. None of them was executed.
  mutating func removeExpired(
    now: Instant
  ) -> (unconfirmed: [PendingRead], behind: [(index: LogIndex, read: PendingRead)]) {
    guard now >= earliestDeadline else { return ([], []) }
    let unconfirmed = takeTicketed { $0.deadline <= now }
    let behind = indexed.filter { $0.read.deadline <= now }
    indexed.removeAll { $0.read.deadline <= now }
    earliestDeadline = .distantFuture
    for position in 0..<ticketed.count {
      earliestDeadline = min(earliestDeadline, ticketed[position].deadline)
    }
    for (_, read) in indexed { earliestDeadline = min(earliestDeadline, read.deadline) }
    return (unconfirmed, behind)
  }
}
