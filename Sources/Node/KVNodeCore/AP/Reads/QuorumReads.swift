internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVWire

/// Coordinates the gets, multi-gets and scans of one ap replica. Each read queries the local state
/// first, and then as many other replicas as its consistency level requires.
struct QuorumReads: Sendable {
  private var keys: OpenTable<ReadOperation>
  private var groups: OpenTable<ReadGroup>
  private var scans: OpenTable<ScanOperation>
  /// Lost records that reads have detected, to be reported to the operator.
  var losses = LostRecords()
  /// The current `QuorumSet.quorumEpoch`. Reads from an earlier epoch fail and must be retried,
  /// because their responses may miss writes that only the current replicas have.
  var era = Epoch(0)

  init(_ random: inout SeededRandom) {
    keys = OpenTable(&random)
    groups = OpenTable(&random)
    scans = OpenTable(&random)
  }

  var isEmpty: Bool { keys.isEmpty && scans.isEmpty }
  /// Whether the tables lack room for one more request, assuming a multi-get of maximum size.
  var isFull: Bool {
    keys.count + Limits.multiGetKeys >= Limits.quorumOperations || groups.isFull || scans.isFull
  }

  /// This replica's share of the node's `ReadUsage`.
  var room: ReadRoom {
    ReadRoom(
      unaskedKeys: groups.numbers.reduce(0) { $0 + (groups[$1]?.unasked ?? 0) },
      heldBytes: keys.numbers.reduce(0) { $0 + (keys[$1]?.heldBytes ?? 0) }
        + scans.numbers.reduce(0) { $0 + (scans[$1]?.heldBytes ?? 0) })
  }

  /// Starts a read and returns the queries for the local replica `own`, which is always read first.
  /// `room` is the node-wide resource usage, in this method and all others.
  mutating func begin(
    _ request: QuorumRequest, _ own: ReplicaID, caller: Caller, needed: Int, now: Instant,
    _ room: inout ReadRoom
  ) -> [(QuorumQuery, QueryPurpose)] {
    switch request.body {
    case .write, .repair: return []
    case .read(let name):
      return [ask(name, request, own, needed: needed, for: .client(caller), now: now)]
    case .readSeveral(let names):
      let group = groups.insert(
        ReadGroup(caller: caller, request: request, names: names, needed: needed))
      room.unaskedKeys += names.count
      var asked: [(QuorumQuery, QueryPurpose)] = []
      while asked.count < ReadGroup.keysAtOnce,
        let next = askNext(of: group, own, now: now, &room)
      {
        asked.append(next)
      }
      return asked
    case .scan(let range, let keysOnly):
      let scan = scans.insert(
        ScanOperation(
          request: request, range: range, keysOnly: keysOnly, needed: needed, era: era,
          caller: caller, began: now))
      return [(.page(range), .page(operation: scan, to: own))]
    }
  }

  /// Returns the query for the next key of a multi-get, or `nil` if no key is left or the multi-get
  /// has already finished.
  private mutating func askNext(
    of number: UInt64, _ own: ReplicaID, now: Instant, _ room: inout ReadRoom
  ) -> (QuorumQuery, QueryPurpose)? {
    guard let position = groups[number]?.next(), let group = groups[number] else { return nil }
    room.unaskedKeys -= 1
    return ask(
      group.names[position], group.request, own, needed: group.needed,
      for: .part(of: number, position: position), now: now)
  }

  private mutating func ask(
    _ name: KeyName, _ request: QuorumRequest, _ own: ReplicaID, needed: Int,
    for caller: ReadOperation.ReadCaller, now: Instant
  ) -> (QuorumQuery, QueryPurpose) {
    let number = keys.insert(
      ReadOperation(request, name, needed: needed, era: era, caller: caller, now: now))
    let query = QuorumQuery.record(name, request.settings.conflict)
    return (query, .read(operation: number, to: own, known: .zero))
  }

  // MARK: Responses

