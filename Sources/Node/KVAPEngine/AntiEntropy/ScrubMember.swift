internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Runs the scrubs (comparisons of all records across replicas) that this replica drives, one step
/// at a time. A scrub serves either a client's repair request or an anti-entropy round. Side
/// effects are returned as `ReplicaAction`s.
struct ScrubMember: Sendable {
  private enum Purpose: Sendable {
    case client(Requester, absent: [NodeID])
    case round(UInt64)
  }

  /// Minimum interval between two consecutive alarms about the same nodes.
  private static let alarmInterval = TimeAmount.seconds(60)

  private let partition: PartitionID
  private var driver = ScrubDriver()
  private var purpose: Purpose?
  /// Progress of the last scrub for an anti-entropy round. It outlives a round that is abandoned.
  ///
  /// The scrub visits, in ID order, every keyspace in which any replica has records, even one that
  /// this node does not know. None may be skipped, because after the round any record that a
  /// replica still lacks counts as deleted.
  private(set) var cursor: ScrubCursor?
  private var alarmed: [NodeID] = []
  private var alarmedAt = Instant.zero

  init(_ partition: PartitionID, resuming cursor: ScrubCursor?) {
    self.partition = partition
    self.cursor = cursor
  }

  var isIdle: Bool { driver.isIdle }

  mutating func abandon() { driver.abandon() }

  // MARK: Steps

  /// Starts one step of a client's repair request, comparing the replicas that are reachable.
  mutating func begin(
    _ command: RepairCommand, for caller: Requester, in set: QuorumSet,
    using shared: inout APSharedState, given status: NodeStatus
  ) -> [ReplicaAction] {
    let now = shared.now.instant
    let reached = set.reachable(status.peers)
    guard reached.count > 1 || set.count == 1 else {
      let state = status.peers.describe(set.replicas, own: status.node, now: now)
      return [.reply(caller, .failed(APRefusals.noPeerForRepair(partition, state)))]
    }
    guard isIdle, shared.scrub.reserve(for: partition, now: now) else {
      return [.reply(caller, .failed(status.overloaded("another repair or scrub is running")))]
    }
    let absent = set.replicas.filter { !reached.contains($0) }.map(\.node)
    purpose = .client(caller, absent: absent)
    return begin(command, own: set.own, comparing: reached, using: &shared)
  }

  /// Advances the scrub step in progress. If there is none and an anti-entropy round (`round`) is
  /// waiting for a scrub, starts a step of that scrub at `next`.
  mutating func tick(
    for round: UInt64?, at next: ScrubCursor?, in set: QuorumSet, delay: TimeAmount,
    using shared: inout APSharedState
  ) -> [ReplicaAction] {
    let now = shared.now.instant
    guard isIdle else { return translate(driver.tick(delay: delay, now: now), using: &shared) }
    guard let round, let next, shared.scrub.reserve(for: partition, now: now) else { return [] }
    cursor = next
    purpose = .round(round)
    let command = RepairCommand(keyspace: next.keyspace, after: next.after, isDryRun: false)
    return begin(command, own: set.own, comparing: set.replicas, using: &shared)
  }

  private mutating func begin(
    _ command: RepairCommand, own: ReplicaID, comparing replicas: [ReplicaID],
    using shared: inout APSharedState
  ) -> [ReplicaAction] {
    // Derive the request ID from the hybrid clock, so that IDs keep increasing across restarts.
    let number = shared.clocks.read().rawValue & Transfer.numberMask
    driver.share = shared.scrub.share
    let requested = driver.begin(number, command, own: own, replicas, now: shared.now.instant)
    return translate(requested, using: &shared)
  }

  // MARK: Responses

  mutating func summed(
    _ number: UInt64, _ sums: RangeSums, by replica: ReplicaID, using shared: inout APSharedState
  ) -> [ReplicaAction] {
    translate(driver.summed(number, sums, by: replica, now: shared.now.instant), using: &shared)
  }

  mutating func fetched(
    _ number: UInt64, _ held: FetchedRecords, by replica: ReplicaID,
    using shared: inout APSharedState
  ) -> [ReplicaAction] {
    translate(driver.fetched(number, held, by: replica, now: shared.now.instant), using: &shared)
  }

  mutating func acknowledged(
    _ number: UInt64, to replica: ReplicaID, using shared: inout APSharedState
  ) -> [ReplicaAction] {
    translate(driver.acknowledged(number, to: replica, now: shared.now.instant), using: &shared)
  }

