internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Coordinates the gets, multi-gets and scans of one ap replica. Each read queries the local state
/// first, and then other replicas until its consistency level is met.
struct APReads: Sendable {
  private var keys: PendingTable<ReadOperation>
  private var groups: PendingTable<MultiGetOperation>
  private var scans: PendingTable<ScanOperation>
  /// Lost records that reads have detected, to be reported to the operator.
  var losses = LostRecords()
  /// The epoch in which the partition's quorum requirements last changed. Reads that started in an
  /// earlier epoch fail and must be retried, because their responses may miss writes that only the
  /// current replicas have.
  var quorumEpoch = Epoch(0)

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
  var usage: ReadUsage {
    ReadUsage(
      unrequestedKeys: groups.numbers.reduce(0) { $0 + (groups[$1]?.unrequested ?? 0) },
      heldBytes: keys.numbers.reduce(0) { $0 + (keys[$1]?.heldBytes ?? 0) }
        + scans.numbers.reduce(0) { $0 + (scans[$1]?.heldBytes ?? 0) })
  }

  /// Starts a read and returns the queries for the local replica `own`, which is always read first.
  /// In all methods of this type, `room` tracks the resources that reads hold across the node.
  mutating func begin(
    _ request: APRequest, _ own: ReplicaID, caller: Requester, needed: Int, now: Instant,
    _ room: inout ReadUsage
  ) -> [(APQuery, QueryPurpose)] {
    switch request.body {
    case .write, .repair: return []
    case .read(let name):
      return [startKey(name, request, own, needed: needed, for: .client(caller), now: now)]
    case .multiGet(let names):
      let group = groups.insert(
        MultiGetOperation(caller: caller, request: request, names: names, needed: needed))
      room.unrequestedKeys += names.count
      var requested: [(APQuery, QueryPurpose)] = []
      while requested.count < MultiGetOperation.keysAtOnce,
        let next = startNextKey(of: group, own, now: now, &room)
      {
        requested.append(next)
      }
      return requested
    case .scan(let range, let keysOnly):
      let scan = scans.insert(
        ScanOperation(
          request: request, range: range, keysOnly: keysOnly, needed: needed,
          quorumEpoch: quorumEpoch,
          caller: caller, startedAt: now))
      return [(.page(range), .page(operation: scan, to: own))]
    }
  }

  /// Returns the query for the next key of a multi-get, or `nil` if no key is left or the multi-get
  /// has already finished.
  private mutating func startNextKey(
    of number: UInt64, _ own: ReplicaID, now: Instant, _ room: inout ReadUsage
  ) -> (APQuery, QueryPurpose)? {
    guard let position = groups[number]?.next(), let group = groups[number] else { return nil }
    room.unrequestedKeys -= 1
    return startKey(
      group.names[position], group.request, own, needed: group.needed,
      for: .part(of: number, position: position), now: now)
  }

  private mutating func startKey(
    _ name: KeyName, _ request: APRequest, _ own: ReplicaID, needed: Int,
    for caller: ReadOperation.ReadCaller, now: Instant
  ) -> (APQuery, QueryPurpose) {
    let number = keys.insert(
      ReadOperation(
        request, name, needed: needed, quorumEpoch: quorumEpoch, caller: caller, now: now))
    let query = APQuery.record(name, request.settings.conflict)
    return (query, .read(operation: number, to: own, known: .zero))
  }

  // MARK: Responses

  /// Handles a replica's response to a read and returns the messages to send next. A `nil` `record`
  /// means that the replica has the same record as the coordinator.
  mutating func responded(
    _ number: UInt64, _ record: APRecord?, by replica: ReplicaID, stable: HybridTime,
    clock: HybridTime, purge: PurgePoints, _ set: QuorumSet, _ peers: borrowing PeerTable,
    _ room: inout ReadUsage
  ) -> [ReplicaAction] {
    guard keys[number]?.quorumEpoch == quorumEpoch, let record = record ?? keys[number]?.known
    else { return [] }
    let answer = ReadResponse(
      replica: replica, record: record, stable: stable, clock: clock, purge: purge)
    let held = keys[number]?.heldBytes ?? 0
    guard let lacking = keys[number]?.add(answer, set) else { return [] }
    room.heldBytes += (keys[number]?.heldBytes ?? 0) - held
    // Fast path for the common case, in which no repair is needed. It avoids copying the
    // `ReadOperation`.
    if lacking.isEmpty, keys[number]?.isMergedAndIntact ?? false { return [] }
    guard let read = keys[number] else { return [] }
    if !read.damaged.isEmpty { losses.found(read.damaged.map(\.node)) }
    guard lacking.isEmpty else { return Self.writeBack(read, number, to: lacking) }
    guard replica == set.own, read.merged == nil else { return [] }
    // Query all replicas during the joint phase of a replica move, or if a `session` read found
    // that the local record is older than the version that the client last saw.
    let asksAll = read.request.level == .session || set.isJoint
    let count = asksAll ? set.count : read.needed - 1
    return (keys[number]?.queryMore(count, number, set, peers) ?? []).map { .send($0, to: $1) }
  }

