internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVState
internal import KVWire

/// A replica's membership in its partition. Tracks the current replica set and its epoch, and
/// performs this replica's steps in a replica move.
struct ReplicaMembership: Sendable {
  private(set) var set: QuorumSet
  /// Whether the partition has moved off this node. Operations in progress finish, and then the
  /// local data is deleted.
  private(set) var hasLeft = false
  /// The replicas that have taken over, if this one has left and may finish its writes with them.
  private(set) var successors: QuorumSet?
  private var member = MoveMember()
  private var copy: ReplicaCopy
  /// Rate limiting of the initial copy. `ticket` determines when `ReceiveBudget` allows the request
  /// for the next page. `isCopyDelayed` is set while that request is being held back.
  private var ticket = ReceiveBudget.Ticket()
  private var isCopyDelayed = false

  init(_ set: QuorumSet, _ random: inout SeededRandom) {
    self.set = set
    copy = ReplicaCopy(for: set.epoch, &random)
  }

  /// Replaces the replica set with the one from a new cluster map. Returns true if the set has a
  /// different epoch, which happens when replicas change or when a move is announced. Also returns
  /// true if this replica had left the partition and is now back.
  mutating func update(_ set: QuorumSet, _ random: inout SeededRandom) -> Bool {
    defer {
      self.set = set
      hasLeft = false
      successors = nil
    }
    guard set.epoch != self.set.epoch || hasLeft else { return false }
    copy = ReplicaCopy(for: set.epoch, &random)
    return true
  }

  /// Returns true if the successors or their epoch have changed.
  mutating func leave(to successors: QuorumSet?) -> Bool {
    defer { self.successors = successors }
    hasLeft = true
    return successors?.epoch != self.successors?.epoch
  }

  // MARK: Accepting requests

  /// Whether the node's cluster map is older than the replica set epoch in the replica's log. A
  /// restart replays the map up to that epoch (`CommitReplay`), so this is only a safeguard.
  private func hasStaleMap(_ appliedStatus: APStatus) -> Bool { appliedStatus.joined > set.epoch }

  func serves(_ appliedStatus: APStatus) -> Bool {
    !hasLeft && !set.isCopying && !hasStaleMap(appliedStatus)
  }

  /// Whether the replica should process `message`. Pages of the initial copy bypass this check (see
  /// `receivePage`).
  ///
  /// The replica ignores all messages while it is copying or its cluster map is stale. It also
  /// ignores requests after it has left the partition, and requests with an outdated epoch.
  func accepts(_ message: APMessage, _ appliedStatus: APStatus) -> Bool {
    guard message.body.isRequest else { return !set.isCopying && !hasStaleMap(appliedStatus) }
    return serves(appliedStatus)
      && (message.epoch >= appliedStatus.joined || APEngineFault.epochIgnored.isPlanted)
  }

  /// Whether a replica move can explain that the sender completed an anti-entropy round without
  /// this replica. During a move, the others may have switched to the new replica set before this
  /// replica learned of the change.
  func isExplainedByMove(_ message: APMessage) -> Bool {
    message.epoch > set.epoch || set.isJoint || hasLeft
  }

  // MARK: Moves

  /// Whether a replica move requires this replica to copy data or to record a new epoch.
  func hasWork(_ appliedStatus: APStatus) -> Bool {
    set.isCopying || MoveMember.isDue(set, joined: appliedStatus.joined)
  }

  mutating func tick(
    _ appliedStatus: APStatus, copying keyspaces: [KeyspaceID], given status: NodeStatus,
    now: Instant
  ) -> [ReplicaAction] {
    guard set.isCopying else {
      let epoch = member.join(set, joined: appliedStatus.joined, now: now)
      return epoch.map { [.append(.join($0), then: nil)] } ?? []
    }
    // Skip the copy if it was completed before a restart, and pause it under storage pressure.
    guard appliedStatus.joined < set.epoch, !status.isUnderPressure, !status.isLogFull,
      !status.disk.isFull
    else { return [] }
    copy.network = status.peers.network
    if isCopyDelayed { return pageStored(keyspaces, given: status, now: now) }
    let reached = set.others.filter { status.peers.connection(to: $0.node) != nil }
    return copy.tick(keyspaces, reached, now: now)
  }

  /// Handles a page of data that a new replica has requested for its initial copy, and returns the
  /// resulting actions. Returns `nil` if `message` is not the awaited page.
  mutating func receivePage(
    _ message: APMessage, charging budget: inout ReceiveBudget, observedBy clocks: inout NodeClocks
  ) -> [ReplicaAction]? {
    // An aborted move ends the copy. The replica's data may already be deleted, so a late page
    // could mark a partial copy as complete.
    guard !hasLeft, case .pageAnswer(let operation, let records, let more) = message.body,
      copy.awaits(operation)
    else { return nil }
    // Drop the page if any of its timestamps is too far ahead of the local clock. It will be
    // requested again.
    for time in [message.clock] + records.map(\.record.latest)
    where !clocks.observe(time) { return [] }
    ticket = budget.received(records.reduce(0) { $0 + $1.size })
    return copy.pageReceived(records, more: more, stable: message.stable, clock: message.clock)
  }

  /// Continues the copy after a page has been written, unless storage pressure or the rate limit
  /// requires a delay.
  mutating func pageStored(_ keyspaces: [KeyspaceID], given status: NodeStatus, now: Instant)
    -> [ReplicaAction]
  {
    guard !hasLeft else { return [] }
    let isDue = status.receiveBudget.isDue(ticket)
    isCopyDelayed = status.isUnderPressure || status.disk.isFull || !isDue
    return isCopyDelayed ? [] : copy.pageStored(keyspaces, now: now)
  }

  /// Returns the progress to report to the meta group's leader. Returns `nil` if the replica is not
  /// taking part in a move, or if the move has reached the stage `ready`.
  mutating func moveProgress(
    _ appliedStatus: APStatus, clock: HybridTime
  ) -> (ReplicaID, APMoveProgress)? {
    guard !hasLeft, let stage = set.stage, stage != .ready else { return nil }
    return (set.own, member.progress(appliedStatus, clock: clock))
  }
}
