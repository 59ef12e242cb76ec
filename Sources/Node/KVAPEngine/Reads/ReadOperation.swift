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

/// A read of one key that this replica coordinates. It accumulates responses until they satisfy the
/// consistency level.
///
/// **Read repair.** When `needed` replicas have responded, their records are merged. The merged
/// record is sent to the responders that lack part of it. Except at level `session`, the client
/// gets a reply only when `needed` replicas have that record. If `needed` is a majority, no later
/// majority read can return older data. This is the write-back phase of the Attiya, Bar-Noy and
/// Dolev algorithm.
///
/// **Lost records.** A replica that lost a record through damage or manual intervention responds
/// like one that has purged a tombstone. `APRecord.lost` distinguishes the two cases if the
/// responses have the same stable time. If the value was lost, the read returns it but does not
/// write it back. Instead, the replicas without the value are reported (`damaged`), because only an
/// operator can decide which side is right. If a response has a lower stable time and leaves the
/// two cases indistinguishable, its replica is queried again.
///
/// **Expiry.** A value counts as expired only when the clocks of `needed` replicas are past its
/// expiry time. If `needed` is a majority, every later majority read queries one of those replicas,
/// and so also sees the value as expired. Replicas whose clocks are behind are queried again, and
/// that request advances their clocks.
struct ReadOperation: Sendable {
  /// The consumer of the read's result.
  enum ReadCaller: Sendable {
    case client(Requester)
    /// One key of a multi-get.
    case part(of: UInt64, position: Int)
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
  }

  /// Age at which an unfinished read queries the remaining replicas and may retransmit requests.
  static let hedgeDelay = TimeAmount.milliseconds(20)

  let request: APRequest
  let name: KeyName
  let quorum: ReadQuorum
  let caller: ReadCaller
  private var answers: [ReadResponse] = []
  /// The replicas of `answers`, in the same order.
  private(set) var responders = ReplicaList()
  private var queried = QueriedReplicas(timeout: .milliseconds(300))
  private(set) var merged: ReadResponse?
  private var holders = ReplicaList()
  /// Replicas that were sent the merged record for read repair.
  private(set) var repaired: [ReplicaID] = []
  private var repeatAt: Instant
  /// Replicas that appear to have lost data. Each lacks a value that another replica has and that
  /// anti-entropy should already have replicated.
  private(set) var damaged: [ReplicaID] = []
  /// Replicas that must be queried again because their responses were too outdated to use (their
  /// stable time or clock was behind).
  private(set) var behind: [ReplicaID] = []
  /// The record that the coordinator read locally. With `lastWriteWins`, a replica that has the
  /// same record can confirm that instead of sending it.
  private(set) var known: APRecord?
  /// Bytes of the local record's values, which are held while the read waits for other replicas.
  private(set) var heldBytes = 0

  init(_ request: APRequest, of name: KeyName, quorum: ReadQuorum, caller: ReadCaller) {
    self.request = request
    self.name = name
    self.quorum = quorum
    self.caller = caller
    repeatAt = quorum.startedAt + Self.hedgeDelay
  }

  private var needed: Int { quorum.needed }

  /// Whether the local response has arrived and responses from other replicas are needed. A read at
  /// level `session` needs them if the local record is older than the version that the client saw.
  var waitsForOthers: Bool { !answers.isEmpty && (needed > 1 || merged == nil) }

  /// Most reads are too young for any timer. It is `mutating` only so that the read is not copied.
  mutating func needsTick(in epoch: Epoch, now: Instant) -> Bool {
    now >= min(request.deadline, quorum.startedAt + Self.hedgeDelay) || quorum.epoch != epoch
      || !behind.isEmpty
  }

  /// Returns the request for up to `count` reachable replicas that have not been queried yet.
  mutating func queryMore(
    _ count: Int, for number: UInt64, in set: QuorumSet, peers: borrowing PeerTable
  ) -> Multicast? {
    // Most reads of a partition ask the same replicas, so that fewer nodes need its records in
    // their caches. Every 16th read moves on, so that read repair reaches the other replicas too.
    let turn = Int(number >> 16)
    let start = turn.isMultiple(of: 16) ? turn / 16 : 0
    let replicas = queried.next(count, of: set, startingAt: start, peers)
    return query(number, to: replicas)
  }

