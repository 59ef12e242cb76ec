internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVState

/// Drives the anti-entropy rounds of a partition. A round reconciles all writes up to a time T and
/// then makes T the *stable time*, up to which all replicas agree. The first replica of the set
/// runs one round at a time, and only while all replicas are reachable.
///
/// 1. *Prepare*: Each replica reports its low-water mark, a time below all writes that it is still
///    coordinating. T is the minimum, rounded down to a whole second.
/// 2. *Fence*: Each replica stops accepting updates at or below T from coordinators. It groups its
///    recently written keys into buckets (`RecentSlot`) and returns a checksum per bucket up to T.
/// 3. *Exchange*: For buckets whose checksums differ, the driver compares the keys. For keys that
///    differ, it merges the whole records and sends the result to each replica that lacks part of
///    it. A version above the stable time is never deleted just because a replica lacks it.
/// 4. *Commit*: When all replicas have confirmed that the records are durable, T becomes the stable
///    time.
///
/// After T is committed, every version at or below T that was or ever will be acknowledged is
/// merged on all replicas. The values that those versions superseded cannot reappear, so tombstones
/// up to T can be purged. Expired values also need the commit's purge point (`PurgePoints`).
///
/// T is also at most the lowest mark of a holder. If that keeps the stable time from rising, the
/// round becomes a *repair round*, which has only the exchange.
///
/// A round may commit any time below T for which its exchange is complete. It does so if a replica
/// cannot hold all keys up to T in memory, if the exchange is long, or if it resumes a scrub.
struct AntiEntropyDriver: Sendable {
  /// An action for the replica to execute.
  enum Action: Sendable {
    case request(AntiEntropyMessage, [ReplicaID])
    /// Send a replica the records that it lacks, under this transfer ID. Call `acknowledged` when
    /// the replica confirms them.
    case transfer(UInt64, [KeyedRecord], ReplicaID)
    /// The round is complete. Nothing needs to be sent.
    case committed(Cost)
  }

  /// Statistics of a completed round. See `NodeEvent.round`.
  struct Cost: Sendable {
    fileprivate var keys = 0
    fileprivate var records = 0
    fileprivate var bytes = 0
    fileprivate var duration = TimeAmount.zero

    func event(_ partition: PartitionID) -> NodeEvent {
      .round(
        partition, keys: keys, records: records, bytes: bytes,
        milliseconds: duration.milliseconds)
    }
  }

  /// The replica that sent a response.
  struct Sender: Sendable {
    var replica: ReplicaID
    /// The sender's stable time, up to which all replicas already agree.
    var stable = HybridTime.zero
    /// The sender's wall time, or zero if the sender does not trust it.
    var trustedTime = HybridTime.zero
  }

  private enum Phase: Sendable {
    case idle
    case preparing(ReplicaResponses<HybridTime>)
    case fencing(HybridTime, ReplicaResponses<[SlotSum]?>)
    case listing(HybridTime, ReplicaResponses<DifferingKeys.Response>)
    case fetching(HybridTime, DifferingKeys.Fetch, ReplicaResponses<FetchedRecords>)
    /// Waiting for these replicas to acknowledge the records that they were sent.
    case transferring(HybridTime, [ReplicaID])
    /// Waiting for `ScrubDriver` to compare all records, because a replica cannot list all of its
    /// recently written keys.
    case scrubbing(HybridTime)
  }

  /// A round's scrub waits until no hints have been transferred for this long.
  private static let hintQuietTime = TimeAmount.milliseconds(500)
  /// Limits that wait, because a slow replica can receive hints indefinitely.
  private static let longestHintWait = TimeAmount.seconds(60)
  private static let maxSlotsAtOnce = 16
  /// A round is abandoned after this long without progress. Lost messages are not retransmitted,
  /// because starting the next round is quicker.
  private static let timeout = TimeAmount.seconds(2)
  /// After this long, a round commits the seconds that it has exchanged. That makes room in the
  /// replicas' tables of recent keys, which new writes are filling.
  private static let longestExchange: TimeAmount = .seconds(2)

