internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Offers the available tasks of the partitions that this node leads to the workers that poll. See
/// Sources/Algorithms/KVSaga/Tasks/README.md.
///
/// An offer only names a saga, and the worker then claims its task with a log entry. A task is
/// offered to one poll at a time, and again if it is still available after `offerTime`.
struct TaskPolls: Sendable {
  private struct Offer: Sendable {
    let place: QueuePlace
    /// When the task can be offered next.
    var at: Instant
  }

  /// The head of a queue in one group. Followers have one too, because they may be elected.
  private struct Part: Sendable {
    let group: GroupID
    let count: Int
    var offers: [Offer]
    /// The group's elapsed time when the entries that reported the head were applied.
    let elapsed: UInt64
    let appliedAt: Instant

    /// The milliseconds for which a task has been available, or `nil` if it is not.
    func wait(of offer: Offer, now: Instant) -> UInt64? {
      let time: UInt64 = elapsed + (now - min(appliedAt, now)).milliseconds
      return time >= offer.place.time ? time - offer.place.time : nil
    }
  }

  private struct Poll: Sendable {
    let caller: Caller
    let count: Int
    let until: Instant
  }

  private struct Queue: Sendable {
    let name: SagaQueue
    var parts: [Part] = []
    var polls: [Poll] = []
    var polledAt: Instant?
    /// No poll can be answered before this time.
    var nextCheck: Instant = .distantFuture
  }

  private static var offerTime: TimeAmount { .milliseconds(100) }
  /// Further polls are refused as overloaded.
  private static var pollLimit: Int { 4096 }
  /// A queue without sagas and polls is forgotten after this time, or at once above `pollLimit`.
  private static var memory: TimeAmount { .seconds(600) }
  private static var leadershipInterval: TimeAmount { .seconds(1) }

  /// Sorted by name.
  private var queues: [Queue] = []
  private var pollCount: Int = 0
  /// Used only for lookups.
  private var led: Set<GroupID> = []
  private var nextLeadership: Instant = .zero
  private(set) var nextDeadline: Instant = .distantFuture

  private mutating func position(of name: SagaQueue) -> Int {
    let at: Int = firstPosition(below: queues.count) { queues[$0].name >= name }
    if at == queues.count || queues[at].name != name { queues.insert(Queue(name: name), at: at) }
    return at
  }

  // MARK: Inputs

  @inline(__always) mutating func applied(_ report: ApplyReport, now: Instant) {
    guard case .entries(let result) = report, let updates: SagaUpdates = result.sagas,
      updates.isFullState || !updates.queues.isEmpty
    else { return }
    update(updates, of: result.group, elapsed: result.elapsedMilliseconds, now: now)
  }

  private mutating func update(
    _ updates: SagaUpdates, of group: GroupID, elapsed: UInt64, now: Instant
  ) {
    if updates.isFullState {
      for at in queues.indices { queues[at].parts.removeAll { $0.group == group } }
      nextLeadership = .zero
    }
    for head in updates.queues {
      let at: Int = position(of: head.queue)
      let old: Int? = queues[at].parts.indices.first { queues[at].parts[$0].group == group }
      let known: [Offer] = old.map { queues[at].parts.remove(at: $0).offers } ?? []
      guard head.count > 0 else { continue }
      let offers: [Offer] = head.places.filter { $0.time < 1 << 62 }.map { place in
        known.first { $0.place == place }
          ?? Offer(
            place: place,
            at: now + .milliseconds(min(place.time - min(place.time, elapsed), 1 << 32)))
      }
      queues[at].parts.append(
        Part(group: group, count: head.count, offers: offers, elapsed: elapsed, appliedAt: now))
      guard !queues[at].polls.isEmpty else { continue }
      queues[at].nextCheck = now
      nextDeadline = now
    }
  }

  /// Returns false if too many polls wait.
  mutating func add(_ poll: TaskPoll, from caller: Caller, now: Instant) -> Bool {
    guard pollCount < Self.pollLimit else { return false }
    let at: Int = position(of: poll.queue)
    queues[at].polls.append(Poll(caller: caller, count: poll.count, until: now + poll.wait))
    queues[at].nextCheck = now
    pollCount += 1
    nextDeadline = now
    return true
  }

  mutating func clientDisconnected(_ connection: ConnectionID) {
    for at in queues.indices where pollCount > 0 {
      pollCount -= queues[at].polls.count { $0.caller.connection == connection }
      queues[at].polls.removeAll { $0.caller.connection == connection }
    }
  }

