internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// One message for several replicas.
struct Multicast: Sendable {
  var body: APMessage.Body
  var replicas: ReplicaList
  /// See `ReplicaAction.send`.
  var stable: HybridTime?
}

/// The responses that a read or a scan must collect.
struct ReadQuorum: Sendable {
  let needed: Int
  /// The epoch of the quorum requirements when the read started. See `QuorumSet.quorumEpoch`.
  let epoch: Epoch
  let startedAt: Instant
}

/// The outcome of a finished `ReadOperation`.
struct FinishedRead: Sendable {
  let caller: ReadOperation.ReadCaller
  let level: Consistency
  let found: FoundValues
  let version: Version
  let heldBytes: Int
  let responders: [NodeID]
  var repaired: [NodeID] = []
  /// The merged record, if the read precedes a write.
  var response: ReadResponse?
}

/// A read of one key that this replica coordinates. It accumulates responses until they satisfy the
/// consistency level.
///
/// Usually the local record suffices, or one other replica has the same record and completes the
/// quorum. `match` finishes these reads. Only the others need a `ReadMerge`.
struct ReadOperation: Sendable {
  /// The consumer of the read's result.
  enum ReadCaller: Sendable {
    case client(Requester)
    /// One key of a multi-get.
    case part(of: UInt64, position: Int)
    /// The write with this number. See `APRequest.precedingRead`.
    case write(UInt64)
  }

  /// A replica's answer as it arrives. See `ReadResponse` for the times.
  struct Answer: Sendable {
    let operation: UInt64
    let replica: ReplicaID
    /// `nil` if the replica has the same record as the coordinator.
    let record: APRecord?
    let stable: HybridTime
    let clock: HybridTime
    let purge: PurgePoints

    @inline(__always)
    fileprivate func response(with record: APRecord) -> ReadResponse {
      ReadResponse(replica: replica, record: record, stable: stable, clock: clock, purge: purge)
    }
  }

  /// The lowest age at which a read queries the remaining replicas and may retransmit requests.
  static let hedgeDelay = TimeAmount.milliseconds(20)

  let name: KeyName
  let quorum: ReadQuorum
  let caller: ReadCaller
  let level: Consistency
  let deadline: Instant
  /// At level `session`, the version that the client has seen.
  private let seen: Version?
  private var queried = QueriedReplicas(timeout: .milliseconds(300))
  var merge: ReadMerge?
  /// The record that the coordinator read locally. With `lastWriteWins`, a replica that has the
  /// same record can confirm that instead of sending it.
  private var known: ReadResponse?
  /// Bytes of the local record's values, which are held while the read waits for other replicas.
  private(set) var heldBytes = 0
  private let layout: PassedByAddress = nil

  init(_ request: APRequest, of name: KeyName, quorum: ReadQuorum, caller: ReadCaller) {
    self.name = name
    self.quorum = quorum
    self.caller = caller
    level = request.level
    deadline = request.deadline
    seen = request.level == .session ? request.terms.seen : nil
  }

  private var needed: Int { quorum.needed }

  /// Whether the local response has arrived and responses from other replicas are needed. A read at
  /// level `session` needs them if the local record is older than the version that the client saw.
  var waitsForOthers: Bool { known != nil && (needed > 1 || merge?.merged == nil) }

  /// The read's age if it asked `replica` before any other. It is `mutating` only to avoid a copy.
  mutating func age(ifFirstAsked replica: ReplicaID, now: Instant) -> TimeAmount? {
    queried.first == replica ? now - quorum.startedAt : nil
  }

  /// Most reads are too young for any timer. It is `mutating` only so that the read is not copied.
  mutating func needsTick(in epoch: Epoch, now: Instant) -> Bool {
    now >= min(deadline, quorum.startedAt + Self.hedgeDelay) || quorum.epoch != epoch
      || merge?.behind.isEmpty == false
  }

  /// Returns the request for up to `count` reachable replicas that have not been queried yet.
  mutating func queryMore(
    _ count: Int, for number: UInt64, in set: QuorumSet, peers: borrowing PeerTable
  ) -> Multicast? {
    // Most reads ask the same replicas, so that they share frames and fewer nodes cache a record.
    // The reads of every 16th millisecond move on, so that read repair reaches the others too.
    let turn = Int(quorum.startedAt.nanoseconds / 1_000_000)
    let start = turn.isMultiple(of: 16) ? turn / 16 : 0
    let replicas = queried.next(count, of: set, startingAt: start, peers)
    return query(number, to: replicas)
  }

  /// Returns the retransmission that is due for replicas that have not responded, in case a message
  /// was lost. Returns none once the responses are merged.
  mutating func retransmit(_ number: UInt64, delay: TimeAmount, now: Instant) -> Multicast? {
    guard merge?.merged == nil else { return nil }
    let answered: [ReplicaID] = merge.map { Array($0.responders) } ?? []
    let replicas = queried.dueForRetry(answered, delay: delay, now: now)
    return query(number, to: ReplicaList(replicas))
  }

