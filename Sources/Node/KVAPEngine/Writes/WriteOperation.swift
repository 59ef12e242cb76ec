internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// The state of one write that this replica coordinates.
///
/// Each step of a write is one `mutating` method, so that it runs in place in the `PendingTable`.
struct WriteOperation: Sendable {
  /// After this time, an unacknowledged update is resent, or hinted if the client has its reply.
  static let acknowledgementTimeout = TimeAmount.seconds(1)
  /// Delay before a write is sent again to a replica that was overloaded.
  private static let overloadRetryDelay = TimeAmount.milliseconds(150)

  /// The next step of a write that has no version yet.
  enum Readiness {
    case wait
    /// The reserved version is too old: replicas reject updates at or below their write fence.
    case abandon
    case reserve(Version)
    case send(Version)
  }

  enum Phase: Equatable, Sendable {
    /// Waiting for the local record, or for `APRequest.precedingRead`.
    case counting
    /// Waiting for a quorum of clock readings taken after the write arrived.
    case awaitsClocks(round: UInt64)
    /// Waiting for the local clock to assign a timestamp, or for enough replicas to have capacity.
    case awaitsTime
    case sent
  }

  let request: APRequest
  let name: KeyName
  /// The value to write, or `nil` for a delete.
  let value: Bytes?
  var context: VersionContext?
  /// The counter that a delete has read.
  var counter: MergeableCounter?
  /// See `APReceipt.result`.
  var result: Int64?
  /// Expired siblings that the write supersedes to make room for its value.
  var evicted = SeenVersions()
  let needed: Int
  /// The epoch of the replica set whose clocks the write waits for. See `QuorumSet.quorumEpoch`.
  var quorumEpoch: Epoch
  /// The start of the clock query timeout: the write's arrival, or the end of its sibling count.
  var startedAt: Instant
  /// The waiting client, or `nil` once the reply has been sent.
  var caller: Requester?
  var phase: Phase
  var version = Version.zero
  var sentAt = Instant.zero
  /// When to retransmit `update` to the replicas that have not responded.
  var retransmitAt = Instant.distantFuture
  var update: APMessage.Body?
  /// Replicas that were sent the update. It counts as in flight to each of them until that replica
  /// stores or refuses it, or the write is closed.
  var sentTo = ReplicaList()
  /// Replicas that have acknowledged the write. They have stored it durably, unless the keyspace
  /// syncs periodically.
  var stored = ReplicaList()
  /// Replicas that were not sent the update or rejected it.
  var missing: [ReplicaID] = []
  /// The replicas that were skipped when the update was first sent. Their hints are stored in the
  /// same log entry as the coordinator's own copy of the write.
  var hinted: [ReplicaID] = []
  /// Replicas that were overloaded. They are sent the update again at `retryAt` if the client is
  /// still waiting.
  var overloaded: [ReplicaID] = []
  var retryAt = Instant.distantFuture
  /// Whether the write is durable on the coordinator, so that a crash of this node cannot erase it.
  var isDurable = false
  var bytes = 0

  var wasSent: Bool { version > .zero }
  var awaitsClocks: Bool { if case .awaitsClocks = phase { true } else { false } }
  /// Approximate memory used while the write waits for its version, in bytes.
  var requestBytes: Int { Self.requestBytes(name, value) }
  var addsSibling: Bool { Self.addsSibling(request, value) }

  /// Most writes are too young for any timer. It is `mutating` only to avoid a copy of the write.
  mutating func needsTick(now: Instant) -> Bool {
    !wasSent || awaitsClocks
      || now >= min(request.deadline, retryAt, retransmitAt, sentAt + Self.acknowledgementTimeout)
  }

  static func requestBytes(_ name: KeyName, _ value: Bytes?) -> Int {
    256 + name.key.count + (value?.count ?? 0)
  }

  static func addsSibling(_ request: APRequest, _ value: Bytes?) -> Bool {
    guard request.settings.conflict == .siblings, value != nil else { return false }
    return if case .held(_, let mayRefuse) = request.versioning { mayRefuse } else { true }
  }

  @inline(__always)
  func hasResponded(_ replica: ReplicaID) -> Bool {
    stored.contains(replica) || missing.contains(replica)
  }

  /// Continues an increment after the read of the local record.
  mutating func read(
    _ stored: ReadResponse, recordingIn counters: inout OpenCounters, in set: QuorumSet,
    using shared: inout APSharedState
  ) {
    counters.merge(stored, of: name)
    startedAt = shared.now.instant
    phase = WriteReadiness.firstPhase(of: request, in: set, using: &shared)
  }