  /// Answers the selected polls without a task.
  mutating func end(now: Instant, _ outputs: inout NodeOutputs, where isSelected: (Caller) -> Bool)
  {
    for at in queues.indices where pollCount > 0 && !queues[at].polls.isEmpty {
      for position in queues[at].polls.indices.reversed()
      where isSelected(queues[at].polls[position].caller) {
        answer(position, in: at, with: [], now: now, &outputs)
      }
    }
  }

  private mutating func answer(
    _ position: Int, in at: Int, with sagas: [Bytes], now: Instant, _ outputs: inout NodeOutputs
  ) {
    outputs.reply(queues[at].polls.remove(at: position).caller, .admin(.tasks(sagas)))
    queues[at].polledAt = now
    pollCount -= 1
  }

  // MARK: Event loop iterations

  var hasPolls: Bool { pollCount > 0 }

  func needsLeadership(now: Instant) -> Bool { !queues.isEmpty && now >= nextLeadership }

  mutating func setLeadership(_ groups: [GroupID], now: Instant) {
    nextLeadership = now + Self.leadershipInterval
    let isFull: Bool = queues.count > Self.pollLimit
    queues.removeAll {
      $0.parts.isEmpty && $0.polls.isEmpty
        && (isFull || $0.polledAt.map { now - $0 > Self.memory } ?? true)
    }
    guard led != Set(groups) else { return }
    led = Set(groups)
    for at in queues.indices { queues[at].nextCheck = now }
    nextDeadline = now
  }

  /// Answers the polls for which there are tasks, and those whose wait has ended.
  mutating func serve(now: Instant, _ outputs: inout NodeOutputs) {
    nextDeadline = .distantFuture
    for at in queues.indices where !queues[at].polls.isEmpty {
      if now >= queues[at].nextCheck { serve(at, now: now, &outputs) }
      nextDeadline = min(nextDeadline, queues[at].nextCheck)
    }
  }

  private mutating func serve(_ at: Int, now: Instant, _ outputs: inout NodeOutputs) {
    var next: Instant = .distantFuture
    var available: [(waited: UInt64, part: Int, offer: Int)] = []
    for (number, part) in queues[at].parts.enumerated() where led.contains(part.group) {
      for (position, offer) in part.offers.enumerated() {
        guard offer.at <= now else {
          next = min(next, offer.at)
          continue
        }
        available.append((part.wait(of: offer, now: now) ?? 0, number, position))
      }
    }
    available.sort { $0.waited < $1.waited }
    while let poll: Poll = queues[at].polls.first, !available.isEmpty {
      var sagas: [Bytes] = []
      while sagas.count < poll.count, let (_, part, offer) = available.popLast() {
        queues[at].parts[part].offers[offer].at = now + Self.offerTime
        sagas.append(queues[at].parts[part].offers[offer].place.saga)
      }
      next = min(next, now + Self.offerTime)
      answer(0, in: at, with: sagas, now: now, &outputs)
    }
    for position in queues[at].polls.indices.reversed() {
      let until: Instant = queues[at].polls[position].until
      if until <= now {
        answer(position, in: at, with: [], now: now, &outputs)
      } else {
        next = min(next, until)
      }
    }
    queues[at].nextCheck = queues[at].polls.isEmpty ? .distantFuture : next
  }

  // MARK: Status

  /// Reports the queues of the groups in `led`, and those that workers poll.
  func reports(led: [GroupID], now: Instant) -> [QueueReport] {
    let led = Set(led)
    let all: [QueueReport] = queues.compactMap { queue in
      let parts: [Part] = queue.parts.filter { led.contains($0.group) }
      var report = QueueReport(queue.name)
      report.count = parts.reduce(0) { $0 + UInt64($1.count) }
      report.oldestMilliseconds = parts.compactMap { part in
        part.offers.first.flatMap { part.wait(of: $0, now: now) }
      }.max()
      report.unpolledMilliseconds =
        queue.polls.isEmpty ? queue.polledAt.map { (now - min($0, now)).milliseconds } : 0
      return report.count > 0 || report.unpolledMilliseconds != nil ? report : nil
    }
    let longest = all.sorted { $0.oldestMilliseconds ?? 0 > $1.oldestMilliseconds ?? 0 }
    return longest.prefix(QueueReport.maximumCount).sorted { $0.queue < $1.queue }
  }
}
