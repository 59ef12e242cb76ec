internal import KVBase
internal import KVSaga
internal import KVState

/// Drives the sagas that a group coordinates, as part of its `GroupLeader`. It sends each saga's
/// pending messages to the participants and resends them until the response is applied.
///
/// All messages are derived from the saga records, so a new leader continues where the old one
/// stopped. A new leader starts only when it applies the first entry of a term, normally its own,
/// because that reports all unfinished sagas. If it started earlier, it would tell participants
/// that sagas unknown to it have ended.
struct SagaDriver: Sendable {
  private struct Live: Sendable {
    var record: SagaRecord
    var sendAt: Instant
    /// How many times the saga's current messages have been sent.
    var sends = 0
    /// When the saga's current messages first became due on this leader. The step's timeout counts
    /// from this time.
    var since: Instant
    /// Messages that were sent before the record last changed. The next send leaves them out.
    var inFlight: [SagaMessage] = []
  }

  private static let firstPause = TimeAmount.milliseconds(200)
  private static let doublings = 4
  private static let parkedLimit: Int = 512
  private static let longestRetryMilliseconds: UInt64 = 60_000

  private let group: GroupID
  /// The unfinished sagas, sorted by ID; `nil` until this leader knows all of them.
  private var known: [Live]?
  private var contested = ContestedKeys()
  /// The sagas that this leader has parked lately. Used only for lookups, and emptied when full.
  private var parked: Set<Bytes> = []
  private var reminders = SagaReminders()
  private var versionBase: UInt64 = 0
  private var nextSend = Instant.distantFuture
  var nextDeadline: Instant { min(nextSend, reminders.nextDeadline) }
  var counts: (unfinished: Int, stuck: Int) {
    (known?.count ?? 0, known?.count(where: \.record.isStuck) ?? 0)
  }

  init(of group: GroupID) { self.group = group }

  /// Returns whether the saga is known to be unfinished, and to need no operator.
  func isRunning(_ saga: Bytes) -> Bool {
    guard let known, case (let at, true) = Self.find(saga, in: known) else {
      return parked.contains(saga)
    }
    return !known[at].record.isStuck
  }

  private static func find(_ saga: Bytes, in live: [Live]) -> (at: Int, exists: Bool) {
    let at: Int = firstPosition(below: live.count) { live[$0].record.id.name >= saga }
    return (at, at < live.count && live[at].record.id.name == saga)
  }

  /// Handles the saga updates from applying the entries through `index`.
  mutating func applied(
    _ updates: SagaUpdates, through index: LogIndex, delay: TimeAmount, now: Instant,
    _ outbox: inout [SagaOutboxEntry]
  ) {
    for response in updates.responses { outbox.append(SagaOutboxEntry(to: response)) }
    reminders.applied(updates, now: now)
    versionBase = updates.versionBase
    if CPEngineFault.sagasJudgedEarly.isPlanted, known == nil { known = [] }
    guard var live = updates.isFullState ? [] : known else { return }
    // Drop the second reference so that `live` is mutated in place instead of copied.
    known = nil
    if updates.isFullState {
      contested = ContestedKeys()
      parked = []
    }
    for record in updates.records {
      // A saga may already hold a key through a message of the previous leader.
      let isAdmitted: Bool = updates.isFullState || contested.admits(record, now: now)
      set(record, isAdmitted: isAdmitted, in: &live, now: now)
    }
    known = live
    send(applied: index, delay: delay, now: now, &outbox)
    guard !updates.reminders.isEmpty else { return }
    let unfinished = (known ?? []).map(\.record.run.index)
    // A participant has asked which sagas have ended. A watermark covers all ended sagas only if it
    // lists every unfinished one, so list them all. On ordinary messages the list is limited.
    let watermark = SagaWatermark(
      live: unfinished, applied: runIndex(at: index), limit: unfinished.count)
    for other in updates.reminders {
      outbox.append(
        SagaOutboxEntry(destination: .group(other), entry: .ended(coordinator: group, watermark)))
    }
  }

  /// Returns the index of a saga run that starts with the log entry at `index`.
  private func runIndex(at index: LogIndex) -> LogIndex {
    GroupProgress.recordVersion(at: index, base: versionBase)
  }

  private mutating func set(
    _ record: SagaRecord, isAdmitted: Bool, in live: inout [Live], now: Instant
  ) {
    let (at, isKnown) = Self.find(record.id.name, in: live)
    if record.isStaged {
      if parked.count >= Self.parkedLimit { parked = [] }
      if record.isParked {
        parked.insert(record.id.name.detached())
      } else {
        parked.remove(record.id.name)
      }
    }
    if record.outcome != nil || record.isParked {
      if isKnown { live.remove(at: at) }
      return
    }
    let begin: Instant = isAdmitted ? now + Self.pause(before: record) : .distantFuture
    var new = Live(record: record, sendAt: begin, since: begin)
    // Compensations and releases are sent concurrently, and each response changes the record.
    switch record.state {
    case .compensating where isKnown, .ending where isKnown:
      new.inFlight = live[at].sends > 0 ? live[at].record.messages : live[at].inFlight
    case .compensating, .ending, .running, .waiting, .stuck, .ended: break
    }
    if isKnown { live[at] = new } else { live.insert(new, at: at) }
  }

