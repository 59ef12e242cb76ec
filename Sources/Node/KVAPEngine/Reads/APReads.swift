internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Coordinates the gets, multi-gets and scans of one ap replica. Each read queries the local state
/// first, and then other replicas until its consistency level is met.
struct APReads: Sendable {
  private(set) var keys: PendingTable<ReadOperation>
  private(set) var groups: PendingTable<MultiGetOperation>
  private var scans: PendingTable<ScanOperation>
  /// Lost records that reads have detected, to be reported to the operator.
  private var losses = LostRecords()
  /// The epoch in which the partition's quorum requirements last changed. Reads that started in an
  /// earlier epoch fail and must be retried, because their responses may miss writes that only the
  /// current replicas have.
  var quorumEpoch = Epoch(0)
  /// A moving average over the reads that their first request has completed. If all replicas are
  /// distant or overloaded, further requests would only double the traffic. If only the first one
  /// is slow, those requests win, and this time stays low.
  private var usualLatency: (read: TimeAmount, scan: TimeAmount) = (.zero, .zero)

  /// The results of the reads that precede writes. `APReplica` passes them on in each iteration.
  var forWrites: [(write: UInt64, result: Result<ReadResponse, Failure>)] = []

  init(_ random: inout SeededRandom) {
    keys = PendingTable(&random)
    groups = PendingTable(&random)
    scans = PendingTable(&random)
  }

  var isEmpty: Bool { keys.isEmpty && scans.isEmpty }
  /// Whether the tables lack room for one more request, assuming a multi-get of maximum size.
  var isFull: Bool {
    keys.count + Limits.multiGetKeys >= APLimits.operations || groups.isFull || scans.isFull
  }

  /// The memory and other resources that this replica's pending reads hold.
  var usage: ResourceUsage {
    var usage = ResourceUsage()
    for number in groups.numbers {
      if let group = groups[number] { usage.addKeys(group.unrequested, of: group.caller) }
    }
    for number in keys.numbers { usage.heldReadBytes.add(keys[number]?.heldBytes ?? 0) }
    for number in scans.numbers { usage.heldReadBytes.add(scans[number]?.heldBytes ?? 0) }
    return usage
  }

  /// Starts a read by querying the local replica.
  mutating func begin(
    _ request: APRequest, for caller: Requester, on local: inout LocalReplica,
    using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) {
    let own = local.set.own
    let now = shared.now.instant
    let quorum = ReadQuorum(
      needed: local.set.needed(request.level), epoch: quorumEpoch, startedAt: now)
    var client = caller.readingClient(until: request.deadline, isHeld: quorum.needed > 1)
    switch request.body {
    case .write, .repair: break
    case .read(let name):
      let (query, purpose) = startKey(
        name, of: request, quorum: quorum, for: .client(caller), at: own)
      local.submit(query, for: purpose, of: client, using: &shared, into: &outputs)
    case .multiGet(let names):
      let group = groups.insert(
        MultiGetOperation(caller: caller, request: request, names: names, needed: quorum.needed))
      shared.usage.addKeys(names.count, of: caller)
      for _ in 0..<MultiGetOperation.keysAtOnce {
        let next = startNextKey(of: group, at: own, now: now, counting: &shared.usage)
        guard let (query, purpose) = next else { break }
        local.submit(query, for: purpose, of: client, using: &shared, into: &outputs)
      }
    case .scan(let range, let keysOnly, let merged):
      client?.mergedPage = merged
      let scan = scans.insert(
        ScanOperation(
          request: request, range: range, keysOnly: keysOnly, quorum: quorum, caller: caller))
      let purpose = QueryPurpose.page(operation: scan, to: own)
      local.submit(.page(range), for: purpose, of: client, using: &shared, into: &outputs)
    }
  }

  /// Starts the `precedingRead` of a write.
  mutating func begin(
    _ request: APRequest, forWrite number: UInt64, on local: inout LocalReplica,
    using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) {
    guard case .read(let name) = request.body else { return }
    let quorum = ReadQuorum(
      needed: local.set.needed(request.level), epoch: quorumEpoch, startedAt: shared.now.instant)
    let (query, purpose) = startKey(
      name, of: request, quorum: quorum, for: .write(number), at: local.set.own)
    local.submit(query, for: purpose, using: &shared, into: &outputs)
  }

