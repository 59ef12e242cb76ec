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
    case round
  }

  /// Progress of a scrub that runs for an anti-entropy round.
  ///
  /// The scrub visits, in ID order, every keyspace in which any replica has records, even one that
  /// this node does not know. None may be skipped, because after the round any record that a
  /// replica still lacks counts as deleted.
  private struct RoundScrub: Sendable {
    var round: UInt64
    /// Starts at the system keyspace, which has no records, to discover the first real keyspace.
    var keyspace = KeyspaceID.system
    var after: Bytes?
  }

  /// Minimum interval between two consecutive alarms about the same nodes.
  private static let alarmInterval = TimeAmount.seconds(60)

  private let partition: PartitionID
  private var driver = ScrubDriver()
  private var purpose: Purpose?
  private var scrub: RoundScrub?
  private var alarmed: [NodeID] = []
  private var alarmedAt = Instant.zero

  init(_ partition: PartitionID) { self.partition = partition }

  var isIdle: Bool { driver.isIdle }

  // MARK: Steps

  /// Starts one step of a client's repair request, comparing the replicas that are reachable.
  mutating func begin(
    _ command: RepairCommand, caller: Requester, _ set: QuorumSet, now: Now,
    _ node: inout APSharedState, _ host: NodeStatus, _ actions: inout [ReplicaAction]
  ) {
    let reached = set.reachable(host.peers)
    guard reached.count > 1 || set.count == 1 else {
      let state = host.peers.describe(set.replicas, own: host.node, now: now.instant)
      let failure = APRefusals.noPeerForRepair(partition, state)
      return actions.append(.reply(caller, .failed(failure)))
    }
    guard isIdle, node.beginScrub(of: partition, now: now.instant) else {
      let failure = host.overloaded("another repair or scrub is running")
      return actions.append(.reply(caller, .failed(failure)))
    }
    let absent = set.replicas.filter { !reached.contains($0) }.map(\.node)
    purpose = .client(caller, absent: absent)
    begin(command, set, reached, now: now, &node, &actions)
  }

  /// Advances the scrub step in progress. If there is none and an anti-entropy round (`round`) is
  /// waiting for a scrub, starts the next step of that scrub.
  mutating func tick(
    round: UInt64?, _ set: QuorumSet, now: Now, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    if !isIdle {
      execute(driver.tick(now: now.instant), now: now, &node, &actions)
    } else if let round, node.beginScrub(of: partition, now: now.instant) {
      self.continue(round, set, now: now, &node, &actions)
    }
  }

  /// Starts the next step of an anti-entropy round's scrub.
  private mutating func `continue`(
    _ round: UInt64, _ set: QuorumSet, now: Now, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    let next = scrub.flatMap { $0.round == round ? $0 : nil } ?? RoundScrub(round: round)
    scrub = next
    purpose = .round
    let command = RepairCommand(keyspace: next.keyspace, after: next.after, isDryRun: false)
    begin(command, set, set.replicas, now: now, &node, &actions)
  }

  private mutating func begin(
    _ command: RepairCommand, _ set: QuorumSet, _ reached: [ReplicaID], now: Now,
    _ node: inout APSharedState, _ actions: inout [ReplicaAction]
  ) {
    // Derive the request ID from the hybrid clock, so that IDs keep increasing across restarts.
    let number = node.clock.read(physical: now.wallMilliseconds).rawValue & Transfer.numberMask
    let requested = driver.begin(number, command, own: set.own, reached, now: now.instant)
    execute(requested, now: now, &node, &actions)
  }

  // MARK: Responses

  mutating func summed(
    _ number: UInt64, _ sums: RangeSums, by replica: ReplicaID, now: Now,
    _ node: inout APSharedState, _ actions: inout [ReplicaAction]
  ) {
    let requested = driver.summed(number, sums, by: replica, now: now.instant)
    execute(requested, now: now, &node, &actions)
  }

  mutating func fetched(
    _ number: UInt64, _ held: FetchedRecords, by replica: ReplicaID, now: Now,
    _ node: inout APSharedState, _ actions: inout [ReplicaAction]
  ) {
    let requested = driver.fetched(number, held, by: replica, now: now.instant)
    execute(requested, now: now, &node, &actions)
  }

  mutating func acknowledged(
    _ number: UInt64, to replica: ReplicaID, now: Now, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    let requested = driver.acknowledged(number, to: replica, now: now.instant)
    execute(requested, now: now, &node, &actions)
  }

  private mutating func execute(
    _ requested: [ScrubDriver.Action], now: Now, _ node: inout APSharedState,
    _ actions: inout [ReplicaAction]
  ) {
    for action in requested {
      switch action {
      case .sum, .fetch: actions += action.requests.map { .send($0, to: $1) }
      case .transfer(let number, let records, let replica, let stable):
        let transfer = Transfer.scrub(number).number
        actions.append(.send(.merge(transfer: transfer, records), to: replica, stable: stable))
      case .done(let step): end(step, now: now, &node, &actions)
      case .failed(let silent):
        end(APRefusals.repairTimedOut(partition, silent), &node, &actions)
      }
    }
  }

  // MARK: Completion

  private mutating func end(
    _ step: RepairStep, now: Now, _ node: inout APSharedState, _ actions: inout [ReplicaAction]
  ) {
    defer { purpose = nil }
    node.endScrub(of: partition)
    if let message = alarm(step, now: now.instant) { actions.append(.alarm(message)) }
    if case .client(let caller, let absent)? = purpose {
      var step = step
      step.absent = absent
      step.clock = node.expiryTime(now)
      return actions.append(.reply(caller, .repair(step)))
    }
    // Differences that a merge cannot resolve (`undecided`) do not block the anti-entropy round.
    // They concern old data, and the round covers only writes above the stable time.
    guard step.repaired + step.undecided == step.differing else {
      return endRound(isEqual: false, &actions)
    }
    scrub?.after = step.next
    guard step.next == nil else { return }
    guard let keyspace = driver.nextKeyspace else { return endRound(isEqual: true, &actions) }
    scrub?.keyspace = keyspace
  }

  private mutating func end(
    _ failure: Failure, _ node: inout APSharedState, _ actions: inout [ReplicaAction]
  ) {
    defer { purpose = nil }
    node.endScrub(of: partition)
    if case .client(let caller, _)? = purpose {
      return actions.append(.reply(caller, .failed(failure)))
    }
    endRound(isEqual: false, &actions)
  }

  private mutating func endRound(isEqual: Bool, _ actions: inout [ReplicaAction]) {
    // The anti-entropy round may have been abandoned since the scrub started. `AntiEntropyDriver`
    // detects that by the round ID.
    if let scrub { actions.append(.scrubEnded(round: scrub.round, isEqual: isEqual)) }
    scrub = nil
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