  private var phase = Phase.idle
  private var round: UInt64 = 0
  /// ID of the last transfer of records to any replica. IDs are never reused.
  private var transferID: UInt64 = 0
  private var replicas: [ReplicaID] = []
  /// Work left in this round: key buckets whose checksums differ between replicas, and keys whose
  /// digests differ.
  private var slots: [RecentSlot] = []
  private var keys: DifferingKeys = DifferingKeys()
  /// The key buckets in the current `list` request, and the number of buckets per request. That
  /// number is reduced if a replica's keys do not fit in one message.
  private var listed: [RecentSlot] = []
  private var slotsAtOnce = Self.maxSlotsAtOnce
  /// See `NetworkTimes.pageScale`.
  private var pageScale: Int = 1
  private(set) var startedAt = Instant.zero
  private var progressedAt = Instant.zero
  private var cost = Cost()
  /// The start time of the last round that committed, less the time that it has left to holders.
  private(set) var lastCommittedStart = Instant.zero
  private(set) var lastRepair = (start: Instant.zero, duration: TimeAmount.zero)

  /// The lowest wall time that a replica reported with its low-water mark in this round. Zero if
  /// any replica does not trust its clock, in which case the commit has no purge point.
  private(set) var purgeTime = HybridTime.zero

  /// The lowest mark of a holder that a replica reported in this round.
  private var holders = HybridTime.zero
  private var isRepair = false
  /// How far the holders keep this round's target below the low-water marks.
  private var lag = TimeAmount.zero
  /// Whether this round may become a repair round.
  private var mayRepair = false
  /// This replica's stable time when the round chose its target.
  private var stable: HybridTime = .zero
  /// Whether the last round stopped short of its target, so that the next should follow soon.
  private(set) var isPartial: Bool = false

  var isIdle: Bool { if case .idle = phase { true } else { false } }

  /// Starts a round. `number` is the current hybrid time, from which the round ID is derived.
  mutating func begin(
    _ number: UInt64, _ replicas: [ReplicaID], mayRepair: Bool = false, pageScale: Int = 1,
    now: Instant
  ) -> [Action] {
    let previous = round
    requireInvariant(isIdle, "starting round \(number) while round \(previous) is in progress")
    // Always use a new ID, even if the clock has not advanced. A late response from the previous
    // round must not match, because it covers writes only up to that round's earlier target time.
    round = max(number, round + 1)
    transferID = max(transferID, round & Transfer.numberMask)
    self.replicas = replicas
    slots = []
    keys = DifferingKeys()
    slotsAtOnce = Self.maxSlotsAtOnce
    startedAt = now
    progressedAt = now
    cost = Cost()
    purgeTime = HybridTime(.max)
    holders = HybridTime(.max)
    self.mayRepair = mayRepair
    self.pageScale = pageScale
    isPartial = false
    phase = .preparing(ReplicaResponses())
    return [.request(.prepare(round: round), replicas)]
  }

  /// Abandons the current round. Called when the replica set changes.
  mutating func abandon() { phase = .idle }

  /// Abandons the current round if it has timed out or a replica is unreachable.
  mutating func tick(areAllReachable: Bool, now: Instant) {
    // The round does not time out while it waits for a full comparison (a scrub). The scrub reports
    // its own failure, and may have to wait for the scrubs of other partitions.
    let isLate = roundAwaitingScrub == nil && now - progressedAt > Self.timeout
    guard !isIdle, !areAllReachable || isLate else { return }
    phase = .idle
  }

  /// The ID of the current round if it is waiting for a scrub (a comparison of all records),
  /// otherwise `nil`.
  var roundAwaitingScrub: UInt64? { if case .scrubbing = phase { round } else { nil } }

  /// Returns the position from which the awaited scrub proceeds: `last` if that scrub has the
  /// round's target time, or can still raise the stable time, or `repaired` in a repair round.
  /// Otherwise it is the first key.
  func scrubCursor(resuming last: ScrubCursor?, in epoch: Epoch, repaired: HybridTime)
    -> ScrubCursor?
  {
    guard case .scrubbing(let through) = phase else { return nil }
    guard let last, last.epoch == epoch, last.isRepair == isRepair,
      last.through == through || last.through > (isRepair ? max(stable, repaired) : stable)
    else { return ScrubCursor(epoch: epoch, through: through, isRepair: isRepair) }
    return last
  }

  /// Whether the round's scrub should wait for hinted handoff. Until the hints are delivered, the
  /// scrub would compare and send the same records again.
  func defersScrub(lastHintBatchAt: Instant?, now: Instant) -> Bool {
    guard let lastHintBatchAt else { return false }
    return now - lastHintBatchAt < Self.hintQuietTime && now - progressedAt < Self.longestHintWait
  }

