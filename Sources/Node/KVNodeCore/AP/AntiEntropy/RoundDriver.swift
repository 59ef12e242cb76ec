internal import KVBase
internal import KVQuorum

/// Drives the rounds that raise a partition's stable time T, one after another; the first replica
/// of the set does so, and only while all of them are reached.
///
/// 1. *Prepare*: each names its mark. T is the least, rounded down to a whole second.
/// 2. *Fence*: each takes nothing first-hand at or below T any more, and sums up what it holds up
///    to T.
/// 3. *Exchange*: where sums differ, the keys are compared; of those that differ the whole records
///    are merged and given to whoever lacks any of it. Nothing is ever deleted by that.
/// 4. *Commit*, once all have said that they hold it durably.
///
/// After a commit of T every version at or below T that was or ever will be acknowledged is merged
/// on all replicas, so that what it superseded can't come back, and deletions up to T may be
/// forgotten.
struct RoundDriver: Sendable {
  /// What the replica is to do.
  enum Order: Sendable {
    case ask(RoundMessage, [ReplicaID])
    /// Send it records that it lacks, under this number: `given` follows.
    case give(UInt64, [KeyedRecord], ReplicaID)
    /// Nothing: the round is over.
    case committed(Cost)
  }

  /// What is said of a round once it is over: see `NodeEvent.round`.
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

  private enum Phase: Sendable {
    case idle
    case preparing(Answers<HybridTime>)
    case fencing(HybridTime, Answers<[SlotSum]?>)
    case listing(HybridTime, Answers<[KeyOutline]>)
    case fetching(HybridTime, Answers<HeldRecords>)
    /// Replicas that have not yet said that they hold what they were given.
    case giving(HybridTime, [ReplicaID])
    /// Somebody does not know all of its recent keys: all records are compared (`ScrubDriver`).
    case scrubbing(HybridTime)
  }

  private static let mostSlotsAtOnce = 16
  private static let keysAtOnce = 64
  /// A message that is lost is not sent again: the next round begins sooner.
  private static let timeout = TimeAmount.seconds(2)

  private var phase = Phase.idle
  private var round: UInt64 = 0
  /// Of the last records given to anybody; no number is used twice.
  private var gift: UInt64 = 0
  private var replicas: [ReplicaID] = []
  /// Slots whose sums differ and keys that differ, not yet compared.
  private var slots: [RecentSlot] = []
  private var names: [KeyName] = []
  /// Slots whose keys are being listed, and how many are asked for at once: fewer where somebody
  /// has too many keys in them for one message.
  private var listed: [RecentSlot] = []
  private var slotsAtOnce = Self.mostSlotsAtOnce
  private var beganAt = Instant.zero
  private var progressedAt = Instant.zero
  private var cost = Cost()
  /// When the last round began that came to its end.
  private(set) var committedSince = Instant.zero

  var isIdle: Bool { if case .idle = phase { true } else { false } }

  /// `number`: the time.
  mutating func begin(
    _ number: UInt64, _ replicas: [ReplicaID], now: Instant
  ) -> [Order] {
    // Time may stand still. A late answer to the last round must not pass for one to this: whoever
    // gave it has fenced a lower T, and summed up less.
    round = max(number, round + 1)
    gift = max(gift, round & Transfer.numberMask)
    self.replicas = replicas
    slots = []
    names = []
    slotsAtOnce = Self.mostSlotsAtOnce
    beganAt = now
    progressedAt = now
    cost = Cost()
    phase = .preparing(Answers())
    return [.ask(.prepare(round: round), replicas)]
  }

  /// The replicas are others now.
  mutating func abandon() { phase = .idle }

  /// Gives the round up where it makes no progress, or where a replica is gone.
  mutating func tick(isWhole: Bool, now: Instant) {
    // A scrub says itself that it has failed, and may wait for those of other partitions.
    let isLate = scrubbed == nil && now - progressedAt > Self.timeout
    guard !isIdle, !isWhole || isLate else { return }
    phase = .idle
  }

  /// The round that waits until all records are compared.
  var scrubbed: UInt64? { if case .scrubbing = phase { round } else { nil } }

  /// They are, and whoever lacked anything that came before the fence holds it durably; or not.
  /// A scrub that was begun for an earlier round has not seen what this one is about.
  mutating func scrubEnded(_ round: UInt64, isEqual: Bool, now: Instant) -> [Order] {
    guard case .scrubbing(let through) = phase, round == self.round else { return [] }
    progressedAt = now
    phase = .idle
    return isEqual ? commit(through) : []
  }

  private mutating func commit(_ through: HybridTime) -> [Order] {
    phase = .idle
    committedSince = beganAt
    cost.duration = progressedAt - beganAt
    return [.ask(.commit(through: through), replicas), .committed(cost)]
  }

  // MARK: Answers