  /// Returns the retransmission that is due for replicas that have not responded, in case a message
  /// was lost. Returns none once the responses are merged.
  mutating func retransmit(_ number: UInt64, now: Instant) -> Multicast? {
    guard merged == nil else { return nil }
    let replicas = queried.dueForRetry(Array(responders), now: now)
    return query(number, to: ReplicaList(replicas))
  }

  @inline(__always)
  private func query(_ number: UInt64, to replicas: ReplicaList) -> Multicast? {
    guard let known, !replicas.isEmpty else { return nil }
    // For `lastWriteWins`, send the version of the coordinator's record. A replica that has this
    // version can omit the record from its response.
    let version = known.policy == .lastWriteWins ? known.live.last?.version : nil
    return Multicast(
      body: .read(operation: number, name, known.policy, known: version ?? .zero),
      replicas: replicas)
  }

  /// Returns a new request for the replicas in `behind`.
  func requeryLagging(_ number: UInt64) -> Multicast? {
    guard !behind.isEmpty else { return nil }
    return Multicast(
      body: .read(operation: number, name, request.settings.conflict, known: .zero),
      replicas: ReplicaList(behind))
  }

  /// Returns the read repair for `replicas`.
  func writeBack(_ number: UInt64, to replicas: [ReplicaID]) -> Multicast? {
    guard let merged, !replicas.isEmpty else { return nil }
    let transfer = Transfer.read(operation: number).number
    // Send the stable time from the responses, not the current one. The receiver treats versions at
    // or below that time as superseded if the record lacks them. With the current time, it would
    // discard versions that arrived after the responses.
    return Multicast(
      body: .merge(transfer: transfer, [KeyedRecord(name, merged.record)]),
      replicas: ReplicaList(replicas), stable: merged.stable)
  }

  /// Handles a replica's response and returns the message to send next.
  mutating func responded(
    _ answer: Answer, in set: QuorumSet, peers: borrowing PeerTable,
    counting usage: inout ResourceUsage, reportingTo losses: inout LostRecords
  ) -> Multicast? {
    guard quorum.epoch == set.quorumEpoch, let record = answer.record ?? known else { return nil }
    let number = answer.operation
    let replica = answer.replica
    let held = heldBytes
    let lacking = add(
      ReadResponse(
        replica: replica, record: record, stable: answer.stable, clock: answer.clock,
        purge: answer.purge),
      set)
    usage.heldReadBytes.add(heldBytes - held)
    if !damaged.isEmpty { losses.found(damaged.map(\.node)) }
    guard lacking.isEmpty else { return writeBack(number, to: lacking) }
    guard replica == set.own, merged == nil else { return nil }
    // Query all replicas during the joint phase of a replica move, or if a `session` read found
    // that the local record is older than the version that the client last saw.
    let asksAll = request.level == .session || set.isJoint
    return queryMore(asksAll ? set.count : needed - 1, for: number, in: set, peers: peers)
  }

  /// Adds a response. Returns the replicas that need read repair.
  mutating func add(_ answer: ReadResponse, _ set: QuorumSet) -> [ReplicaID] {
    if answers.isEmpty {
      known = answer.record
      if needed > 1 { heldBytes = answer.record.valueBytes }
      answers.reserveCapacity(needed)
    }
    if let at = responders.firstIndex(of: answer.replica) {
      answers[at].clock = max(answers[at].clock, answer.clock)
      guard merged == nil, behind.contains(answer.replica) else { return [] }
      answers[at] = answer
    } else {
      answers.append(answer)
      responders.append(answer.replica)
    }
    if merged == nil, answers.count == 1 || answers.allSatisfy({ $0.record == answer.record }) {
      mergeIdenticalRecords(set)
      return []
    }
    findDamage(answer)
    guard merged == nil else { return findRepairTargets([answer]) }
    guard isMet(by: responders, set) else { return [] }
    let all = ReadResponse.merged(answers)
    behind = answers.filter { $0.isBehind(all) }.map(\.replica)
    // Use the remaining responses if they suffice, so that a lagging replica does not block reads.
    let usable = answers.filter { !behind.contains($0.replica) }
    guard isMet(by: ReplicaList(usable.map(\.replica)), set), isAsNewAsSeen(usable) else {
      return []
    }
    merged = behind.isEmpty ? all : ReadResponse.merged(usable)
    behind = []
    return findRepairTargets(usable)
  }

