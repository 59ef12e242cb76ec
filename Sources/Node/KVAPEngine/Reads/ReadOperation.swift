internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// One replica's response to a read.
struct ReadResponse: Sendable {
  var replica: ReplicaID
  var record: APRecord
  /// The replica's stable time (up to which all replicas agree) when it read the record.
  var stable: HybridTime
  /// The time by which the replica checks expiry. See `ExpiryClock`.
  var clock = HybridTime.zero
  /// Covers every expired value that the replica had purged.
  var purge = PurgePoints()

  fileprivate mutating func merge(_ other: ReadResponse) {
    record = record.merged(with: other.record, floor: stable, otherFloor: other.stable)
    stable = max(stable, other.stable)
    purge = purge.union(other.purge)
    record.trim(through: stable, purge: purge)
  }

  /// Merges the responses. `answers` must not be empty.
  static func merged(_ answers: [ReadResponse]) -> ReadResponse {
    var all = answers[0]
    for answer in answers.dropFirst() { all.merge(answer) }
    return all
  }

  /// Returns the versions in this response that are missing from `other` because of data loss.
  func lost(by other: ReadResponse) -> [Version] {
    record.lost(
      by: other.record, floor: stable, otherFloor: other.stable, purge: purge.union(other.purge))
  }

  /// Whether the replica needs no read repair with `merged`. If its response has newer data, that
  /// data is left for the next read. Values that a damaged replica has lost are not written back.
  func holds(_ merged: ReadResponse, isDamaged: Bool) -> Bool {
    var both = self
    both.merge(merged)
    if isDamaged {
      let lost = merged.lost(by: self)
      both.record.live.removeAll { lost.contains($0.version) }
    }
    return both.record.isEqual(
      to: record.trimmed(through: both.stable, purge: both.purge), floor: both.stable,
      otherFloor: stable)
  }

  /// Whether this response is too outdated to use. That is the case if its stable time is lower
  /// than that of `merged`, and `merged` neither has nor replaces one of its unexpired values from
  /// before the higher stable time. This response cannot show whether the other replicas deleted
  /// that value or lost it.
  fileprivate func isBehind(_ merged: ReadResponse) -> Bool {
    guard stable < merged.stable else { return false }
    let rest = record.live.filter { value in
      value.version.time <= merged.stable && !value.isPurgeable(merged.purge)
        && !merged.record.seen.contains(value.version)
        && !merged.record.live.contains { $0.version == value.version }
    }
    return switch record.policy {
    case .lastWriteWins: !rest.isEmpty && merged.record.live.isEmpty
    case .siblings: !rest.isEmpty
    }
  }

  /// Whether the response reflects the write with this version, or a write that superseded it.
  fileprivate func covers(_ version: Version) -> Bool {
    if version.time <= stable || record.live.contains(where: { $0.version == version }) {
      return true
    }
    return switch record.policy {
    case .lastWriteWins: record.live.contains { $0.version >= version }
    case .siblings: record.seen.contains(version)
    }
  }

  /// The version to report to the client: the latest live version, otherwise the latest superseded
  /// version. If the record has neither, a version is made from the replica's stable time.
  var version: Version {
    record.live.last?.version ?? record.seen.latestVersion
      ?? Version(time: stable, replica: ReplicaID(rawValue: 0))
  }

  /// Returns the values and context for the client. `lastWriteWins` records need no context.
  func found(of name: KeyName, at time: HybridTime) -> FoundValues {
    guard record.encodedSize <= LeaderlessLimits.recordBytes else {
      return oldestSiblings(of: name, at: time)
    }
    return allValues(of: name, at: time)
  }

  /// Returns the oldest siblings of a record that is too large for a reply. The context covers only
  /// those siblings, so a write with that context leaves the others in place.
  private func oldestSiblings(of name: KeyName, at time: HybridTime) -> FoundValues {
    var bytes = 0
    let first = record.visibleValues(at: time).prefix { value in
      bytes += value.value?.count ?? 0
      return bytes <= APLimits.mergedSiblingBytes
    }
    let context = VersionContext(live: first.map(\.version), seen: SeenVersions(), floor: .zero)
    return FoundValues(values: Array(first), context: context.encoded(for: name))
  }

  private func allValues(of name: KeyName, at time: HybridTime) -> FoundValues {
    FoundValues(
      values: record.visibleValues(at: time),
      context: record.policy == .siblings
        ? VersionContext(record, floor: stable).encoded(for: name) : Bytes())
  }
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

  /// Age at which an unfinished read queries the remaining replicas and may retransmit requests.
  static let hedgeDelay = TimeAmount.milliseconds(20)

  let request: APRequest
  let name: KeyName
  let needed: Int
  /// The epoch of the quorum requirements when the read started. See `QuorumSet.quorumEpoch`.
  let quorumEpoch: Epoch
  let caller: ReadCaller
  let startedAt: Instant
  private var answers: [ReadResponse] = []
  private var queried = QueriedReplicas(timeout: .milliseconds(300))
  private(set) var merged: ReadResponse?
  private var holders: [ReplicaID] = []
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