  /// Returns the query for the next key of a multi-get, or `nil` if no key is left or the multi-get
  /// has already finished.
  private mutating func startNextKey(
    of number: UInt64, at own: ReplicaID, now: Instant, counting usage: inout ResourceUsage
  ) -> (APQuery, QueryPurpose)? {
    guard let position = groups[number]?.next(), let group = groups[number] else { return nil }
    usage.releaseKeys(1, of: group.caller)
    let quorum = ReadQuorum(needed: group.needed, epoch: quorumEpoch, startedAt: now)
    return startKey(
      group.names[position], of: group.request, quorum: quorum,
      for: .part(of: number, position: position), at: own)
  }

  private mutating func startKey(
    _ name: KeyName, of request: APRequest, quorum: ReadQuorum,
    for caller: ReadOperation.ReadCaller, at own: ReplicaID
  ) -> (APQuery, QueryPurpose) {
    let number = keys.insert(ReadOperation(request, of: name, quorum: quorum, caller: caller))
    let query = APQuery.record(name, request.settings.conflict)
    return (query, .read(operation: number, to: own, known: .zero))
  }

  // MARK: Responses

  /// Handles a replica's record, and sends the requests, the read repair or the reply that follow.
  mutating func responded(
    _ answer: ReadOperation.Answer, on local: inout LocalReplica, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let number = answer.operation
    let set = local.set
    if let result = keys[number]?.match(answer, at: shared.clocks.expiryTime(), set) {
      if answer.replica != set.own,
        let age = keys[number]?.age(ifFirstAsked: answer.replica, now: shared.now.instant)
      {
        Self.average(&usualLatency.read, with: age)
      }
      return finish(number, with: result, on: &local, using: &shared, into: &outputs)
    }
    var next = keys[number]?.responded(
      answer, in: set, peers: status.peers, counting: &shared.usage, reportingTo: &losses)
    local.report(&losses, now: shared.now.instant, into: &outputs)
    if APEngineFault.readWithoutWriteBack.isPlanted { skipRepair(of: number, set, &next) }
    if let next {
      for replica in next.replicas {
        let recipient = Recipient(replica, dataAsOf: next.stable)
        local.send(next.body, to: recipient, using: &shared, given: status, into: &outputs)
      }
    }
    finish(number, on: &local, using: &shared, given: status, into: &outputs)
  }

  /// See `ScanOperation.end(at:)`.
  mutating func end(scan number: UInt64, at boundary: Bytes) { scans[number]?.end(at: boundary) }

  /// Handles a replica's page of a scan and returns the requests to send next.
  mutating func add(
    _ page: ScanOperation.Page, to number: UInt64, in set: QuorumSet, peers: borrowing PeerTable,
    counting usage: inout ResourceUsage
  ) -> [(APMessage.Body, ReplicaID)] {
    guard scans[number]?.status().quorum.epoch == quorumEpoch else { return [] }
    usage.heldReadBytes.add(scans[number]?.add(page) ?? 0)
    guard page.replica == set.own else { return [] }
    return scans[number]?.queryOthers(for: number, in: set, peers: peers) ?? []
  }

  mutating func repairAcknowledged(for number: UInt64, by replica: ReplicaID, clock: HybridTime) {
    keys[number]?.merge?.repairAcknowledged(replica)
    scans[number]?.repairAcknowledged(replica, clock: clock)
  }

  /// Planted fault: treats a read repair as complete without sending it.
  private mutating func skipRepair(
    of number: UInt64, _ set: QuorumSet, _ message: inout Multicast?
  ) {
    for replica in set.replicas { keys[number]?.merge?.repairAcknowledged(replica) }
    if case .merge = message?.body { message = nil }
  }

  // MARK: Completion

