internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// The clients' side of a holder. It checks each request, gives it a version and replies to it.
///
/// A reply waits briefly for the delivery, so a client sees a held write only if the replicas do
/// not respond.
struct HeldRequests: Sendable {
  /// How long a reply waits for a replica that is connected.
  private static let deliveryWait = TimeAmount.milliseconds(250)

  private struct Unversioned: Sendable {
    let request: APRequest
    let call: APCall
    let name: KeyName
    let value: Bytes?
    let context: VersionContext?

    var bytes: Int {
      HeldTable.overheadBytes + name.key.count + (value?.count ?? 0)
        + (request.terms.context?.count ?? 0)
    }
  }

  let limitBytes: Int
  var replication = 1
  /// These wait for the clock's ceiling.
  private var unversioned = RingQueue<Unversioned>(limit: .max)
  private var unversionedBytes = 0
  private var assigned: AssignedVersions
  /// The callers of the appended writes. Used only for lookups.
  private var callers: [HybridTime: (caller: Caller, replyBy: Instant)] = [:]
  /// The durable writes whose replies may still wait for a delivery.
  private var delivering: [HybridTime] = []

  init(limitBytes: Int, since: HybridTime) {
    self.limitBytes = limitBytes
    assigned = AssignedVersions(since: since)
  }

  /// Keeps later siblings from claiming versions up to `time`. A restored backup can have such
  /// versions from a holder with the same ID.
  mutating func opened(at time: HybridTime) { assigned = AssignedVersions(since: time) }

  var isEmpty: Bool { unversioned.isEmpty && callers.isEmpty }

  /// Queues a write, if the node passes a coordinator's checks and has room for it.
  mutating func admit(
    _ request: APRequest, as call: APCall, beside table: borrowing HeldTable,
    using shared: inout APSharedState, given status: NodeStatus
  ) throws(Failure) {
    guard case .write(let name, let value) = request.body else {
      preconditionFailure("only a write can be held, but got \(request.body)")
    }
    let node = status.node
    guard shared.clocks.hybrid.followsPhysical else { throw APRefusals.clockNotValidated(node) }
    if let reason = shared.clocks.problem { throw APRefusals.quarantined(node, reason) }
    if let seen = request.terms.clock, !shared.clocks.observe(client: seen) {
      throw WriteReadiness.clockAhead(seen, using: shared, given: status)
    }
    guard !status.disk.isFull else { throw HolderRefusals.diskFull(node) }
    guard !status.isDiskStalled else { throw Refusals.slowDisk(on: node, syncTime: nil) }
    guard !status.isLogFull, !status.isUnderPressure,
      unversioned.count + callers.count < APLimits.operations
    else { throw status.overloaded("the log or the state store") }
    let context = try WriteReadiness.context(of: request, for: name, using: &shared, given: status)
    let write = Unversioned(
      request: request, call: call, name: name, value: value, context: context)
    guard table.bytes + unversionedBytes + write.bytes <= limitBytes else {
      throw HolderRefusals.full(node, limitBytes: limitBytes)
    }
    unversioned.append(write)
    unversionedBytes += write.bytes
  }

  /// Returns the next write that has got its version. `replica` is `nil` unless the holder is open.
  mutating func nextVersioned(
    as replica: ReplicaID?, beside table: borrowing HeldTable, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) -> HeldWrite? {
    while let next = unversioned.first {
      var write: HeldWrite?
      do throws(Failure) {
        guard let replica else { throw HolderRefusals.closed(status.node) }
        try check(next, beside: table, using: shared)
        guard let time = shared.clocks.assignTimestamp() else { return nil }
        write = finish(next, as: Version(time: time, replica: replica), using: &shared)
      } catch {
        outputs.fail(next.call.caller, error)
      }
      _ = unversioned.popFirst()
      unversionedBytes -= next.bytes
      if let write { return write }
    }
    return nil
  }

  private func check(
    _ write: Unversioned, beside table: borrowing HeldTable, using shared: borrowing APSharedState
  ) throws(Failure) {
    guard shared.now.instant < write.request.deadline else { throw Refusals.expired }
    let keyspace = write.name.keyspace
    if shared.keyspaces.isDropped(keyspace) { throw Refusals.dropped(keyspace) }
    guard write.request.settings.conflict == .siblings, let bytes = write.value?.count else {
      return
    }
    let limit = MapLimits.siblingBytes(ofReplicas: replication)
    guard bytes <= limit else { throw APRefusals.siblingTooLong(bytes, limit, replication) }
    let held = table.siblings(of: write.name)
    guard held.count < shared.limits.siblings, held.bytes + bytes <= limit else {
      throw APRefusals.tooManySiblings(held.count, limits: (shared.limits.siblings, limit))
    }
  }

  private mutating func finish(
    _ write: Unversioned, as version: Version, using shared: inout APSharedState
  ) -> HeldWrite {
    let now = shared.now.instant
    let wait = min(
      Self.deliveryWait, .microseconds((write.request.deadline - now).microseconds / 2))
    callers[version.time] = (write.call.caller, now + wait)
    // A held write must not keep its connection's receive buffer alive.
    let written = VersionedValue(
      version, write.value?.detached(),
      expiry: write.request.expiry(from: shared.clocks.expiryTime()))
    var record = APRecord(.lastWriteWins, live: [written])
    if write.request.settings.conflict == .siblings {
      if HolderFault.claimCoversEarlier.isPlanted { assigned = AssignedVersions(since: .zero) }
      let before = assigned.recordAssignment(write.name, version.time, stable: .zero)
      record = APRecord(sibling: written, claimingAfter: before, context: write.context)
    }
    return HeldWrite(
      KeyedRecord(write.name.detached(), record), in: write.call.partition, version: version,
      stableTime: write.context?.stableTime ?? .zero)
  }

  // MARK: Replies

  mutating func awaitDelivery(of time: HybridTime) { delivering.append(time) }

  /// Returns the durable writes whose replies must not wait any longer.
  mutating func takeOverdue(now: Instant) -> [HybridTime] {
    let waiting = delivering.compactMap { time in callers[time].map { (time, $0.replyBy) } }
    delivering = waiting.filter { $1 > now }.map(\.0)
    return waiting.filter { $1 <= now }.map(\.0)
  }

  mutating func takeCaller(of time: HybridTime) -> Caller? {
    callers.removeValue(forKey: time)?.caller
  }
}