  init(
    _ request: APRequest, _ name: KeyName, needed: Int, quorumEpoch: Epoch, caller: ReadCaller,
    now: Instant
  ) {
    self.request = request
    self.name = name
    self.needed = needed
    self.quorumEpoch = quorumEpoch
    self.caller = caller
    startedAt = now
    repeatAt = now + Self.hedgeDelay
  }

  /// The coordinator's own response, which is always the first.
  var own: ReadResponse? { answers.first }
  var responders: [ReplicaID] { answers.map(\.replica) }
  /// Whether the local response has arrived and responses from other replicas are needed. A read at
  /// level `session` needs them if the local record is older than the version that the client saw.
  var waitsForOthers: Bool { own != nil && (needed > 1 || merged == nil) }
  /// Whether enough replicas have responded and none of them appears to have lost data.
  var isMergedAndIntact: Bool { merged != nil && damaged.isEmpty }

  /// Returns requests for up to `count` reachable replicas that have not been queried yet.
  mutating func queryMore(
    _ count: Int, _ number: UInt64, _ set: QuorumSet, _ peers: borrowing PeerTable
  ) -> [(APMessage.Body, ReplicaID)] {
    // Vary the first replica between reads to spread the load.
    let start = Int(truncatingIfNeeded: number & 0xFFFF)
    return requests(number, to: queried.next(count, of: set, startingAt: start, peers))
  }

  /// Returns the retransmissions that are due for replicas that have not responded, in case a
  /// message was lost. Returns none once the responses are merged.
  mutating func retransmit(_ number: UInt64, now: Instant) -> [(APMessage.Body, ReplicaID)] {
    merged == nil ? requests(number, to: queried.dueForRetry(responders, now: now)) : []
  }

  private func requests(
    _ number: UInt64, to replicas: [ReplicaID]
  ) -> [(APMessage.Body, ReplicaID)] {
    guard let own, !replicas.isEmpty else { return [] }
    // For `lastWriteWins`, send the version of the coordinator's record. A replica that has this
    // version can omit the record from its response.
    let known = own.record.policy == .lastWriteWins ? self.known?.live.last?.version : nil
    return replicas.map {
      (.read(operation: number, name, own.record.policy, known: known ?? .zero), $0)
    }
  }

  /// Returns new requests for the replicas in `behind`.
  func requeryLagging(_ number: UInt64) -> [(APMessage.Body, ReplicaID)] {
    behind.map {
      (.read(operation: number, name, request.settings.conflict, known: .zero), $0)
    }
  }

  /// Adds a response. Returns the replicas that need read repair.
  mutating func add(_ answer: ReadResponse, _ set: QuorumSet) -> [ReplicaID] {
    if known == nil {
      known = answer.record
      if needed > 1 { heldBytes = answer.record.valueBytes }
    }
    if let at = answers.firstIndex(where: { $0.replica == answer.replica }) {
      answers[at].clock = max(answers[at].clock, answer.clock)
      guard merged == nil, behind.contains(answer.replica) else { return [] }
      answers[at] = answer
    } else {
      answers.append(answer)
    }
    // A single response needs no merging or comparison.
    if needed == 1, merged == nil, answers.count == 1 {
      guard isAsNewAsSeen(answers) else {
        heldBytes = answer.record.valueBytes
        return []
      }
      merged = answer
      holders.append(answer.replica)
      return []
    }
    findDamage(answer)
    guard merged == nil else { return findRepairTargets([answer]) }
    guard isMet(by: answers.map(\.replica), set) else { return [] }
    let all = ReadResponse.merged(answers)
    behind = answers.filter { $0.isBehind(all) }.map(\.replica)
    // Use the remaining responses if they suffice, so that a lagging replica does not block reads.
    let usable = answers.filter { !behind.contains($0.replica) }
    guard isMet(by: usable.map(\.replica), set), isAsNewAsSeen(usable) else { return [] }
    merged = behind.isEmpty ? all : ReadResponse.merged(usable)
    behind = []
    return findRepairTargets(usable)
  }

  private func isMet(by replicas: [ReplicaID], _ set: QuorumSet) -> Bool {
    needed == 1 ? !replicas.isEmpty : set.isMet(request.level, by: replicas)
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
    repeatAt = now + (now - startedAt)
    return unconfirmed
  }

  mutating func repairAcknowledged(_ replica: ReplicaID) {
    if !holders.contains(replica) { holders.append(replica) }
  }

  /// Returns the merged result once it meets the rules for read repair and expiry that are
  /// described on this type. `time` is the coordinator's clock.
  mutating func result(at time: HybridTime, _ set: QuorumSet) -> ReadResponse? {
    guard let merged, request.level == .session || isMet(by: holders, set) else { return nil }
    let end = merged.record.live.map(\.expiry).filter { $0 > .zero && $0 <= time }.max()
    guard let end, needed > 1 else { return merged }
    behind = answers.dropFirst().filter { $0.clock < end }.map(\.replica)
    let usable = answers.map(\.replica).filter { !behind.contains($0) }
    guard isMet(by: usable, set) else { return nil }
    behind = []
    return merged
  }
}