  /// Handles the common case, in which all responses so far have the same record. No replica can
  /// then be damaged, lag behind or need repair.
  private mutating func mergeIdenticalRecords(_ set: QuorumSet) {
    guard needed == 1 || set.isMet(request.level, counting: { responders.contains($0) }) else {
      return
    }
    behind = []
    if request.level == .session, !isAsNewAsSeen(answers) {
      heldBytes = known?.valueBytes ?? 0
      return
    }
    merged = answers[0]
    for at in 1..<answers.count {
      merged?.mergeTimes(stable: answers[at].stable, purge: answers[at].purge)
    }
    for replica in responders { holders.append(replica) }
  }

  @inline(__always)
  private func isMet(by replicas: ReplicaList, _ set: QuorumSet) -> Bool {
    needed == 1 ? !replicas.isEmpty : set.isMet(request.level) { replicas.contains($0) }
  }

  private mutating func findDamage(_ answer: ReadResponse) {
    for other in answers where other.record != answer.record {
      if !damaged.contains(other.replica), !answer.lost(by: other).isEmpty {
        damaged.append(other.replica)
      }
      if !damaged.contains(answer.replica), !other.lost(by: answer).isEmpty {
        damaged.append(answer.replica)
      }
    }
  }

  /// Whether any response is at least as recent as the version that the client's session has seen.
  /// Always true at levels other than `session`.
  @inline(__always)
  private func isAsNewAsSeen(_ answers: [ReadResponse]) -> Bool {
    guard request.level == .session, let seen = request.terms.seen else { return true }
    return answers.contains { $0.covers(seen) }
  }

  private mutating func findRepairTargets(_ answers: [ReadResponse]) -> [ReplicaID] {
    guard let merged else { return [] }
    var lacking: [ReplicaID] = []
    for answer in answers {
      let holdsAll = answer.holds(merged, isDamaged: damaged.contains(answer.replica))
      if holdsAll { holders.append(answer.replica) } else { lacking.append(answer.replica) }
    }
    repaired += lacking
    return lacking
  }

  /// Returns the replicas that have not acknowledged read repair and are due for a retransmission.
  /// An overloaded replica drops the repair without responding. The interval doubles each time,
  /// because a replica with a slow disk would write every duplicate to its log.
  mutating func repairsToRetry(now: Instant) -> [ReplicaID] {
    let unconfirmed = repaired.filter { !holders.contains($0) }
    guard !unconfirmed.isEmpty, now >= repeatAt else { return [] }
    repeatAt = now + (now - quorum.startedAt)
    return unconfirmed
  }

  mutating func repairAcknowledged(_ replica: ReplicaID) {
    if !holders.contains(replica) { holders.append(replica) }
  }

  /// Returns the merged result once it meets the rules for read repair and expiry that are
  /// described on this type. `time` is the coordinator's clock.
  mutating func result(at time: HybridTime, _ set: QuorumSet) -> ReadResponse? {
    guard quorum.epoch == set.quorumEpoch, let merged,
      request.level == .session || isMet(by: holders, set)
    else { return nil }
    var end = HybridTime.zero
    for value in merged.record.live where value.expiry <= time { end = max(end, value.expiry) }
    guard end > .zero, needed > 1 else { return merged }
    behind = answers.dropFirst().filter { $0.clock < end }.map(\.replica)
    let usable = ReplicaList(responders.filter { !behind.contains($0) })
    guard isMet(by: usable, set) else { return nil }
    behind = []
    return merged
  }
}