  /// Finishes the read or the scan if it is complete.
  mutating func finish(
    _ number: UInt64, on local: inout LocalReplica, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    let set = local.set
    let time = shared.clocks.expiryTime()
    guard !scans.isEmpty, scans[number]?.status().quorum.epoch == quorumEpoch else {
      guard let result = keys[number]?.mergedResult(at: time, set) else { return }
      return finish(number, with: result, on: &local, using: &shared, into: &outputs)
    }
    guard let (found, more) = scans[number]?.result(at: time, set), let scan = scans.remove(number)
    else {
      let delay: TimeAmount = status.peers.network.delay
      let repairs = scans[number]?.dueRepairs(number, delay: delay, now: shared.now.instant) ?? []
      return local.execute(repairs, using: &shared, given: status, into: &outputs)
    }
    shared.usage.heldReadBytes.release(scan.heldBytes)
    if scan.hasFirstAskedResponded {
      Self.average(&usualLatency.scan, with: shared.now.instant - scan.quorum.startedAt)
    }
    let receipt = APReceipt(
      level: scan.request.level, node: set.own.node, partition: local.partition, version: .zero,
      clock: shared.clocks.read(), responders: scan.responders.map(\.node))
    shared.reply(to: scan.caller, with: .keyPage(found, more: more, receipt), into: &outputs)
  }

  /// Removes the read of a key, and replies or continues its multi-get.
  private mutating func finish(
    _ number: UInt64, with result: FinishedRead, on local: inout LocalReplica,
    using shared: inout APSharedState, into outputs: inout NodeOutputs
  ) {
    keys.discard(number)
    shared.usage.heldReadBytes.release(result.heldBytes)
    let own = local.set.own
    let partition = local.partition
    let clock = shared.clocks.read()
    switch result.caller {
    case .client(let caller):
      let receipt = APReceipt(
        level: result.level, node: own.node, partition: partition, version: result.version,
        clock: clock, responders: result.responders, repaired: result.repaired)
      shared.reply(to: caller, with: .values(result.found, receipt), into: &outputs)
    case .write(let number):
      if let response: ReadResponse = result.response {
        forWrites.append((number, .success(response)))
      }
    case .part(let number, let position):
      groups[number]?.add(result, at: position)
      guard let caller = groups[number]?.caller else { return }
      let reply = groups[number]?.reply {
        APReceipt(
          level: result.level, node: own.node, partition: partition, version: .zero, clock: clock,
          responders: $0)
      }
      if let reply {
        remove(group: number, counting: &shared.usage)
        return shared.reply(to: caller, with: reply, into: &outputs)
      }
      let next = startNextKey(of: number, at: own, now: shared.now.instant, counting: &shared.usage)
      guard let (query, purpose) = next else { return }
      // The next key of a multi-get reuses the capacity that the previous key released.
      let client = caller.readingClient(until: .distantFuture, isHeld: false)
      local.submit(query, for: purpose, of: client, using: &shared, into: &outputs)
    }
  }

  @discardableResult
  private mutating func remove(
    group number: UInt64, counting usage: inout ResourceUsage
  ) -> Requester? {
    guard let group = groups.remove(number) else { return nil }
    usage.releaseKeys(group.unrequested, of: group.caller)
    return group.caller
  }

  /// Drops the callers' reads, releases their resources and returns their callers. Responses that
  /// arrive later match no read.
  mutating func cancel(_ callers: AbandonedRequests, counting usage: inout ResourceUsage)
    -> [Caller]
  {
    var found: [Caller] = []
    func take(_ requester: Requester?) -> Bool {
      guard case .client(let caller)? = requester, callers.contains(caller) else { return false }
      found.append(caller)
      return true
    }
    for number in scans.numbers where take(scans[number]?.caller) {
      usage.heldReadBytes.release(scans.remove(number)?.heldBytes ?? 0)
    }
    for number in groups.numbers where take(groups[number]?.caller) {
      remove(group: number, counting: &usage)
    }
    for number in keys.numbers {
      switch keys[number]?.caller {
      case .client(let requester)? where take(requester): break
      case .part(let group, _)? where groups[group] == nil: break
      default: continue
      }
      usage.heldReadBytes.release(keys.remove(number)?.heldBytes ?? 0)
    }
    return found
  }

  // MARK: Timeouts

  mutating func tick(
    on local: inout LocalReplica, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    let keyspaces = shared.keyspaces
    let (actions, failures) = handleTimeouts(
      on: local, keyspaces, peers: status.peers, now: shared.now.instant, counting: &shared.usage)
    local.execute(actions, using: &shared, given: status, into: &outputs)
    for (caller, failure) in failures { shared.fail(caller, with: failure, into: &outputs) }
  }