  /// Handles a replica's response to a read and returns the messages to send next. `record` is
  /// `nil` if the replica has the same record as the coordinator.
  mutating func answered(
    _ number: UInt64, _ record: QuorumRecord?, by replica: ReplicaID, stable: HybridTime,
    clock: HybridTime, _ set: QuorumSet, _ peers: borrowing PeerTable, _ room: inout ReadRoom
  ) -> [ReplicaOrder] {
    guard keys[number]?.era == era, let record = record ?? keys[number]?.known else { return [] }
    let answer = ReadAnswer(replica: replica, record: record, stable: stable, clock: clock)
    let held = keys[number]?.heldBytes ?? 0
    guard let lacking = keys[number]?.add(answer, set) else { return [] }
    room.heldBytes += (keys[number]?.heldBytes ?? 0) - held
    // Fast path for the common case. The code below copies the operation.
    if lacking.isEmpty, keys[number]?.isMergedAndWhole ?? false { return [] }
    guard let read = keys[number] else { return [] }
    if !read.damaged.isEmpty { losses.found(read.damaged.map(\.node)) }
    guard lacking.isEmpty else { return Self.writeBack(read, number, to: lacking) }
    guard replica == set.own, read.merged == nil else { return [] }
    // A session read queries all replicas if the local record is older than the session's version.
    let asksAll = read.request.level == .session || set.isJoint
    let count = asksAll ? set.count : read.needed - 1
    return (keys[number]?.ask(count, number, set, peers) ?? []).map { .send($0, to: $1) }
  }

  private static func writeBack(
    _ read: ReadOperation, _ number: UInt64, to replicas: [ReplicaID]
  ) -> [ReplicaOrder] {
    guard let merged = read.merged else { return [] }
    let records = [KeyedRecord(read.name, merged.record)]
    let transfer = Transfer.read(operation: number).number
    // Send the stable time of the responses, not the current one. Versions that arrived in between
    // are not in the merged record and would count as superseded.
    return replicas.map { replica in
      .send(.merge(transfer: transfer, records), to: replica, stable: merged.stable)
    }
  }

  /// Handles a replica's page of a scan and returns the requests to send next.
  mutating func answered(
    _ number: UInt64, _ page: ScanOperation.Page, _ set: QuorumSet, _ peers: borrowing PeerTable,
    _ room: inout ReadRoom
  ) -> [(QuorumMessage.Body, ReplicaID)] {
    guard var scan = scans[number], scan.era == era else { return [] }
    let held = scan.heldBytes
    scan.add(page)
    room.heldBytes += scan.heldBytes - held
    let orders = page.replica == set.own ? scan.askOthers(number, set, peers) : []
    scans[number] = scan
    return orders
  }

  mutating func holds(_ number: UInt64, _ replica: ReplicaID) { keys[number]?.holds(replica) }

  // MARK: Completion

  enum End {
    case reply(Caller, Reply)
    /// One key of a multi-get has finished. Run this query for the next key on behalf of the
    /// client.
    case ask(QuorumQuery, QueryPurpose, ConnectionID)
  }

  /// Finishes the read if it is complete. Returns the client's reply, or the query for the next key
  /// of a multi-get. Returns `nil` if there is nothing to do yet.
  mutating func finish(
    _ number: UInt64, _ partition: PartitionID, _ set: QuorumSet, clock: HybridTime, now: Instant,
    _ room: inout ReadRoom
  ) -> End? {
    func receipt(_ level: Consistency, _ version: Version, _ answered: [ReplicaID]) -> QuorumReceipt
    {
      QuorumReceipt(
        level: level, node: set.own.node, partition: partition, version: version, clock: clock,
        answered: answered.map(\.node))
    }
    if let scan = scans[number], scan.era == era, let (found, more) = scan.result(at: clock, set) {
      scans.remove(number)
      room.heldBytes -= scan.heldBytes
      let receipt = receipt(scan.request.level, .zero, scan.answered)
      return .reply(scan.caller, .keyPage(found, more: more, receipt))
    }
    guard keys[number]?.era == era, let result = keys[number]?.result(at: clock, set),
      let read = keys.remove(number)
    else { return nil }
    room.heldBytes -= read.heldBytes
    let found = result.found(of: read.name, at: clock)
    switch read.caller {
    case .client(let caller):
      var receipt = receipt(read.request.level, result.version, read.answered)
      receipt.repaired = read.repaired.map(\.node)
      return .reply(caller, .values(found, receipt))
    case .part(let number, let position):
      groups[number]?.add(found, at: position, read)
      guard let group = groups[number], let reply = group.reply(receipt) else {
        guard let client = groups[number]?.caller.connection,
          let (query, purpose) = askNext(of: number, set.own, now: now, &room)
        else { return nil }
        return .ask(query, purpose, client)
      }
      remove(group: number, &room)
      return .reply(group.caller, reply)
    }
  }

