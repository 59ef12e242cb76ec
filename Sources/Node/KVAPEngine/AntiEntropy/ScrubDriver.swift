internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Scrubs one keyspace of a partition: compares all of its records across replicas. Anti-entropy
/// rounds, in contrast, examine only writes above the stable time, up to which all replicas should
/// already agree. The caller requests the scrub step by step, and no state is kept between steps.
///
/// 1. *Sum*: Each replica returns a checksum per key range for its next records. Ranges with equal
///    checksums need no further work.
/// 2. *List*: For a range that differs, each replica returns one digest per record.
/// 3. *Fetch*: Each replica returns its records for the keys that differ.
/// 4. *Transfer*: Each replica is sent the merged records that it lacks.
///
/// **Differences that a merge must not resolve.** Replicas are assumed to agree up to the stable
/// time, so a value of that age counts as deleted if any replica lacks it. If a replica has lost
/// such records, a merge would therefore delete them everywhere. `APRecord.lost` distinguishes such
/// a loss from a deletion. Lost values are left unchanged on all replicas and reported, so that an
/// operator can rewrite or delete them.
struct ScrubDriver: Sendable {
  /// An action for the replica to execute. Responses carry the ID of their request.
  enum Action: Sendable {
    case sum(UInt64, ScrubRange, [ReplicaID])
    case fetch(UInt64, [KeyName], [ReplicaID])
    /// Send merged records to a replica. `stable` is the replicas' stable time when the records
    /// were read, and must be sent with them.
    case transfer(UInt64, [KeyedRecord], ReplicaID, stable: HybridTime)
    case done(RepairStep)
    /// The step failed because these replicas did not respond in time, or was abandoned.
    case failed([ReplicaID])
  }

  private enum Phase: Sendable {
    case idle
    case summing(ReplicaResponses<RangeSums>)
    case listing(ReplicaResponses<RangeSums>)
    case fetching(ReplicaResponses<FetchedRecords>)
    /// Waiting for these replicas to acknowledge the records that they were sent.
    case transferring([ReplicaID])
    /// Waiting for the rate limit, or before a retry.
    case pausing
    /// The next tick fails the step.
    case abandoned
  }

  /// The sorted keys of a range whose checksums differ between replicas. All of these keys have
  /// been compared once `names` is empty. Until then, only those up to `finishedThrough` have been.
  private struct Listed: Sendable {
    var keys: [Bytes]
    var through: Bytes?
    var endsRange: Bool
    var finishedThrough: Bytes?
  }

  private static let listedAtOnce = 256
  private static let keysAtOnce = 64
  private static let timeout = TimeAmount.seconds(2)
  /// Target duration of one scrub step (one request from the caller). Short steps let the caller
  /// see progress.
  private static let stepLength = TimeAmount.milliseconds(500)
  /// Maximum number of times that a fetch is repeated because the responses have different stable
  /// times and cannot be compared. Replicas learn the result of an anti-entropy round at slightly
  /// different moments.
  private static let attempts = 5
  private static let retryPause = TimeAmount.milliseconds(20)

  private var phase = Phase.idle
  private var command = RepairCommand(keyspace: .system, after: nil, isDryRun: true)
  private var own = ReplicaID(rawValue: 0)
  private var replicas: [ReplicaID] = []
  private var number: UInt64 = 0
  private var ranges: [ComparedRange] = []
  private var listed: Listed?
  private var names: [KeyName] = []
  private var attempt = 0
  private var step = RepairStep()
  /// The next keyspace in which any replica has records. Valid once the current keyspace has been
  /// fully compared.
  private(set) var nextKeyspace: KeyspaceID?
  private var startedAt = Instant.zero
  private var progressedAt = Instant.zero
  /// The earliest time at which the scrub may continue without exceeding its rate limit.
  private var dueAt = Instant.zero
  var share = BulkShare()

  var isIdle: Bool { if case .idle = phase { true } else { false } }

  /// Starts one step of the scrub, which compares the records after the key `command.after`.
  ///
  /// - Parameter number: A request ID higher than those of all previous steps.
  /// - Parameter replicas: The reachable replicas, including `own`.
  mutating func begin(
    _ number: UInt64, _ command: RepairCommand, own: ReplicaID, _ replicas: [ReplicaID],
    now: Instant
  ) -> [Action] {
    let previous = self.number
    requireInvariant(isIdle, "starting scrub step \(number) while \(previous) is in progress")
    self.number = max(number, self.number + 1)
    self.command = command
    self.own = own
    self.replicas = replicas
    ranges = []
    listed = nil
    names = []
    attempt = 0
    step = RepairStep(next: command.after)
    step.replicas = replicas.map(\.node)
    nextKeyspace = nil
    startedAt = now
    progressedAt = now
    dueAt = now
    phase = .summing(ReplicaResponses())
    return [.sum(self.number, ScrubRange(command.keyspace, after: command.after), replicas)]
  }