  /// `stable`: the sender's stable time. `floor`: that of the round's driver, below which T must
  /// rise.
  mutating func receive(
    _ message: RoundMessage, from replica: ReplicaID, stable: HybridTime, floor: HybridTime,
    now: Instant
  ) -> [Order] {
    guard message.round == round, replicas.contains(replica) else { return [] }
    progressedAt = now
    switch (phase, message) {
    case (.preparing(var marks), .mark(_, let mark)):
      marks.add(mark, of: replica)
      phase = .preparing(marks)
      guard marks.values.count == replicas.count else { return [] }
      return fence(marks.values.map(\.value).min() ?? .zero, floor: floor)
    case (.fencing(let through, var sums), .fenced(_, let sum)):
      sums.add(sum, of: replica)
      cost.bytes += sum?.encodedSize ?? 0
      phase = .fencing(through, sums)
      guard sums.values.count == replicas.count else { return [] }
      return compare(sums.values.map(\.value), through)
    case (.listing(let through, var lists), .listed(_, let outlines)):
      lists.add(outlines, of: replica)
      cost.keys += outlines.count
      cost.bytes += outlines.encodedSize
      phase = .listing(through, lists)
      guard lists.values.count == replicas.count else { return [] }
      names = Self.differing(lists.values.map(\.value))
      return proceed(through)
    // Its keys are too many for one message.
    case (.listing(let through, _), .fenced(_, nil)): return listFewer(through)
    case (.fetching(let through, var held), .fetched(_, let records, let count)):
      held.add(HeldRecords(records: records, count: count, stable: stable), of: replica)
      cost.bytes += records.encodedSize
      phase = .fetching(through, held)
      guard held.values.count == replicas.count else { return [] }
      return give(held, through)
    default: return []
    }
  }

  private mutating func fence(_ least: HybridTime, floor: HybridTime) -> [Order] {
    let through = least.wholeSecond
    guard through > floor else {
      phase = .idle
      return []
    }
    phase = .fencing(through, Answers())
    return [.ask(.fence(round: round, through: through), replicas)]
  }

  private mutating func compare(_ sums: [[SlotSum]?], _ through: HybridTime) -> [Order] {
    let known = sums.compactMap { $0 }
    guard known.count == sums.count else {
      phase = .scrubbing(through)
      return []
    }
    slots = Self.differing(known)
    return proceed(through)
  }

  private mutating func listFewer(_ through: HybridTime) -> [Order] {
    guard listed.count > 1 else {
      phase = .scrubbing(through)
      return []
    }
    slotsAtOnce = listed.count / 2
    slots = listed + slots
    return proceed(through)
  }

  /// The replica holds what it was given, durably.
  mutating func given(_ number: UInt64, to replica: ReplicaID, now: Instant) -> [Order] {
    guard case .giving(let through, var left) = phase, number == gift else { return [] }
    progressedAt = now
    left.removeAll { $0 == replica }
    phase = .giving(through, left)
    return left.isEmpty ? proceed(through) : []
  }

  /// The next keys, the next slots, or the end.
  private mutating func proceed(_ through: HybridTime) -> [Order] {
    // Answers to the last question may still come, or come twice: to this one they say nothing.
    round += 1
    if !names.isEmpty {
      phase = .fetching(through, Answers())
      return [.ask(.fetch(round: round, Array(names.prefix(Self.keysAtOnce))), replicas)]
    }
    if !slots.isEmpty {
      listed = Array(slots.prefix(slotsAtOnce))
      slots.removeFirst(listed.count)
      phase = .listing(through, Answers())
      return [.ask(.list(round: round, listed), replicas)]
    }
    return commit(through)
  }

  /// Merges the first keys that all have answered.
  private mutating func give(_ held: Answers<HeldRecords>, _ through: HybridTime) -> [Order] {
    let records = held.values.map(\.value)
    let answered = names.prefix(records.map(\.count).min() ?? 0)
    guard !answered.isEmpty else {
      phase = .idle
      return []
    }
    let page = HeldRecords.mergedPage(answered, records)
    names.removeFirst(page.count)
    gift += 1
    var orders: [Order] = []
    var receivers: [ReplicaID] = []
    for (replica, value) in held.values {
      let lacking = page.compactMap { $0 }.filter { !value.holds($0.record, stable: $0.stable) }
      guard !lacking.isEmpty else { continue }
      let given = lacking.map(\.record)
      receivers.append(replica)
      cost.records += given.count
      cost.bytes += given.encodedSize
      orders.append(.give(gift, given, replica))
    }
    phase = .giving(through, receivers)
    return receivers.isEmpty ? proceed(through) : orders
  }

  // MARK: Differences

  /// Slots that not all have with the same sum; each list is by slot.
  private static func differing(_ sums: [[SlotSum]]) -> [RecentSlot] {
    elementsThatDiffer(sums, by: { $0.slot < $1.slot }, isEqual: { $0.sum == $1.sum }).map(\.slot)
  }

  private static func differing(_ outlines: [[KeyOutline]]) -> [KeyName] {
    elementsThatDiffer(outlines, by: { $0.name < $1.name }, isEqual: { $0.digest == $1.digest })
      .map(\.name)
  }
}

extension RoundMessage {
  /// 0: it belongs to none.
  var round: UInt64 {
    switch self {
    case .prepare(let round), .mark(let round, _), .fence(let round, _), .fenced(let round, _),
      .list(let round, _), .listed(let round, _), .fetch(let round, _), .fetched(let round, _, _):
      round
    case .commit: 0
    }
  }
}
