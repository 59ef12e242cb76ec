internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Merges the responses to a read of one key. The first response is the coordinator's own.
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
struct ReadMerge: Sendable {
  private static var longestRequeryInterval: TimeAmount { .milliseconds(500) }

  private let quorum: ReadQuorum
  private let level: Consistency
  private let seen: Version?
  private var answers: [ReadResponse] = []
  /// The replicas of `answers`, in the same order.
  private(set) var responders = ReplicaList()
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
  /// When to query those replicas next, or `nil` if none was queried again yet.
  private var requeryAt: Instant?

  /// `seen` is the version that the client has seen, if the level is `session`.
  init(_ quorum: ReadQuorum, level: Consistency, seen: Version?) {
    self.quorum = quorum
    self.level = level
    self.seen = seen
    repeatAt = quorum.startedAt + ReadOperation.hedgeDelay
    answers.reserveCapacity(quorum.needed)
  }

  private var needed: Int { quorum.needed }

  /// Adds a response. Returns the replicas that need read repair.
  mutating func add(_ answer: ReadResponse, _ set: QuorumSet) -> [ReplicaID] {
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
    guard needed == 1 || set.isMet(level, counting: { responders.contains($0) }) else {
      return
    }
    behind = []
    guard isAsNewAsSeen(answers) else { return }
    merged = answers[0]
    for at in 1..<answers.count {
      merged?.mergeTimes(stable: answers[at].stable, purge: answers[at].purge)
    }
    for replica in responders { holders.append(replica) }
  }

  @inline(__always)
  private func isMet(by replicas: ReplicaList, _ set: QuorumSet) -> Bool {
    needed == 1 ? !replicas.isEmpty : set.isMet(level) { replicas.contains($0) }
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
    guard let seen else { return true }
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
  mutating func repairsToRetry(_ network: NetworkTimes, now: Instant) -> [ReplicaID] {
    let unconfirmed = repaired.filter { !holders.contains($0) }
    // The read and its repair each take a round trip.
    guard !unconfirmed.isEmpty, now >= repeatAt + network.delay * 2 else { return [] }
    repeatAt = now + (now - quorum.startedAt)
    return unconfirmed
  }

  /// Returns the replicas in `behind` if a new request is due. The interval doubles up to a
  /// limit, because each response contains the whole record, and may be in flight for `delay`.
  mutating func laggingToQuery(delay: TimeAmount, now: Instant) -> [ReplicaID] {
    guard !behind.isEmpty else { return [] }
    if let requeryAt, now < requeryAt + delay, !APEngineFault.laggingReplicaFlooded.isPlanted {
      return []
    }
    requeryAt = now + min(now - quorum.startedAt, Self.longestRequeryInterval)
    return behind
  }

  mutating func repairAcknowledged(_ replica: ReplicaID) {
    if !holders.contains(replica) { holders.append(replica) }
  }

  /// Returns the merged result once it meets the rules for read repair and expiry that are
  /// described on this type. `time` is the coordinator's clock.
  mutating func result(at time: HybridTime, _ set: QuorumSet) -> ReadResponse? {
    guard let merged, level == .session || isMet(by: holders, set) else { return nil }
    let end = merged.latestExpiry(through: time)
    guard end > .zero, needed > 1 else { return merged }
    behind = answers.dropFirst().filter { $0.clock < end }.map(\.replica)
    let usable = ReplicaList(responders.filter { !behind.contains($0) })
    guard isMet(by: usable, set) else { return nil }
    behind = []
    return merged
  }
}