  /// Handles the end of the scrub (a comparison of all records) that this round was waiting for.
  ///
  /// Every replica has durably stored all writes up to `equalThrough`, and the round commits no
  /// later time. If it is `nil`, the scrub has failed and the round is abandoned. A step that was
  /// started for an earlier round is ignored, because the replicas may have changed.
  mutating func scrubEnded(_ round: UInt64, equalThrough: HybridTime?, now: Instant) -> [Action] {
    guard case .scrubbing(let through) = phase, round == self.round else { return [] }
    progressedAt = now
    phase = .idle
    guard let equalThrough else { return [] }
    guard equalThrough < through else { return commit(through) }
    isPartial = true
    return commit(equalThrough)
  }

  private mutating func commit(_ through: HybridTime) -> [Action] {
    phase = .idle
    cost.duration = progressedAt - startedAt
    guard !isRepair else {
      if !isPartial { lastRepair = (startedAt, cost.duration) }
      return [.request(.repaired(round: round, through: through), replicas), .committed(cost)]
    }
    if !isPartial { lastCommittedStart = startedAt.earlier(by: lag) }
    return [.request(.commit(through: through), replicas), .committed(cost)]
  }

  // MARK: Responses

  /// Handles a replica's response in the current round.
  ///
  /// - Parameter stableTime: This replica's stable time. The round is abandoned if its target time
  ///   is not later than `stableTime`.
  mutating func receive(
    _ message: AntiEntropyMessage, from sender: Sender, stableTime: HybridTime, now: Instant
  ) -> [Action] {
    let replica = sender.replica
    guard message.round == round, replicas.contains(replica) else { return [] }
    progressedAt = now
    switch (phase, message) {
    case (.preparing(var marks), .mark(_, let mark, let bound)):
      if let bound { holders = min(holders, bound) }
      marks.add(mark, of: replica)
      purgeTime = min(purgeTime, sender.trustedTime)
      phase = .preparing(marks)
      guard marks.values.count == replicas.count else { return [] }
      return fence(marks.values.map(\.value).min() ?? .zero, stableTime: stableTime)
    case (.fencing(let through, var sums), .fenced(_, let sum)):
      sums.add(sum, of: replica)
      cost.bytes += sum?.encodedSize ?? 0
      phase = .fencing(through, sums)
      guard sums.values.count == replicas.count else { return [] }
      return compare(sums.values.map(\.value), through)
    case (.listing(let through, var lists), .listed(_, let outlines)):
      lists.add((outlines, sender.stable), of: replica)
      cost.keys += outlines.count
      cost.bytes += outlines.encodedSize
      phase = .listing(through, lists)
      guard lists.values.count == replicas.count else { return [] }
      keys = DifferingKeys(lists, of: replicas)
      return proceed(through)
    // In response to `list`, this means that the replica's keys do not fit in one message.
    case (.listing(let through, _), .fenced(_, nil)): return listFewer(through)
    case (.fencing(let through, _), .limited(_, let limit)),
      (.listing(let through, _), .limited(_, let limit)):
      return lower(through, to: limit)
    case (.fetching(let through, let fetch, var held), .fetched(_, let records, let count)):
      guard fetch.sources.contains(replica) else { return [] }
      held.add(FetchedRecords(records: records, count: count, stable: sender.stable), of: replica)
      cost.bytes += records.encodedSize
      phase = .fetching(through, fetch, held)
      guard held.values.count == fetch.sources.count else { return [] }
      return sendMerged(fetch.names, held, through)
    default: return []
    }
  }

  private mutating func fence(_ least: HybridTime, stableTime: HybridTime) -> [Action] {
    stable = stableTime
    isRepair = mayRepair && holders.wholeSecond <= stableTime
    let through = (isRepair ? least : min(least, holders)).wholeSecond
    guard through > stableTime else {
      phase = .idle
      return []
    }
    lag = .milliseconds(min(least.milliseconds - min(least, holders).milliseconds, 1 << 40))
    phase = .fencing(through, ReplicaResponses())
    let request: AntiEntropyMessage =
      isRepair ? .compare(round: round, through: through) : .fence(round: round, through: through)
    return [.request(request, replicas)]
  }

  /// Handles a replica that can list its recent keys only up to `limit`.
  private mutating func lower(_ through: HybridTime, to limit: HybridTime) -> [Action] {
    // A repair round commits nothing, so the replica would never get past its limit.
    if isRepair, limit > stable {
      phase = .scrubbing(through)
      return []
    }
    isPartial = true
    guard limit > stable, limit < through else {
      phase = .idle
      return []
    }
    round += 1
    phase = .fencing(limit, ReplicaResponses())
    return [.request(.fence(round: round, through: limit), replicas)]
  }