  @discardableResult
  private mutating func remove(group number: UInt64, _ room: inout ReadRoom) -> Caller? {
    guard let group = groups.remove(number) else { return nil }
    room.unaskedKeys -= group.unasked
    return group.caller
  }

  /// Handles timeouts. Returns further requests, retransmissions, and the errors for reads that
  /// have passed their deadline or belong to an earlier epoch.
  mutating func tick(
    _ partition: PartitionID, _ set: QuorumSet, _ peers: borrowing PeerTable, _ state: String,
    now: Instant, _ room: inout ReadRoom
  ) -> (orders: [ReplicaOrder], failures: [(Caller, Failure)]) {
    var questions: [(QuorumMessage.Body, ReplicaID)] = []
    var orders: [ReplicaOrder] = []
    var failures: [(Caller, Failure)] = []
    for number in keys.numbers {
      guard var read = keys[number] else { continue }
      if now >= read.request.deadline || read.era != era {
        keys.remove(number)
        room.heldBytes -= read.heldBytes
        let failure = self.failure(read.era, partition, state, read.request.level)
        switch read.caller {
        case .client(let caller): failures.append((caller, failure))
        case .part(let group, _):
          if let caller = remove(group: group, &room) { failures.append((caller, failure)) }
        }
      } else if read.waitsForOthers, now - read.began > ReadOperation.patience {
        questions += read.repeatQuestions(number, now: now)
        questions += read.ask(set.count, number, set, peers)
        keys[number] = read
      }
      // Query lagging replicas again. By now they have received the commit that they were missing,
      // or this request carries it.
      questions += read.askAgain(number)
      let unconfirmed = keys[number]?.repeatWriteBack(now: now) ?? []
      orders += Self.writeBack(read, number, to: unconfirmed)
    }
    for number in scans.numbers {
      guard var scan = scans[number] else { continue }
      if now >= scan.request.deadline || scan.era != era {
        scans.remove(number)
        room.heldBytes -= scan.heldBytes
        failures.append(
          (scan.caller, failure(scan.era, partition, state, scan.request.level)))
      } else if scan.answered.contains(set.own), now - scan.began > ReadOperation.patience {
        questions += scan.repeatQuestions(number, now: now)
        questions += scan.ask(set.count, number, set, peers)
        scans[number] = scan
      }
    }
    return (orders + questions.map { .send($0, to: $1) }, failures)
  }

  private func failure(
    _ era: Epoch, _ partition: PartitionID, _ state: String, _ level: Consistency
  ) -> Failure {
    era == self.era
      ? QuorumRefusals.tooFew(partition, state, level) : QuorumRefusals.notBegun(partition)
  }
}

/// A multi-get: the reads of several keys that produce a single reply.
struct ReadGroup: Sendable {
  /// Maximum number of keys that are read concurrently. Each value can be a megabyte, and is held
  /// in memory until other replicas have responded.
  static let keysAtOnce = 32

  let caller: Caller
  let request: QuorumRequest
  let names: [KeyName]
  let needed: Int
  private var asked = 0
  private var found: [FoundValues?]
  private var answered: [ReplicaID] = []
  private var bytes = 0

  init(caller: Caller, request: QuorumRequest, names: [KeyName], needed: Int) {
    self.caller = caller
    self.request = request
    self.names = names
    self.needed = needed
    found = Array(repeating: nil, count: names.count)
  }

  var unasked: Int { names.count - asked }

  /// Returns the index of the next key to read, or `nil` if all keys have been requested.
  mutating func next() -> Int? {
    guard asked < names.count else { return nil }
    defer { asked += 1 }
    return asked
  }

  mutating func add(_ values: FoundValues, at position: Int, _ read: ReadOperation) {
    found[position] = values
    for replica in read.answered where !answered.contains(replica) { answered.append(replica) }
    bytes += values.encodedSize
  }

  func reply(
    _ receipt: (Consistency, Version, [ReplicaID]) -> QuorumReceipt
  ) -> Reply? {
    guard bytes <= Limits.multiGetBytes else { return .failed(QuorumRefusals.valuesTooLarge) }
    guard asked == names.count else { return nil }
    let all = found.compactMap { $0 }
    guard all.count == found.count else { return nil }
    return .valuesOfKeys(all, receipt(request.level, .zero, answered))
  }
}
