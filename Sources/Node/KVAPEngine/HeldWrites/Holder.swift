internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Stores writes at level `one` for the replicas of sloppy keyspaces, and delivers them. Only the
/// host's worker uses its holder. See Sources/Node/KVAPEngine/HeldWrites/README.md.
///
/// `HeldRequests` gives a write its version, and the holder appends it to a log of its own. When
/// the write is durable, `HeldDeliveries` sends it to a replica. When that replica has stored it,
/// the holder logs its removal. Only when the removal is durable can the mark pass the write.
struct Holder: Sendable {
  /// The interval at which a holder repeats its announcement, or the report of its closing.
  private static let repeatInterval = TimeAmount.milliseconds(100)

  private(set) var log: APLog
  private var admission: HolderAdmission
  private var requests: HeldRequests
  private var table = HeldTable()
  private var deliveries = HeldDeliveries()
  private let directoryID: UInt64
  private let discardsLateWrites: Bool
  /// See `HolderReport`.
  private var generation: UInt64
  private var discarded: UInt64 = 0
  /// The dropped keyspaces as of the last search for their writes.
  private var dropped = KeyspaceIDSet()
  private var repeatAt = Instant.zero

  /// `clock` is the node's clock at its start.
  init(
    _ stored: APStatus, _ rows: HolderRows, _ configuration: NodeConfiguration, clock: HybridTime
  ) {
    log = APLog(stored)
    admission = HolderAdmission(joined: stored.joined, opened: rows.opened)
    requests = HeldRequests(limitBytes: configuration.heldLimitBytes, since: clock)
    directoryID = configuration.directoryID
    discardsLateWrites = configuration.discardsLateWrites
    generation = clock.rawValue
    for write in rows.writes {
      table.append(write)
      table.markAcknowledged(write.version.time)
      deliveries.add(write)
    }
  }

  var isListed: Bool { admission.listing != nil }
  var isDrained: Bool { requests.isEmpty && log.isApplied }

  /// Whether `finishTurn` has work. It is `mutating` only to avoid a copy of the holder.
  mutating func hasWork() -> Bool { deliveries.isDue || !requests.isEmpty }

  mutating func update(_ map: ClusterMap, own: NodeID) {
    if let entry = admission.update(map, own: own, directoryID: directoryID) { log.append(entry) }
    requests.replication = Int(map.replication)
    deliveries.update(map)
  }

  mutating func request(
    _ request: APRequest, as call: APCall, using shared: inout APSharedState,
    given status: NodeStatus
  ) throws(Failure) {
    switch admission.state {
    case .open: try requests.admit(request, as: call, beside: table, using: &shared, given: status)
    case .opening: throw HolderRefusals.opening(status.node, awaiting: admission.unconfirmed)
    case .off, .closing, .unknown: throw HolderRefusals.closed(status.node)
    }
  }

  // MARK: Messages

  /// `applied` is the epoch of the oldest map that a worker of this node may be using.
  func announced(by node: NodeID, applied: Epoch, using shared: inout APSharedState) {
    let clock = max(shared.clocks.hybrid.time, shared.clocks.otherWorkersTime)
    shared.send(.confirm(min(admission.durable, applied), clock: clock), to: node)
  }

  mutating func confirmed(
    _ epoch: Epoch, clock: HybridTime, by node: NodeID, using shared: inout APSharedState
  ) {
    guard shared.clocks.observe(clock) else { return }
    admission.confirmed(epoch, by: node)
  }

  func queried(by node: NodeID, clock: HybridTime, using shared: inout APSharedState) {
    guard let listing = admission.listing else { return }
    // A slow or idle clock would hold back the stable times.
    _ = shared.clocks.observe(clock)
    var mark = shared.clocks.hybrid.mark
    if let oldest = table.oldest { mark = min(mark, HybridTime(oldest.rawValue - 1)) }
    shared.send(.mark(listing: listing.epoch, mark), to: node)
  }

  mutating func delivered(
    _ version: Version, _ result: HolderMessage.DeliveryResult, by node: NodeID,
    using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) {
    let isRefused = result == .refused
    guard let write = table[version.time]?.write, write.version == version,
      !isRefused || table[version.time]?.isAcknowledged == false,
      deliveries.finish(write, on: node, isRefused: isRefused, now: shared.now.instant)
    else { return }
    if isRefused { return release(version.time, refusing: requests.takeCaller(of: version.time)) }
    guard result == .late else {
      acknowledge(write, storedOn: [node], using: &shared, into: &outputs)
      return release(version.time)
    }
    abandon(write, into: &outputs)
    guard discardsLateWrites else {
      table.markLate(version.time)
      if table.late == 1, let alarm { outputs.events.append(.note(.error, alarm.message)) }
      return
    }
    discarded += 1
    release(version.time)
    let text = "discarded a late held write of keyspace \(write.record.name.keyspace.rawValue)"
    outputs.events.append(.note(.warning, text))
  }

  /// A refusal waits until the removal is durable, because a restart would deliver the write.
  private mutating func release(_ time: HybridTime, refusing caller: Caller? = nil) {
    log.append(.release(time), then: .released(time, refusing: caller))
  }