  /// Turns the driver's actions into the replica's, and ends the step if the driver has.
  private mutating func translate(
    _ requested: [ScrubDriver.Action], using shared: inout APSharedState
  ) -> [ReplicaAction] {
    var actions: [ReplicaAction] = []
    for action in requested {
      switch action {
      case .sum, .fetch: actions += action.requests.map { .send($0, to: $1) }
      case .transfer(let number, let records, let replica, let stable):
        let transfer = Transfer.scrub(number).number
        actions.append(.send(.merge(transfer: transfer, records), to: replica, stable: stable))
      case .done(let step): end(step, using: &shared, into: &actions)
      case .failed(let silent):
        let failure: Failure =
          silent.isEmpty
          ? APRefusals.notStarted(partition) : APRefusals.repairTimedOut(partition, silent)
        end(failure, using: &shared, into: &actions)
      }
    }
    return actions
  }

  // MARK: Completion

  private mutating func end(
    _ step: RepairStep, using shared: inout APSharedState, into actions: inout [ReplicaAction]
  ) {
    defer { purpose = nil }
    shared.scrub.release(by: partition)
    shared.scrubbedRecords += step.compared
    if let message = alarm(step, now: shared.now.instant) { actions.append(.alarm(message)) }
    if case .client(let caller, let absent)? = purpose {
      var step = step
      step.absent = absent
      step.clock = shared.clocks.expiryTime()
      return actions.append(.reply(caller, .admin(.repair(step))))
    }
    // Differences that a merge cannot resolve (`undecided`) do not block the anti-entropy round.
    // They concern old data, and the round covers only writes above the stable time.
    guard step.repaired + step.undecided == step.differing else {
      return endRound(isEqual: false, into: &actions)
    }
    if step.next == nil {
      guard let next = driver.nextKeyspace else { return endRound(isEqual: true, into: &actions) }
      cursor?.keyspace = next
    }
    cursor?.after = step.next?.detached()
    if let cursor { actions.append(.scrubAdvanced(cursor)) }
  }

  private mutating func end(
    _ failure: Failure, using shared: inout APSharedState, into actions: inout [ReplicaAction]
  ) {
    defer { purpose = nil }
    shared.scrub.release(by: partition)
    if case .client(let caller, _)? = purpose {
      return actions.append(.reply(caller, .failed(failure)))
    }
    endRound(isEqual: false, into: &actions)
  }

  private func endRound(isEqual: Bool, into actions: inout [ReplicaAction]) {
    // The anti-entropy round may have been abandoned since the scrub started. `AntiEntropyDriver`
    // detects that by the round ID.
    guard case .round(let round)? = purpose else { return }
    actions.append(.scrubEnded(round: round, equalThrough: isEqual ? cursor?.through : nil))
  }

  /// Returns an alarm message if the step found differences that a merge must not resolve, unless
  /// the previous alarm was recent and about the same nodes.
  private mutating func alarm(_ step: RepairStep, now: Instant) -> String? {
    guard let first = step.records.first else { return nil }
    var nodes: [NodeID] = []
    for node in step.records.flatMap(\.others) where !nodes.contains(node) { nodes.append(node) }
    nodes.sort()
    guard nodes != alarmed || now - alarmedAt > Self.alarmInterval else { return nil }
    alarmed = nodes
    alarmedAt = now
    func list(_ nodes: [NodeID]) -> String { nodes.map { "\($0)" }.joined(separator: ", ") }
    return "\(partition): possible data loss on \(list(nodes)): records that should be on all "
      + "replicas exist only on some. The latest batch of compared keys contained "
      + "\(step.undecided) such records, the first of which is present on "
      + "\(list(first.holders)). Nothing was done to these records. Run 'kvctl repair --dry-run' "
      + "to list them"
  }
}

extension ScrubDriver.Action {
  /// The requests that this action sends, with their recipients.
  fileprivate var requests: [(APMessage.Body, ReplicaID)] {
    switch self {
    case .sum(let number, let range, let replicas):
      return replicas.map { (.sum(scrub: number, range), $0) }
    case .fetch(let number, let names, let replicas):
      let message = AntiEntropyMessage.fetch(round: Transfer.scrub(number).number, names)
      return replicas.map { (.round(message), $0) }
    case .transfer, .done, .failed: return []
    }
  }
}