  /// Ends the step, because the replica set has changed. The step could otherwise pass on a record
  /// of a lost replica under the new epoch, and reach only some replicas before a round commits.
  mutating func abandon() {
    if !isIdle { phase = .abandoned }
  }

  /// Resumes a paused step when the rate limit allows, and fails the step if a replica has not
  /// responded in time. A message may be in flight for `delay`.
  mutating func tick(delay: TimeAmount = .zero, now: Instant) -> [Action] {
    let answered: [ReplicaID]
    switch phase {
    case .idle: return []
    case .pausing: return proceed(now: now)
    case .abandoned:
      phase = .idle
      return [.failed([])]
    case .summing(let answers), .listing(let answers): answered = answers.values.map(\.replica)
    case .fetching(let answers): answered = answers.values.map(\.replica)
    case .transferring(let left): answered = replicas.filter { !left.contains($0) }
    }
    guard now - progressedAt > Self.timeout + delay else { return [] }
    phase = .idle
    return [.failed(replicas.filter { !answered.contains($0) })]
  }

  // MARK: Responses

  mutating func summed(
    _ number: UInt64, _ sums: RangeSums, by replica: ReplicaID, now: Instant
  ) -> [Action] {
    guard number == self.number, replicas.contains(replica) else { return [] }
    progressedAt = now
    chargeBytes(sums.sums, of: replica)
    // Accept only a higher keyspace ID as the next keyspace. Otherwise the scrub would never end.
    if let next = sums.next, next > command.keyspace {
      nextKeyspace = min(nextKeyspace ?? next, next)
    }
    switch phase {
    case .summing(var answers):
      answers.add(sums, of: replica)
      phase = .summing(answers)
      guard answers.values.count == replicas.count else { return [] }
      if answers.values.contains(where: \.value.isDropped) { return endKeyspace() }
      ranges = ComparedRange.all(answers.values.map(\.value))
      charge(records: ranges.reduce(0) { $0 + $1.records }, now: now)
    case .listing(var answers):
      answers.add(sums, of: replica)
      phase = .listing(answers)
      guard answers.values.count == replicas.count else { return [] }
      if answers.values.contains(where: \.value.isDropped) { return endKeyspace() }
      list(answers.values.map(\.value), now: now)
    default: return []
    }
    return proceed(now: now)
  }

  mutating func fetched(
    _ number: UInt64, _ records: FetchedRecords, by replica: ReplicaID, now: Instant
  ) -> [Action] {
    guard number == self.number, case .fetching(var answers) = phase, replicas.contains(replica)
    else { return [] }
    progressedAt = now
    chargeBytes(records.records, of: replica)
    answers.add(records, of: replica)
    phase = .fetching(answers)
    guard answers.values.count == replicas.count else { return [] }
    return merge(answers, now: now)
  }

  /// Handles a replica's confirmation that the transferred records are durable.
  mutating func acknowledged(_ number: UInt64, to replica: ReplicaID, now: Instant) -> [Action] {
    guard number == self.number, case .transferring(var left) = phase else { return [] }
    progressedAt = now
    left.removeAll { $0 == replica }
    phase = .transferring(left)
    return left.isEmpty ? proceed(now: now) : []
  }

  // MARK: Steps

  private mutating func proceed(now: Instant) -> [Action] {
    guard now >= dueAt else {
      phase = .pausing
      return []
    }
    progressedAt = now
    let isOver = now - startedAt > Self.stepLength
    if !names.isEmpty {
      if isOver, let listed, let lastFinished = listed.finishedThrough {
        step.next = lastFinished
        step.compared += UInt64(listed.keys.count { $0 <= lastFinished })
        return end()
      }
      number += 1
      phase = .fetching(ReplicaResponses())
      let next = Array(names.prefix(Self.keysAtOnce))
      for replica in replicas { chargeBytes(next, of: replica) }
      return [.fetch(number, next, replicas)]
    }
    if let done = listed {
      listed = nil
      step.next = done.through
      step.compared += UInt64(done.keys.count)
      if done.endsRange { ranges.removeFirst() }
    }
    while let range = ranges.first {
      guard range.isEqual else {
        // End a step that has used up its time, but only after it has made some progress.
        if isOver, step.next != command.after { break }
        number += 1
        phase = .listing(ReplicaResponses())
        let part = ScrubRange(
          command.keyspace, after: step.next, through: range.through, recordsPerSum: 1,
          limit: Self.listedAtOnce)
        return [.sum(number, part, replicas)]
      }
      step.next = range.through
      step.compared += range.records
      ranges.removeFirst()
    }
    return end()
  }