  /// Returns the delay before a saga's current step is first sent.
  ///
  /// A saga that restarts after a conflict with another saga's write intent waits for a random
  /// time, whose upper bound grows with each restart up to a maximum. The oldest waiting saga
  /// retries sooner, because no other saga can take the key before it. A rejected step waits as its
  /// retry policy specifies, with ±50% jitter.
  private static func pause(before record: SagaRecord) -> TimeAmount {
    guard case .running(let running) = record.state, !running.isCancelling else { return .zero }
    let step = record.operations[running.step]
    if running.attempt > 0, running.attempt <= UInt32(step.retries), running.version == nil,
      !record.stage.isUnwinding
    {
      let pause = UInt64(step.retryMilliseconds) << UInt64(min(running.attempt - 1, 16))
      let mean = min(pause, longestRetryMilliseconds)
      return .milliseconds(mean / 2 + jitter(record, UInt64(running.attempt), below: mean + 1))
    }
    guard record.runs > 1, running.step == record.stage.start, running.attempt == 0 else {
      return .zero
    }
    var doublings = record.runs
    if record.conflict?.isNext == true { doublings = max(0, record.runs - 30) }
    let longest = UInt64(10) << UInt64(min(doublings, 7))
    return .milliseconds(1 + jitter(record, 0, below: longest))
  }

  /// Returns a pseudo-random number below `limit`, seeded by the saga's current run and `number`.
  private static func jitter(_ record: SagaRecord, _ number: UInt64, below limit: UInt64) -> UInt64
  {
    var random = SeededRandom(seed: record.run.index.rawValue &* 64 &+ number)
    return random.below(limit)
  }

  /// Sends the saga messages and the reminders (see `SagaReminders`) that are due. A message, the
  /// commit of its step and the commit of the response may each take the network's `delay`.
  mutating func send(
    applied: LogIndex, delay: TimeAmount, now: Instant, _ outbox: inout [SagaOutboxEntry]
  ) {
    for coordinator in reminders.take(now: now) {
      outbox.append(
        SagaOutboxEntry(destination: .group(coordinator), entry: .reminder(group)))
    }
    nextSend = .distantFuture
    guard var live = known, !live.isEmpty else { return }
    // Drop the second reference so that `live` is mutated in place instead of copied.
    known = nil
    for saga in contested.takeAdmitted(now: now) {
      guard case (let at, true) = Self.find(saga, in: live) else { continue }
      live[at].sendAt = now
      live[at].since = now
    }
    nextSend = contested.nextDeadline
    if live.indices.contains(where: { live[$0].sendAt <= now }) {
      let watermark = SagaWatermark(
        live: live.indices.map { live[$0].record.run.index }, applied: runIndex(at: applied))
      for at in live.indices where live[at].sendAt <= now {
        Self.send(&live[at], watermark, travel: delay * 3, now: now, &outbox)
      }
    }
    for at in live.indices {
      nextSend = min(nextSend, live[at].sendAt)
    }
    known = live
  }

  private static func send(
    _ live: inout Live, _ watermark: SagaWatermark, travel: TimeAmount, now: Instant,
    _ outbox: inout [SagaOutboxEntry]
  ) {
    let record = live.record
    let pause = firstPause * (1 << min(live.sends, doublings)) + travel
    let late = jitter(record, UInt64(live.sends), below: pause.nanoseconds / 4)
    live.sendAt = now + pause + TimeAmount(nanoseconds: late)
    live.sends += 1
    for message in record.messages where !live.inFlight.contains(message) {
      outbox.append(
        SagaOutboxEntry(
          destination: .key(message.operation.keyspace, message.operation.key),
          entry: .message(message, watermark)))
    }
    live.inFlight = []
    if let wait: SagaWait = record.wait {
      let entry = SagaEntry.timedOut(record.run, record.id, number: wait.step, attempt: .max)
      outbox.append(SagaOutboxEntry(destination: .group(record.run.coordinator), entry: entry))
    }
    guard case .running(let running) = record.state, !running.isCancelling,
      record.role(of: running.step) != .retriable
    else { return }
    let end =
      live.since + .milliseconds(UInt64(record.operations[running.step].timeoutMilliseconds))
    guard now >= end else {
      live.sendAt = min(live.sendAt, end)
      return
    }
    let entry = SagaEntry.timedOut(
      record.run, record.id, number: running.step, attempt: running.attempt)
    outbox.append(
      SagaOutboxEntry(destination: .group(record.run.coordinator), entry: entry))
  }
}
