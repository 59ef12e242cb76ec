internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVState
internal import KVWire

/// A replica's place in its partition: who else replicates that, by which version of the map, and
/// what the replica has to do where it changes.
struct ReplicaPlace: Sendable {
  private(set) var set: QuorumSet
  /// The partition has moved away: what was begun ends, and then all that is here goes.
  private(set) var hasLeft = false
  private var member = MoveMember()
  private var copy: ReplicaCopy
  /// Of the last page that came, and whether the request for the next one is delayed.
  private var ticket = ReceiveBudget.Ticket()
  private var isCopyDelayed = false

  init(_ set: QuorumSet, _ random: inout SeededRandom) {
    self.set = set
    copy = ReplicaCopy(for: set.epoch, &random)
  }

  /// Whether the replicas are others than before, or will be.
  mutating func update(_ set: QuorumSet, _ random: inout SeededRandom) -> Bool {
    defer {
      self.set = set
      hasLeft = false
    }
    guard set.epoch != self.set.epoch || hasLeft else { return false }
    copy = ReplicaCopy(for: set.epoch, &random)
    return true
  }

  mutating func leave() { hasLeft = true }

  // MARK: Whom it serves

  /// The node has an older map than it had before a crash.
  private func isOld(_ status: QuorumStatus) -> Bool { status.joined > set.epoch }

  func serves(_ status: QuorumStatus) -> Bool { !hasLeft && !set.isFilling && !isOld(status) }

  /// Whether a message counts for the replica as it is now.
  func hears(
    _ message: QuorumMessage, _ status: QuorumStatus, _ node: borrowing QuorumNode
  ) -> Bool {
    guard message.body.isRequest else { return !set.isFilling && !isOld(status) }
    return serves(status) && message.epoch >= node.heeded(status.joined)
  }

  /// The sender is stable through a time that this replica was never asked for. While replicas move
  /// they may have gone on without this one, which has not heard of it.
  func isExplained(_ message: QuorumMessage) -> Bool {
    message.epoch > set.epoch || set.isJoint || hasLeft
  }

  // MARK: Moves

  /// Replicas are moving, and this one has something to do for that.
  func hasWork(_ status: QuorumStatus) -> Bool {
    set.isFilling || MoveMember.isDue(set, joined: status.joined)
  }

  mutating func tick(
    _ status: QuorumStatus, _ keyspaces: [KeyspaceID], _ context: borrowing ShardContext,
    now: Instant
  ) -> [ReplicaOrder] {
    guard set.isFilling else {
      let epoch = member.join(set, joined: status.joined, now: now)
      return epoch.map { [.append(.join($0), then: nil)] } ?? []
    }
    // It may have been filled before a restart.
    guard status.joined < set.epoch, !context.isUnderPressure, !context.isLogFull else { return [] }
    if isCopyDelayed { return took(keyspaces, context, now: now) }
    let reached = set.others.filter { context.peers.connection(to: $0.node) != nil }
    return copy.tick(keyspaces, reached, now: now)
  }

  /// What follows a page of the copy; `nil`: the message is none.
  mutating func copied(
    _ message: QuorumMessage, now: Now, _ node: inout QuorumNode, _ budget: inout ReceiveBudget
  ) -> [ReplicaOrder]? {
    guard case .pageAnswer(let operation, let records, let more) = message.body,
      copy.awaits(operation)
    else { return nil }
    // It is asked for again where a clock is far ahead of the one here.
    for time in [message.clock] + records.map(\.record.latest)
    where !node.clock.observe(time, physical: now.wallMilliseconds) { return [] }
    ticket = budget.received(records.reduce(0) { $0 + $1.size })
    return copy.answered(records, more: more, stable: message.stable, clock: message.clock)
  }

  /// The last page is written.
  mutating func took(_ keyspaces: [KeyspaceID], _ context: borrowing ShardContext, now: Instant)
    -> [ReplicaOrder]
  {
    let isDue = context.receiveBudget.isDue(ticket)
    isCopyDelayed = context.isUnderPressure || !isDue
    return isCopyDelayed ? [] : copy.took(keyspaces, now: now)
  }

  /// What the leader of the meta group is told of it; `nil`: the replica has no part in a move.
  mutating func standing(
    _ status: QuorumStatus, clock: HybridTime
  ) -> (ReplicaID, QuorumStanding)? {
    guard !hasLeft, let stage = set.stage, stage != .ready else { return nil }
    return (set.own, member.standing(status, clock: clock))
  }
}