  @inline(__always)
  private func query(_ number: UInt64, to replicas: ReplicaList) -> Multicast? {
    guard let known = known?.record, !replicas.isEmpty else { return nil }
    // For `lastWriteWins`, send the version of the coordinator's record. A replica that has this
    // version can omit the record from its response.
    let version = known.policy == .lastWriteWins ? known.live.last?.version : nil
    return Multicast(
      body: .read(operation: number, name, known.policy, known: version ?? .zero),
      replicas: replicas)
  }

  /// Returns a new request for the replicas in `behind`, if one is due.
  mutating func requeryLagging(_ number: UInt64, delay: TimeAmount, now: Instant) -> Multicast? {
    let behind: [ReplicaID] = merge?.laggingToQuery(delay: delay, now: now) ?? []
    guard let known, !behind.isEmpty else { return nil }
    return Multicast(
      body: .read(operation: number, name, known.record.policy, known: .zero),
      replicas: ReplicaList(behind))
  }

  /// Returns the read repair for `replicas`.
  func writeBack(_ number: UInt64, to replicas: [ReplicaID]) -> Multicast? {
    guard let merged = merge?.merged, !replicas.isEmpty else { return nil }
    let transfer = Transfer.read(operation: number).number
    // Send the stable time from the responses, not the current one. The receiver treats versions at
    // or below that time as superseded if the record lacks them. With the current time, it would
    // discard versions that arrived after the responses.
    return Multicast(
      body: .merge(transfer: transfer, [KeyedRecord(name, merged.record)]),
      replicas: ReplicaList(replicas), stable: merged.stable)
  }

  /// Returns the result if `answer` completes the read without a merge. Otherwise it changes
  /// nothing, and `responded` must get the answer. `time` is the coordinator's expiry clock.
  mutating func match(_ answer: Answer, at time: HybridTime, _ set: QuorumSet) -> FinishedRead? {
    guard merge == nil, quorum.epoch == set.quorumEpoch else { return nil }
    guard var response = known else {
      guard needed == 1, let record = answer.record else { return nil }
      let response = answer.response(with: record)
      if let seen, !response.covers(seen) { return nil }
      return result(response, at: time, from: [answer.replica.node])
    }
    let own = response.replica
    guard set.isMet(level, counting: { $0 == own || $0 == answer.replica }),
      response.latestExpiry(through: time) <= answer.clock
    else { return nil }
    if let record = answer.record, record != response.record,
      !APEngineFault.readIgnoresMismatch.isPlanted
    {
      return nil
    }
    response.mergeTimes(stable: answer.stable, purge: answer.purge)
    return result(response, at: time, from: [own.node, answer.replica.node])
  }

  /// Handles a response that `match` has declined, and returns the message to send next.
  mutating func responded(
    _ answer: Answer, in set: QuorumSet, peers: borrowing PeerTable,
    counting usage: inout ResourceUsage, reportingTo losses: inout LostRecords
  ) -> Multicast? {
    guard quorum.epoch == set.quorumEpoch, let record = answer.record ?? known?.record else {
      return nil
    }
    let number = answer.operation
    guard known == nil else {
      startMerge(set)
      let lacking = merge?.add(answer.response(with: record), set) ?? []
      if let damaged = merge?.damaged, !damaged.isEmpty { losses.found(damaged.map(\.node)) }
      return writeBack(number, to: lacking)
    }
    known = answer.response(with: record)
    heldBytes = record.valueBytes
    usage.heldReadBytes.add(heldBytes)
    // Query all replicas during the joint phase of a replica move, or if a `session` read found
    // that the local record is older than the version that the client last saw.
    let asksAll = level == .session || set.isJoint
    if asksAll { startMerge(set) }
    return queryMore(asksAll ? set.count : needed - 1, for: number, in: set, peers: peers)
  }

  private mutating func startMerge(_ set: QuorumSet) {
    guard merge == nil, let known else { return }
    merge = ReadMerge(quorum, level: level, seen: seen)
    _ = merge?.add(known, set)
  }

  /// Returns the result of the merge once it is complete. See `ReadMerge.result`.
  mutating func mergedResult(at time: HybridTime, _ set: QuorumSet) -> FinishedRead? {
    guard quorum.epoch == set.quorumEpoch, let merged = merge?.result(at: time, set) else {
      return nil
    }
    var result = result(merged, at: time, from: merge?.responders.map(\.node) ?? [])
    result.repaired = merge?.repaired.map(\.node) ?? []
    return result
  }

  @inline(__always)
  private func result(
    _ response: ReadResponse, at time: HybridTime, from responders: [NodeID]
  ) -> FinishedRead {
    if case .write = caller {
      return FinishedRead(
        caller: caller, level: level, found: FoundValues(values: [], context: Bytes()),
        version: .zero, heldBytes: heldBytes, responders: responders, response: response)
    }
    return FinishedRead(
      caller: caller, level: level, found: response.found(of: name, at: time),
      version: response.version, heldBytes: heldBytes, responders: responders)
  }
}
