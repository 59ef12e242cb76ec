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

  /// Starts a read, and calls `submit` with each query for the local replica `own`, which is always
  /// read first. In all methods of this type, `room` tracks the resources that reads hold across
  /// the node.
  mutating func begin(
    _ request: APRequest, _ own: ReplicaID, caller: Requester, needed: Int, now: Instant,
    _ room: inout ReadUsage, submit: (APQuery, QueryPurpose) -> Void
  ) {
    switch request.body {
    case .write, .repair: break
    case .read(let name):
      let first = startKey(name, request, own, needed: needed, for: .client(caller), now: now)
      submit(first.0, first.1)
    case .multiGet(let names):
      let group = groups.insert(
        MultiGetOperation(caller: caller, request: request, names: names, needed: needed))
      room.unrequestedKeys += names.count
      for _ in 0..<MultiGetOperation.keysAtOnce {
        guard let next = startNextKey(of: group, own, now: now, &room) else { break }
        submit(next.0, next.1)
      }
    case .scan(let range, let keysOnly):
      let scan = scans.insert(
        ScanOperation(
          request: request, range: range, keysOnly: keysOnly, needed: needed,
          quorumEpoch: quorumEpoch,
          caller: caller, startedAt: now))
      submit(.page(range), .page(operation: scan, to: own))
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

  /// See `ReadOperation.responded`.
  mutating func responded(
    _ number: UInt64, _ record: APRecord?, by replica: ReplicaID, stable: HybridTime,
    clock: HybridTime, purge: PurgePoints, _ set: QuorumSet, _ peers: borrowing PeerTable,
    _ room: inout ReadUsage
  ) -> Multicast? {
    keys[number]?.responded(
      number, record, by: replica, stable: stable, clock: clock, purge: purge, set, peers, &room,
      &losses)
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
  mutating func skipRepair(of number: UInt64, _ set: QuorumSet, _ message: inout Multicast?) {
    for replica in set.replicas { keys[number]?.repairAcknowledged(replica) }
    if case .merge = message?.body { message = nil }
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
    func receipt(_ level: Consistency, _ version: Version, _ answered: ReplicaList) -> APReceipt {
      APReceipt(
        level: level, node: set.own.node, partition: partition, version: version, clock: clock,
        responders: answered.map(\.node))
    }
    if !scans.isEmpty, scans[number]?.quorumEpoch == quorumEpoch {
      guard let (found, more) = scans[number]?.result(at: expiryTime, set),
        let scan = scans.remove(number)
      else { return .repair(scans[number]?.dueRepairs(number, now: now) ?? []) }
      room.heldBytes -= scan.heldBytes
      let receipt = receipt(scan.request.level, .zero, ReplicaList(scan.responders))
      return .reply(scan.caller, .keyPage(found, more: more, receipt))
    }
    guard let result = keys[number]?.result(at: expiryTime, set), let read = keys.remove(number)
    else { return nil }
    room.heldBytes -= read.heldBytes
    let found = result.found(of: read.name, at: expiryTime)
    switch read.caller {
    case .client(let caller):
      var receipt = receipt(read.request.level, result.version, read.responders)
      if !read.repaired.isEmpty { receipt.repaired = read.repaired.map(\.node) }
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
    _ partition: PartitionID, _ set: QuorumSet, _ peers: PeerTable, now: Instant,
    _ room: inout ReadUsage
  ) -> (orders: [ReplicaAction], failures: [(Requester, Failure)]) {
    var state: String { peers.describe(set.replicas, own: set.own.node, now: now) }
    var questions: [(APMessage.Body, ReplicaID)] = []
    var actions: [ReplicaAction] = []
    var failures: [(Requester, Failure)] = []
    func ask(_ message: Multicast?) {
      if let message { questions += message.replicas.map { (message.body, $0) } }
    }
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
        ask(read.retransmit(number, now: now))
        ask(read.queryMore(set.count, number, set, peers))
        keys[number] = read
      }
      // Query again the replicas whose responses were too far behind to be used. They have probably
      // caught up by now. If not, the request itself carries the newer stable time and clock.
      ask(read.requeryLagging(number))
      let unconfirmed = keys[number]?.repairsToRetry(now: now) ?? []
      guard let repair = read.writeBack(number, to: unconfirmed) else { continue }
      actions += repair.replicas.map { .send(repair.body, to: $0, stable: repair.stable) }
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
  private var answered = ReplicaList()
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
    _ receipt: (Consistency, Version, ReplicaList) -> APReceipt
  ) -> Reply? {
    guard bytes <= Limits.multiGetBytes else { return .failed(APRefusals.valuesTooLarge) }
    guard requested == names.count else { return nil }
    let all = found.compactMap { $0 }
    guard all.count == found.count else { return nil }
    return .valuesOfKeys(all, receipt(request.level, .zero, answered))
  }
}