  /// A read asks further replicas at the latest when half of its time has passed.
  private func isSlow(_ quorum: ReadQuorum, usual: TimeAmount, until end: Instant, now: Instant)
    -> Bool
  {
    now - quorum.startedAt > max(ReadOperation.hedgeDelay, min(usual * 2, end - now))
  }

  private static func average(_ usual: inout TimeAmount, with latency: TimeAmount) {
    usual = TimeAmount(nanoseconds: (3 * usual.nanoseconds + latency.nanoseconds) / 4)
  }

  /// Returns further requests, retransmissions, and the errors for reads that have passed their
  /// deadline, belong to an earlier epoch or have met a `LocalReplica.obstacle`.
  private mutating func handleTimeouts(
    on local: LocalReplica, _ keyspaces: APKeyspaces, peers: PeerTable, now: Instant,
    counting usage: inout ResourceUsage
  ) -> (actions: [ReplicaAction], failures: [(Requester, Failure)]) {
    let currentEpoch = quorumEpoch
    let set = local.set
    func failure(
      in keyspace: KeyspaceID, _ quorum: ReadQuorum, at level: Consistency, until deadline: Instant
    ) -> Failure? {
      if let obstacle = local.obstacle(in: keyspace, keyspaces) { return obstacle }
      guard quorum.epoch == currentEpoch else { return APRefusals.notStarted(local.partition) }
      guard now >= deadline else { return nil }
      return APRefusals.tooFewReplicas(
        local.partition, peers.describe(set.replicas, own: set.own.node, now: now), level,
        hasQuorum: set.isReachable(.quorum, peers))
    }
    var questions: [(APMessage.Body, ReplicaID)] = []
    var actions: [ReplicaAction] = []
    var failures: [(Requester, Failure)] = []
    func ask(_ message: Multicast?) {
      if let message { questions += message.replicas.map { (message.body, $0) } }
    }
    for number in keys.numbers {
      guard keys[number]?.needsTick(in: quorumEpoch, now: now) == true, var read = keys[number]
      else { continue }
      if let error = failure(
        in: read.name.keyspace, read.quorum, at: read.level, until: read.deadline)
      {
        keys.remove(number)
        usage.heldReadBytes.release(read.heldBytes)
        switch read.caller {
        case .client(let caller): failures.append((caller, error))
        case .write(let write): forWrites.append((write, .failure(error)))
        case .part(let group, _):
          if let caller = remove(group: group, counting: &usage) {
            failures.append((caller, error))
          }
        }
      } else if read.waitsForOthers,
        isSlow(read.quorum, usual: usualLatency.read, until: read.deadline, now: now)
      {
        ask(read.retransmit(number, delay: peers.network.delay, now: now))
        ask(read.queryMore(set.count, for: number, in: set, peers: peers))
        keys[number] = read
      }
      // Query again the replicas whose responses were too far behind to be used. They have probably
      // caught up by now. If not, the request itself carries the newer stable time and clock.
      ask(keys[number]?.requeryLagging(number, delay: peers.network.delay, now: now))
      let unconfirmed = keys[number]?.merge?.repairsToRetry(peers.network, now: now) ?? []
      guard let repair = read.writeBack(number, to: unconfirmed) else { continue }
      actions += repair.replicas.map { .send(repair.body, to: $0, stable: repair.stable) }
    }
    for number in scans.numbers {
      guard let scan: ScanOperation.Status = scans[number]?.status() else { continue }
      if let error = failure(in: scan.keyspace, scan.quorum, at: scan.level, until: scan.deadline),
        let failed: ScanOperation = scans.remove(number)
      {
        usage.heldReadBytes.release(failed.heldBytes)
        failures.append((failed.caller, error))
      } else if scan.hasPage,
        isSlow(scan.quorum, usual: usualLatency.scan, until: scan.deadline, now: now)
      {
        actions += scans[number]?.hedge(number, in: set, peers: peers, now: now) ?? []
      }
    }
    return (actions + questions.map { .send($0, to: $1) }, failures)
  }
}