  /// Continues after `APRequest.precedingRead`.
  mutating func read(_ found: ReadResponse, in set: QuorumSet, using shared: inout APSharedState) {
    result = found.record.visibleValues(at: shared.clocks.expiryTime()).isEmpty ? 0 : 1
    if found.record.policy == .counter {
      counter = found.record.counter
    } else {
      context = VersionContext(found.record, stableTime: found.stable)
    }
    startedAt = shared.now.instant
    // The responses to the read have carried the replicas' clocks.
    let hasClocks: Bool = WriteReadiness.clockLevel(of: request, using: shared) == request.level
    phase =
      hasClocks ? .awaitsTime : WriteReadiness.firstPhase(of: request, in: set, using: &shared)
  }

  /// Assigns the write's version if it has the clock readings and the replicas that it needs.
  mutating func prepare(
    fence: HybridTime, in set: QuorumSet, using shared: inout APSharedState,
    given status: NodeStatus
  ) -> Readiness {
    if let version = request.versioning.given, version.time <= fence { return .abandon }
    if case .counting = phase { return .wait }
    // The replica set changed. Query the clocks again, because the latest write may be stored only
    // on the new replicas.
    guard quorumEpoch == set.quorumEpoch else {
      quorumEpoch = set.quorumEpoch
      phase = WriteReadiness.firstPhase(of: request, in: set, using: &shared)
      return .wait
    }
    if case .awaitsClocks(let round) = phase {
      let hasClocks = set.isMet(WriteReadiness.clockLevel(of: request, using: shared)) {
        $0 == set.own || shared.clockRounds.hasResponded(round, $0.node)
      }
      guard hasClocks else { return .wait }
      phase = .awaitsTime
    }
    // A write that is sent to too few replicas would be left partially applied.
    let hasReplicas = set.isMet(request.level) {
      $0 == set.own || WriteReadiness.isAvailable($0, among: status.peers, using: shared)
    }
    guard hasReplicas else {
      shared.inFlight.blockWrite()
      return .wait
    }
    guard let version = WriteReadiness.version(for: request, in: set, using: &shared) else {
      return .wait
    }
    return if case .reserve = request.versioning { .reserve(version) } else { .send(version) }
  }

  /// Gives the write its version, and returns the update that `send` must get next. `stable` is the
  /// local replica's stable time.
  @inline(__always)
  mutating func assign(
    _ version: Version, as number: UInt64, stable: HybridTime,
    recordingIn builder: inout UpdateBuilder, using shared: inout APSharedState
  ) throws(Failure) -> ReplicaUpdate {
    let current = phase
    requireInvariant(
      current == .awaitsTime, "write \(number) got version \(version) in phase \(current)")
    let record: KeyedRecord
    var seenThrough: HybridTime = context?.stableTime ?? .zero
    if case .held(let write, _) = request.versioning {
      record = write.record
    } else {
      let own: APRecord = try builder.record(
        of: &self, as: version, stable: stable, from: shared.clocks.expiryTime(),
        runMilliseconds: shared.limits.counterRunMilliseconds)
      record = KeyedRecord(name, own)
    }
    if MergeableFault.removeByTime.isPlanted, record.record.policy == .set, value == nil {
      seenThrough = version.time
    }
    shared.usage.waitingWriteBytes.release(requestBytes)
    self.version = version
    return ReplicaUpdate(
      operation: number, record: record, stableTime: seenThrough,
      isPeriodic: request.settings.isPeriodic)
  }

  /// Sends the write to the available replicas, and appends it to the local log.
  mutating func send(
    _ own: ReplicaUpdate, on local: inout LocalReplica, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let set = local.set
    phase = .sent
    sentAt = shared.now.instant
    retransmitAt = sentAt + Self.acknowledgementTimeout
    bytes = 64 + (value?.count ?? 0)
    let update = APMessage.Body.update(
      operation: own.operation, own.record, stableTime: own.stableTime, isPeriodic: own.isPeriodic)
    let maySkip: Bool = status.disk.isAnyFull || !status.peers.network.congestedLinks.isEmpty
    let skipped =
      maySkip && value != nil
      ? WriteReadiness.skippedReplicas(at: request.level, in: set, using: &shared, given: status)
      : []
    for replica in set.others {
      if WriteReadiness.isAvailable(replica, among: status.peers, using: shared),
        !skipped.contains(replica)
      {
        shared.inFlight.sent(bytes, to: replica.node)
        sentTo.append(replica)
        local.send(update, to: replica, using: &shared, given: status, into: &outputs)
      } else {
        missing.append(replica)
      }
    }
    self.update = update
    hinted = missing
    if own.isPeriodic { stored.append(set.own) }
    local.store(own: own, hinting: hinted)
    replyIfDecided(for: local.partition, in: set, using: &shared, into: &outputs)
  }