  private static func writeBack(
    _ read: ReadOperation, _ number: UInt64, to replicas: [ReplicaID]
  ) -> [ReplicaAction] {
    guard let merged = read.merged else { return [] }
    let records = [KeyedRecord(read.name, merged.record)]
    let transfer = Transfer.read(operation: number).number
    // Send the stable time from the responses, not the current one. The receiver treats versions at
    // or below that time as superseded if the record lacks them. With the current time, it would
    // discard versions that arrived after the responses.
    return replicas.map { replica in
      .send(.merge(transfer: transfer, records), to: replica, stable: merged.stable)
    }
  }

  /// Handles a replica's page of a scan and returns the requests to send next.
  mutating func responded(
    _ number: UInt64, _ page: ScanOperation.Page, _ set: QuorumSet, _ peers: borrowing PeerTable,
    _ room: inout ReadUsage
  ) -> [(APMessage.Body, ReplicaID)] {
    guard var scan = scans[number], scan.quorumEpoch == quorumEpoch else { return [] }
    let held = scan.heldBytes
    scan.add(page)
    room.heldBytes += scan.heldBytes - held
    let actions = page.replica == set.own ? scan.queryOthers(number, set, peers) : []
    scans[number] = scan
    return actions
  }

  mutating func repairAcknowledged(_ number: UInt64, _ replica: ReplicaID, clock: HybridTime) {
    keys[number]?.repairAcknowledged(replica)
    scans[number]?.repairAcknowledged(replica, clock: clock)
  }

  /// Planted fault: treats a read repair as complete without sending it.
  mutating func skipRepair(of number: UInt64, _ set: QuorumSet, _ actions: inout [ReplicaAction]) {
    for replica in set.replicas { keys[number]?.repairAcknowledged(replica) }
    actions.removeAll { if case .send(.merge, _, _) = $0 { true } else { false } }
  }

  // MARK: Completion

  enum Outcome {
    case reply(Requester, Reply)
    /// One key of a multi-get has finished. Run this query for the next key on behalf of the
    /// client.
    case query(APQuery, QueryPurpose, Requester)
    /// A scan must write its page back before it can reply.
    case repair([ReplicaAction])
  }

  /// Finishes the read if it is complete. Returns the client's reply, or the query for the next key
  /// of a multi-get. Returns `nil` if there is nothing to do yet.
  mutating func finish(
    _ number: UInt64, _ partition: PartitionID, _ set: QuorumSet, clock: HybridTime,
    expiryTime: HybridTime, now: Instant,
    _ room: inout ReadUsage
  ) -> Outcome? {
    func receipt(_ level: Consistency, _ version: Version, _ answered: [ReplicaID]) -> APReceipt {
      APReceipt(
        level: level, node: set.own.node, partition: partition, version: version, clock: clock,
        responders: answered.map(\.node))
    }
    if scans[number]?.quorumEpoch == quorumEpoch {
      guard let (found, more) = scans[number]?.result(at: expiryTime, set),
        let scan = scans.remove(number)
      else { return .repair(scans[number]?.dueRepairs(number, now: now) ?? []) }
      room.heldBytes -= scan.heldBytes
      let receipt = receipt(scan.request.level, .zero, scan.responders)
      return .reply(scan.caller, .keyPage(found, more: more, receipt))
    }
    guard keys[number]?.quorumEpoch == quorumEpoch,
      let result = keys[number]?.result(at: expiryTime, set),
      let read = keys.remove(number)
    else { return nil }
    room.heldBytes -= read.heldBytes
    let found = result.found(of: read.name, at: expiryTime)
    switch read.caller {
    case .client(let caller):
      var receipt = receipt(read.request.level, result.version, read.responders)
      receipt.repaired = read.repaired.map(\.node)
      return .reply(caller, .values(found, receipt))
    case .part(let number, let position):
      groups[number]?.add(found, at: position, read)
      guard let group = groups[number], let reply = group.reply(receipt) else {
        guard let client = groups[number]?.caller,
          let (query, purpose) = startNextKey(of: number, set.own, now: now, &room)
        else { return nil }
        return .query(query, purpose, client)
      }
      remove(group: number, &room)
      return .reply(group.caller, reply)
    }
  }

  @discardableResult
  private mutating func remove(group number: UInt64, _ room: inout ReadUsage) -> Requester? {
    guard let group = groups.remove(number) else { return nil }
    room.unrequestedKeys -= group.unrequested
    return group.caller
  }