  private mutating func compare(_ sums: [[SlotSum]?], _ through: HybridTime) -> [Action] {
    let known = sums.compactMap { $0 }
    guard known.count == sums.count else {
      phase = .scrubbing(through)
      return []
    }
    slots = Self.differing(known)
    return proceed(through)
  }

  private mutating func listFewer(_ through: HybridTime) -> [Action] {
    guard listed.count > 1 else {
      phase = .scrubbing(through)
      return []
    }
    slotsAtOnce = listed.count / 2
    slots = listed + slots
    return proceed(through)
  }

  /// Handles a replica's confirmation that the transferred records are durable.
  mutating func acknowledged(_ number: UInt64, to replica: ReplicaID, now: Instant) -> [Action] {
    guard case .transferring(let through, var left) = phase, number == transferID else { return [] }
    progressedAt = now
    left.removeAll { $0 == replica }
    phase = .transferring(through, left)
    return left.isEmpty ? proceed(through) : []
  }

  /// Sends the round's next request: fetches the records of keys that differ, or lists the keys of
  /// buckets that differ. Commits the round if no differences are left.
  private mutating func proceed(_ through: HybridTime) -> [Action] {
    // Use a new ID, so that late or duplicate responses to the previous request are ignored.
    round += 1
    if let fetch = keys.nextFetch(pageScale: pageScale) {
      phase = .fetching(through, fetch, ReplicaResponses())
      return [.request(.fetch(round: round, fetch.names), fetch.sources)]
    }
    if let next = slots.first {
      let second: UInt64 = min(max(1, next.second) - 1, through.seconds)
      let exchanged = HybridTime(milliseconds: second * 1000)
      if !isRepair, exchanged > stable, progressedAt - startedAt > Self.longestExchange,
        cost.keys > 0
      {
        isPartial = true
        return commit(exchanged)
      }
      listed = Array(slots.prefix(slotsAtOnce))
      slots.removeFirst(listed.count)
      phase = .listing(through, ReplicaResponses())
      return [.request(.list(round: round, listed), replicas)]
    }
    return commit(through)
  }

  /// Merges the fetched records, and sends each replica the merged records that it lacks. Keys that
  /// some response did not cover are left for the next fetch.
  private mutating func sendMerged(
    _ names: [KeyName], _ held: ReplicaResponses<FetchedRecords>, _ through: HybridTime
  ) -> [Action] {
    let records = held.values.map(\.value)
    let answered = names.prefix(records.map(\.count).min() ?? 0)
    guard !answered.isEmpty else {
      phase = .idle
      return []
    }
    let page = FetchedRecords.mergedPage(answered, records)
    keys.finish(count: page.count)
    transferID += 1
    var actions: [Action] = []
    var receivers: [ReplicaID] = []
    for replica in replicas {
      let own: FetchedRecords? = held.values.first { $0.replica == replica }?.value
      let lacking = page.compactMap { $0 }.filter {
        !(own?.holds($0.record, stable: $0.stable) ?? keys.isListed($0.record, by: replica))
      }
      guard !lacking.isEmpty else { continue }
      let given = lacking.map(\.record)
      receivers.append(replica)
      cost.records += given.count
      cost.bytes += given.encodedSize
      actions.append(.transfer(transferID, given, replica))
    }
    phase = .transferring(through, receivers)
    return receivers.isEmpty ? proceed(through) : actions
  }

  // MARK: Finding differences

  /// Returns the key buckets that are missing on a replica or whose checksums differ. `sums` has
  /// one list per replica, sorted by bucket.
  private static func differing(_ sums: [[SlotSum]]) -> [RecentSlot] {
    elementsThatDiffer(sums, by: { $0.slot < $1.slot }, isEqual: { $0.sum == $1.sum }).map(\.slot)
  }
}

extension AntiEntropyMessage {
  /// The round ID in the message, or 0 if the message has none.
  var round: UInt64 {
    switch self {
    case .prepare(let round), .mark(let round, _, _), .fence(let round, _), .compare(let round, _),
      .repaired(let round, _), .fenced(let round, _), .limited(let round, _),
      .list(let round, _), .listed(let round, _), .fetch(let round, _), .fetched(let round, _, _):
      round
    case .commit: 0
    }
  }
}