  /// Skips the rest of a keyspace that some replica has dropped. The others will drop it too, so
  /// the differences do not indicate damage.
  private mutating func endKeyspace() -> [Action] {
    step.next = nil
    return end()
  }

  private mutating func end() -> [Action] {
    phase = .idle
    return [.done(step)]
  }

  private mutating func list(_ answers: [RangeSums], now: Instant) {
    let end = answers.compactMap(\.through).min()
    let lists = answers.map { answer in
      answer.sums.filter { sum in end.map { sum.last <= $0 } ?? true }
    }
    names = elementsThatDiffer(lists, by: { $0.last < $1.last }, isEqual: { $0.sum == $1.sum })
      .map { KeyName(command.keyspace, $0.last) }
    let keys = elementsThatDiffer(lists, by: { $0.last < $1.last }, isEqual: { _, _ in false })
      .map(\.last)
    listed = Listed(keys: keys, through: end ?? ranges.first?.through, endsRange: end == nil)
    charge(records: UInt64(keys.count), now: now)
  }

  private mutating func merge(_ answers: ReplicaResponses<FetchedRecords>, now: Instant) -> [Action]
  {
    let held = answers.values.map(\.value)
    let page = FetchedRecords.mergedPage(names.prefix(held.map(\.count).min() ?? 0), held)
    let stable = held[0].stable
    let isComparable = held.allSatisfy { $0.stable == stable }
    if !isComparable, attempt < Self.attempts {
      attempt += 1
      dueAt = max(dueAt, now + Self.retryPause)
      return proceed(now: now)
    }
    attempt = 0
    var merged: [KeyedRecord] = []
    var repaired: UInt64 = 0
    for (name, record) in zip(names, page) {
      guard isComparable else {
        step.differing += 1
        continue
      }
      let comparison = RecordComparison(name, held, stable: stable)
      guard !comparison.isEqual else { continue }
      step.differing += 1
      let isUndecidable = comparison.isUndecidable
      if isUndecidable { step.add(comparison.undecided(answers)) }
      // Merge the recent versions even if the replicas disagree about older data. An anti-entropy
      // round will raise the stable time past those versions, so all replicas must have them.
      guard comparison.isMergeable, let record else { continue }
      merged.append(record.record)
      if !isUndecidable { repaired += 1 }
    }
    let finishedCount = max(1, page.count)
    listed?.finishedThrough = names[finishedCount - 1].key
    names.removeFirst(finishedCount)
    guard !command.isDryRun else { return proceed(now: now) }
    step.repaired += repaired
    return sendMerged(merged, answers, stable, now: now)
  }

  private mutating func sendMerged(
    _ merged: [KeyedRecord], _ answers: ReplicaResponses<FetchedRecords>, _ stable: HybridTime,
    now: Instant
  ) -> [Action] {
    number += 1
    var actions: [Action] = []
    var receivers: [ReplicaID] = []
    for (replica, held) in answers.values {
      let lacking = merged.filter { !held.holds($0, stable: stable) }
      guard !lacking.isEmpty else { continue }
      receivers.append(replica)
      chargeBytes(lacking, of: replica)
      actions.append(.transfer(number, lacking, replica, stable: stable))
    }
    phase = .transferring(receivers)
    return receivers.isEmpty ? proceed(now: now) : actions
  }

  // MARK: Rate limiting

  /// Charges the bytes sent to or received from another replica to the step and its rate limit.
  private mutating func chargeBytes<Element: ListElement>(_ list: [Element], of replica: ReplicaID)
  {
    guard replica != own else { return }
    let bytes = UInt64(list.encodedSize)
    step.bytes += bytes
    dueAt = dueAt + time(for: bytes, at: APLimits.scrubBytesPerSecond)
  }

  private mutating func charge(records: UInt64, now: Instant) {
    // Time in which the scrub was idle does not allow a later burst above the rate limit.
    dueAt = max(dueAt, now) + time(for: records, at: APLimits.scrubRecordsPerSecond)
  }

  private func time(for amount: UInt64, at rate: UInt64) -> TimeAmount {
    TimeAmount(nanoseconds: amount * 1_000_000_000 / UInt64(share.of(Int(rate))))
  }
}