  /// Drops the callers' reads, releases their resources and returns their callers. Responses that
  /// arrive later match no read.
  mutating func cancel(_ callers: Set<Caller>, _ room: inout ReadUsage) -> [Caller] {
    var found: [Caller] = []
    func take(_ requester: Requester?) -> Bool {
      guard case .client(let caller)? = requester, callers.contains(caller) else { return false }
      found.append(caller)
      return true
    }
    for number in scans.numbers where take(scans[number]?.caller) {
      room.heldBytes -= scans.remove(number)?.heldBytes ?? 0
    }
    for number in groups.numbers where take(groups[number]?.caller) { remove(group: number, &room) }
    for number in keys.numbers {
      switch keys[number]?.caller {
      case .client(let requester)? where take(requester): break
      case .part(let group, _)? where groups[group] == nil: break
      default: continue
      }
      room.heldBytes -= keys.remove(number)?.heldBytes ?? 0
    }
    return found
  }

  /// Handles timeouts. Returns further requests, retransmissions, and the errors for reads that
  /// have passed their deadline or belong to an earlier epoch.
  mutating func tick(
    _ partition: PartitionID, _ set: QuorumSet, _ peers: borrowing PeerTable, _ state: String,
    now: Instant, _ room: inout ReadUsage
  ) -> (orders: [ReplicaAction], failures: [(Requester, Failure)]) {
    var questions: [(APMessage.Body, ReplicaID)] = []
    var actions: [ReplicaAction] = []
    var failures: [(Requester, Failure)] = []
    for number in keys.numbers {
      guard var read = keys[number] else { continue }
      if now >= read.request.deadline || read.quorumEpoch != quorumEpoch {
        keys.remove(number)
        room.heldBytes -= read.heldBytes
        let failure = self.failure(read.quorumEpoch, partition, state, read.request.level)
        switch read.caller {
        case .client(let caller): failures.append((caller, failure))
        case .part(let group, _):
          if let caller = remove(group: group, &room) { failures.append((caller, failure)) }
        }
      } else if read.waitsForOthers, now - read.startedAt > ReadOperation.hedgeDelay {
        questions += read.retransmit(number, now: now)
        questions += read.queryMore(set.count, number, set, peers)
        keys[number] = read
      }
      // Query again the replicas whose responses were too far behind to be used. They have probably
      // caught up by now. If not, the request itself carries the newer stable time and clock.
      questions += read.requeryLagging(number)
      let unconfirmed = keys[number]?.repairsToRetry(now: now) ?? []
      actions += Self.writeBack(read, number, to: unconfirmed)
    }
    for number in scans.numbers {
      guard var scan = scans[number] else { continue }
      if now >= scan.request.deadline || scan.quorumEpoch != quorumEpoch {
        scans.remove(number)
        room.heldBytes -= scan.heldBytes
        failures.append(
          (scan.caller, failure(scan.quorumEpoch, partition, state, scan.request.level)))
      } else if scan.responders.contains(set.own), now - scan.startedAt > ReadOperation.hedgeDelay {
        actions += scan.dueRepairs(number, now: now)
        questions += scan.retransmit(number, now: now)
        questions += scan.queryMore(set.count, number, set, peers)
        scans[number] = scan
      }
    }
    return (actions + questions.map { .send($0, to: $1) }, failures)
  }

  private func failure(
    _ quorumEpoch: Epoch, _ partition: PartitionID, _ state: String, _ level: Consistency
  ) -> Failure {
    quorumEpoch == self.quorumEpoch
      ? APRefusals.tooFewReplicas(partition, state, level) : APRefusals.notStarted(partition)
  }
}

/// A multi-get: the reads of several keys that produce a single reply.
struct MultiGetOperation: Sendable {
  /// Maximum number of keys that are read concurrently. Each value can be a megabyte, and is held
  /// in memory until other replicas have responded.
  static let keysAtOnce = 32

  let caller: Requester
  let request: APRequest
  let names: [KeyName]
  let needed: Int
  private var requested = 0
  private var found: [FoundValues?]
  private var answered: [ReplicaID] = []
  private var bytes = 0

  init(caller: Requester, request: APRequest, names: [KeyName], needed: Int) {
    self.caller = caller
    self.request = request
    self.names = names
    self.needed = needed
    found = Array(repeating: nil, count: names.count)
  }

  var unrequested: Int { names.count - requested }

  /// Returns the index of the next key to read, or `nil` if all keys have been requested.
  mutating func next() -> Int? {
    guard requested < names.count else { return nil }
    defer { requested += 1 }
    return requested
  }

  mutating func add(_ values: FoundValues, at position: Int, _ read: ReadOperation) {
    found[position] = values
    for replica in read.responders where !answered.contains(replica) { answered.append(replica) }
    bytes += values.encodedSize
  }

  func reply(
    _ receipt: (Consistency, Version, [ReplicaID]) -> APReceipt
  ) -> Reply? {
    guard bytes <= Limits.multiGetBytes else { return .failed(APRefusals.valuesTooLarge) }
    guard requested == names.count else { return nil }
    let all = found.compactMap { $0 }
    guard all.count == found.count else { return nil }
    return .valuesOfKeys(all, receipt(request.level, .zero, answered))
  }
}