  private mutating func acknowledge(
    _ write: HeldWrite, storedOn nodes: [NodeID], using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    guard let caller = requests.takeCaller(of: write.version.time) else { return }
    if nodes.isEmpty {
      table.markAcknowledged(write.version.time)
      generation = max(generation + 1, write.version.time.rawValue)
    }
    let receipt = APReceipt(
      level: .one, node: write.version.replica.node, partition: write.partition,
      version: write.version, clock: shared.clocks.read(), responders: nodes)
    outputs.reply(caller, .stored(receipt))
  }

  private mutating func abandon(_ write: HeldWrite, into outputs: inout NodeOutputs) {
    guard let caller = requests.takeCaller(of: write.version.time) else { return }
    outputs.fail(caller, HolderRefusals.undelivered(write.version.replica.node))
  }

  // MARK: Log

  mutating func append(ceiling: HybridTime) { log.append(.ceiling(ceiling)) }

  mutating func flush(into batch: inout LogBatch, fragmentBytes: Int) {
    log.flush(into: &batch, fragmentBytes: fragmentBytes)
  }

  mutating func persisted(
    through sequence: UInt64, end: LogPosition, using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    if let ceiling = log.takeCeiling(through: sequence) { shared.clocks.ceilingDurable(ceiling) }
    let batches = log.persisted(sequence)
    guard !batches.isEmpty else { return }
    outputs.apply(batches, of: .holder, end: log.releasableEnd(durableTo: end))
  }

  mutating func applied(
    _ result: APStatus, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    admission.durable = result.joined
    _ = log.applied(result.sequence)
    while let action = log.nextDueAction() {
      if case .released(let time, let caller) = action {
        table.remove(time)
        if let caller { outputs.fail(caller, HolderRefusals.tooManySiblings) }
      }
      guard case .held(let time) = action, let write = table[time]?.write else { continue }
      deliveries.add(write)
      if !deliveries.hasConnectedReplica(for: write, given: status) {
        acknowledge(write, storedOn: [], using: &shared, into: &outputs)
      } else {
        requests.awaitDelivery(of: time)
      }
    }
  }

  // MARK: Timers

  mutating func tick(
    using shared: inout APSharedState, given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let now = shared.now.instant
    if let current = shared.keyspaces.dropped, current != dropped {
      dropped = current
      discardDropped(into: &outputs)
    }
    for time in requests.takeOverdue(now: now) {
      guard let write = table[time]?.write else { continue }
      acknowledge(write, storedOn: [], using: &shared, into: &outputs)
    }
    deliveries.tick()
    if let entry = admission.open(clock: shared.clocks.hybrid.time) {
      log.append(entry)
      requests.opened(at: shared.clocks.hybrid.time)
    }
    guard let listing = admission.listing, now >= repeatAt else { return }
    repeatAt = now + Self.repeatInterval
    for node in admission.unconfirmed { shared.send(.announce, to: node) }
    guard listing.isClosing, admission.isDurable, table.isEmpty else { return }
    // The leader of the meta group unlists the holder.
    for member in status.peers.members {
      shared.send(.closed(listing: listing.epoch), to: member.node)
    }
  }

  private mutating func discardDropped(into outputs: inout NodeOutputs) {
    let times = table.times { dropped.contains($0.record.name.keyspace) }
    guard !times.isEmpty else { return }
    for time in times {
      if let write = table[time]?.write { abandon(write, into: &outputs) }
      release(time)
    }
    discarded += UInt64(times.count)
    let ids = Set(times.compactMap { table[$0]?.write.record.name.keyspace.rawValue })
    let text =
      "discarded the held writes of dropped or replaced keyspaces (writes: \(times.count); "
      + "keyspace IDs: \(ids.sorted().map(String.init).joined(separator: ", ")))"
    outputs.events.append(.note(.warning, text))
  }

  mutating func finishTurn(
    using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    let replica = admission.state == .open ? admission.listing?.replica : nil
    while let write = requests.nextVersioned(
      as: replica, beside: table, using: &shared, given: status, into: &outputs)
    {
      table.append(write)
      log.append(.hold(write), then: .held(write.version.time))
      guard HolderFault.acknowledgedUnsynced.isPlanted else { continue }
      acknowledge(write, storedOn: [], using: &shared, into: &outputs)
    }
    if deliveries.isDue { deliveries.send(from: table, using: &shared, given: status) }
  }

  // MARK: Status

  var alarm: Alarm? {
    guard table.late > 0 else { return nil }
    return Alarm(
      .lateHeldWrites,
      "the replicas refused held writes as too old (\(table.late)): stop this node, save them "
        + "with 'kvnode export', and start it once with --discard-late-writes")
  }

  /// Returns `nil` if there is nothing to report.
  func report(now: HybridTime) -> HolderReport? {
    guard isListed || !table.isEmpty || discarded > 0 else { return nil }
    var report = HolderReport()
    report.state = admission.state
    report.writes = UInt64(table.acknowledged)
    report.bytes = UInt64(table.bytes)
    report.limitBytes = UInt64(requests.limitBytes)
    report.ageMilliseconds = now.milliseconds - min(now, table.oldest ?? now).milliseconds
    report.late = UInt64(table.late)
    report.discarded = discarded
    report.generation = generation
    report.unconfirmed = admission.unconfirmed
    return report
  }
}