  /// Makes a retransmission due. It includes the skipped replicas, which the new quorum may need.
  mutating func epochChanged() {
    retransmitAt = .zero
    guard caller != nil else { return }
    missing = missing.filter(sentTo.contains)
  }

  // MARK: Acknowledgements

  /// Records a replica's response. Returns false for a duplicate, which a resent update can cause.
  mutating func record(
    _ answer: APMessage.UpdateResult, by replica: ReplicaID, using shared: inout APSharedState
  ) -> Bool {
    guard !hasResponded(replica) else { return false }
    switch answer {
    case .stored: stored.append(replica)
    case .refused: missing.append(replica)
    case .overloaded:
      // The coordinator retries, because a client cannot safely retry a partial write. The bytes
      // stay counted as in flight, which holds back new writes before they get a version.
      guard !overloaded.contains(replica) else { return false }
      overloaded.append(replica)
      retryAt = shared.now.instant + Self.overloadRetryDelay
    }
    if answer != .overloaded { shared.inFlight.acknowledged(bytes, by: replica.node) }
    return true
  }

  mutating func storedLocally(
    _ number: UInt64, own: ReplicaID, updating siblings: inout PendingSiblings,
    _ counters: inout OpenCounters
  ) {
    let current = phase
    let wasDurable = isDurable
    requireInvariant(
      current == .sent && !wasDurable,
      "write \(number) was stored in phase \(current), with isDurable \(wasDurable)")
    isDurable = true
    if addsSibling { siblings.applied(number, name) }
    if request.isIncrement { counters.close(name) }
    if !stored.contains(own) { stored.prepend(own) }
    if APEngineFault.hintCountedAsCopy.isPlanted {
      for replica in hinted { stored.append(replica) }
    }
  }

  /// Replies to the client if the consistency level is met or can no longer be met.
  mutating func replyIfDecided(
    for partition: PartitionID, in set: QuorumSet, using shared: inout APSharedState,
    into outputs: inout NodeOutputs
  ) {
    guard let caller else { return }
    if set.isMet(request.level, counting: { stored.contains($0) }) {
      // The client's next read at `one` must find the write here, unless this node's disk hangs.
      if request.level == .one, !stored.contains(set.own),
        shared.now.instant < sentAt + Self.acknowledgementTimeout
      {
        return
      }
      shared.hintTurns.noteWrite(latency: shared.now.instant - startedAt)
      let clock = shared.clocks.read()
      shared.reply(to: caller, with: .stored(receipt(partition, set, clock: clock)), into: &outputs)
      self.caller = nil
    } else if !set.canBeMetWithout(missing, at: request.level) || isComplete(in: set) {
      shared.fail(
        caller, with: APRefusals.levelNotMet(partition, stored.count, needed), into: &outputs)
      self.caller = nil
    }
  }

  @inline(__always)
  func receipt(_ partition: PartitionID, _ set: QuorumSet, clock: HybridTime) -> APReceipt {
    var receipt = APReceipt(
      level: request.level, node: set.own.node, partition: partition, version: version,
      clock: clock, responders: stored.map(\.node), isSynced: !request.settings.isPeriodic)
    receipt.result = result
    return receipt
  }

  /// Whether the write is durable locally and no further response is expected.
  mutating func isComplete(in set: QuorumSet) -> Bool {
    guard isDurable else { return false }
    for replica in set.replicas where !hasResponded(replica) {
      guard caller == nil, overloaded.contains(replica) else { return false }
    }
    return true
  }

  /// Releases the bytes in flight, and stores a hint for each replica that lacks both the write and
  /// a hint.
  mutating func close(on local: inout LocalReplica, using shared: inout APSharedState) {
    let written = version
    requireInvariant(isDurable, "closing the write of \(written) before it is durable")
    for replica in sentTo where !hasResponded(replica) {
      if APEngineFault.updateCountedForever.isPlanted { break }
      shared.inFlight.acknowledged(bytes, by: replica.node)
    }
    for replica in local.set.others where !stored.contains(replica) && !hinted.contains(replica) {
      local.append(.hint(replica, [name]))
    }
  }
}
