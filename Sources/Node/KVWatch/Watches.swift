package import KVBase
internal import KVCommand
package import KVNodeContract
package import KVState
package import KVWire

/// A node's side of watches: the change feed and the polls that read it.
///
/// A new poll is *ready*. `finishTurn` serves ready polls in order, up to a limit of work. A poll
/// that finds nothing to report is *parked*. It becomes ready again when a change matches it, its
/// wait ends, or one of its partitions can no longer be served.
///
/// Invariant: the feed has no change that matches a parked poll and follows its cursor. The cursors
/// of a parked poll are therefore updated only when it wakes, and eviction cannot overtake them.
package struct Watches: Sendable {
  private let limits: WatchLimits
  private var feed: ChangeFeed
  private var polls: PollTable
  private var index = PollIndex()
  /// The end of each parked poll's wait, by slot.
  private var timers = DeadlineHeap()
  /// The last reported state of each partition's replica, or `nil` if the node has none.
  private var replicas: [WatchedReplica?] = []

  package init(feedBytes: Int, recovery: NodeRecovery) {
    self.init(feedBytes: feedBytes, limits: WatchLimits())
    for group in recovery.groups {
      guard let partition = group.group.partition else { continue }
      let status = group.status
      start(partition, at: status.appliedIndex, term: status.appliedTerm, lineage: status.lineage)
    }
  }

  init(feedBytes: Int, limits: WatchLimits) {
    self.limits = limits
    feed = ChangeFeed(budget: feedBytes)
    polls = PollTable(limits)
  }

  mutating func start(
    _ partition: PartitionID, at applied: LogIndex, term: Term, lineage: UInt32 = 0
  ) {
    feed.restart(include(partition), at: applied, term: term, lineage: lineage)
  }

  /// Must precede a poll of the partition, unless `update` does.
  @discardableResult package mutating func include(_ partition: PartitionID) -> Int {
    let at = Int(partition.rawValue)
    while replicas.count <= at {
      feed.include(replicas.count)
      replicas.append(nil)
    }
    return at
  }

  // MARK: Status

  package var pollCount: Int { polls.count }
  package var feedBytes: Int { feed.bytes }
  /// Whether `finishTurn` has polls to serve.
  package var hasReadyPolls: Bool { polls.hasReady }
  /// The partitions for which the owner must call `update` on every tick.
  package var watchedPartitions: [PartitionID] {
    polls.watchedPartitions.map { PartitionID(UInt16($0)) }
  }

  // MARK: The feed

  package mutating func applied(_ report: ApplyReport) {
    switch report {
    case .entries(let result): applied(result)
    case .step(let step):
      guard let partition = step.group.partition else { return }
      let at = include(partition)
      skip(partition, to: step.index, lineage: step.lineage)
      feed.append([], to: at, through: step.index, term: step.term)
    }
  }

  package mutating func applied(_ result: borrowing ApplyResult) {
    guard let partition = result.group.partition else { return }
    let at = include(partition)
    // A watcher would miss these changes, so they count as a gap.
    guard !result.hasUnlistedChanges else {
      return skip(partition, to: result.index, lineage: result.lineage)
    }
    let before = LogIndex(result.index.rawValue - UInt64(result.results.count))
    skip(partition, to: before, lineage: result.marks.all.first?.value ?? result.lineage)
    if !result.historyGaps.isEmpty {
      wakePolls(of: partition)
      feed[revisionsOf: at].addGaps(in: result.historyGaps, through: result.index)
    }
    if polls.isWatched(at) { wakePolls(matching: result.changes, in: partition) }
    let hasMarks = !result.marks.all.isEmpty
    if hasMarks { feed.add(result.marks, to: at) }
    feed.append(result.changes, to: at, through: result.index, term: result.term)
    if hasMarks { feed.limitMarks(of: at) }
    if let dropped = result.droppedKeyspaces { feed[revisionsOf: at].remove(dropped) }
  }

  /// Reports the state of a partition's replica. `nil` means that the node cannot serve it.
  package mutating func update(_ partition: PartitionID, _ replica: WatchedReplica?) {
    let at = include(partition)
    if replicas[at]?.isAvailable == true, replica?.isAvailable != true { wakePolls(of: partition) }
    replicas[at] = replica
    if let replica { skip(partition, to: replica.applied, lineage: replica.lineage) }
  }

  /// Raises the horizon if the replica has reached `applied` by installing a snapshot.
  private mutating func skip(_ partition: PartitionID, to applied: LogIndex, lineage: UInt32) {
    let at = Int(partition.rawValue)
    guard applied > feed.partitions[at].applied else { return }
    wakePolls(of: partition)
    feed.restart(at, at: applied, lineage: lineage)
  }

  package func saved(by owner: SavedFeed.Owner) -> SavedFeed { SavedFeed(feed: feed, owner: owner) }

  /// Loads an encoded `SavedFeed`. It must precede every other input. An error changes nothing.
  package mutating func load(_ file: Bytes, of owner: SavedFeed.Owner) throws(WireError) {
    feed = try SavedFeed.load(file, of: owner, into: feed)
  }

  // MARK: Requests

  /// Admits a poll, or returns the error for it. `update` must have been called for its partitions.
  package mutating func poll(
    _ request: WatchRequest, deadline: TimeAmount?, caller: Caller, now: Instant,
    _ status: NodeStatus
  ) -> Failure? {
    guard polls.slot(of: caller) == nil else {
      return Refusals.malformed("stream \(caller.stream) already has an unanswered watch request")
    }
    var wait = min(.milliseconds(UInt64(request.waitMilliseconds)), limits.wait)
    // The rest of the deadline is for the reply to reach the client.
    if let deadline { wait = min(wait, TimeAmount(nanoseconds: deadline.nanoseconds / 4 * 3)) }
    var request = request
    request.range = KeyRange(from: request.range.from.detached(), to: request.range.to?.detached())
    let poll = Poll(caller: caller, request: request, waitEnd: now + wait)
    return polls.add(poll) ? nil : status.overloaded("too many watches")
  }

  package mutating func cancel(_ caller: Caller, _ outputs: inout NodeOutputs) {
    if let slot = polls.slot(of: caller) { outputs.fail(remove(slot), Refusals.cancelled) }
  }

  package mutating func clientDisconnected(_ connection: ConnectionID) {
    for slot in polls.slots(of: connection) { _ = remove(slot) }
    polls.setCongested(connection, false)
  }

  /// The polls of a congested connection are not served, so they hold cursors instead of replies.
  package mutating func setCongested(_ connection: ConnectionID, _ isCongested: Bool) {
    polls.setCongested(connection, isCongested)
  }

  /// Answers all of a connection's polls with `unavailable`.
  package mutating func endPolls(of connection: ConnectionID, _ outputs: inout NodeOutputs) {
    for slot in polls.slots(of: connection) {
      let parts = polls[slot].request.cursors.map {
        WatchProgress($0.partition, .unavailable, through: $0.after)
      }
      outputs.reply(remove(slot), .watch(parts))
    }
  }

  /// Fails the polls of dropped keyspaces.
  package mutating func failPolls(of dropped: KeyspaceIDSet, _ outputs: inout NodeOutputs) {
    for slot in polls.slots {
      let keyspace = polls[slot].request.keyspace
      if dropped.contains(keyspace) { outputs.fail(remove(slot), Refusals.dropped(keyspace)) }
    }
  }

  private mutating func remove(_ slot: Int) -> Caller {
    if polls[slot].isParked {
      index.remove(slot, polls[slot].request)
      timers.remove(Int32(slot))
    }
    return polls.remove(slot)
  }

  // MARK: Waking

  /// Must run before the changes are added to the feed.
  @inline(never) private mutating func wakePolls(
    matching changes: [Change], in partition: PartitionID
  ) {
    let known = feed.partitions[Int(partition.rawValue)].applied
    var slots: [Int] = []
    for change in changes where change.index > known {
      guard !index.isEmpty else { return }
      guard change.kind != .flush else { return wakePolls(of: partition) }
      index.take(matching: change, in: partition, into: &slots)
      for slot in slots { wake(slot, unmatched: .init(partition, after: change.index.previous)) }
      slots.removeAll(keepingCapacity: true)
    }
  }

  @inline(never) private mutating func wakePolls(of partition: PartitionID) {
    guard polls.isWatched(Int(partition.rawValue)), !index.isEmpty else { return }
    for slot in polls.slots where polls[slot].isParked {
      guard polls[slot].request.cursors.contains(where: { $0.partition == partition }) else {
        continue
      }
      index.remove(slot, polls[slot].request)
      wake(slot)
    }
  }

  /// Makes a poll ready that has left the index. Its cursors advance to the applied indexes, and to
  /// `unmatched` in that partition.
  private mutating func wake(_ slot: Int, unmatched: WatchRequest.Cursor? = nil) {
    var cursors: [WatchRequest.Cursor] = []
    swap(&cursors, &polls[slot].request.cursors)
    for at in cursors.indices {
      let partition = cursors[at].partition
      var through = feed.partitions[Int(partition.rawValue)].applied
      if let unmatched, unmatched.partition == partition { through = unmatched.after }
      cursors[at].after = max(cursors[at].after, through)
      // The mark was checked before the poll was parked.
      cursors[at].mark = nil
    }
    polls[slot].request.cursors = cursors
    polls[slot].isParked = false
    timers.remove(Int32(slot))
    polls.markReady(slot)
  }

  // MARK: Ticks and event loop iterations

  package mutating func tick(now: Instant) {
    while let due = timers.popDue(now) {
      index.remove(Int(due), polls[Int(due)].request)
      wake(Int(due))
    }
  }

  /// Eviction comes last, so that the polls served here get even an entry that exceeds the budget.
  package mutating func finishTurn(now: Instant, _ outputs: inout NodeOutputs) {
    var work = WatchWork()
    while polls.hasReady, work.isBelow(limits.iteration), let slot = polls.nextReady() {
      let reply = ReplyBuilder(polls[slot].request, feed, replicas, limits)
      work.bytes += reply.work.bytes
      // Sending a reply costs about as much as examining 64 changes.
      work.visits += reply.work.visits + reply.parts.count + 64
      if reply.isIdle, now < polls[slot].waitEnd {
        polls[slot].isParked = true
        index.insert(slot, polls[slot].request)
        timers.set(Int32(slot), due: polls[slot].waitEnd)
      } else {
        outputs.reply(polls.remove(slot), .watch(reply.parts))
      }
    }
    feed.evict()
  }
}
