package import KVBase
package import KVCommand
internal import KVNodeContract
internal import KVSaga
internal import KVWire

/// A client's transaction across partitions that has no write.
package struct AtomicRead: Sendable {
  let plan: TransactionPlan
  let isQuorum: Bool
  let times: RequestTimes

  package init(_ plan: TransactionPlan, isQuorum: Bool, arrival: Instant, timeout: TimeAmount?) {
    self.plan = plan
    self.isQuorum = isQuorum
    times = RequestTimes(arrival: arrival, deadline: timeout.map { arrival + $0 })
  }
}

/// One atomic read as its coordinator's leader drives it. An attempt reads all parts, and then asks
/// whether they are still intact. Each round repeats its messages until they are answered.
struct LiveRead: Sendable {
  enum Outcome: Sendable {
    case pending, conflict
    case done(CommandResult)
    case failed(Failure)
  }

  /// The size of the keys up to which a read that keeps conflicting holds writers everywhere.
  private static var wideHoldBytes: Int { 4 << 10 }

  let caller: Caller
  private let request: AtomicRead
  private let requestBytes: Int
  /// The first attempt also names the read's holds.
  private let firstAttempt: RunID
  private(set) var attempt: RunID
  private var tally: VoteTally
  /// These are used only for lookups, never iterated.
  private var views: [PartitionID: AtomicReadMessage.View] = [:]
  private var releasing: Set<SagaRun> = []
  /// The partitions that have not answered the second round, or `nil` during the first.
  private var unchecked: [PartitionID]?
  /// The result of the first round, once all parts have answered.
  private var found: TransactionResult?
  /// The runs that have released some of their keys, and were found to lock others.
  private var halfReleased: [SagaRun] = []
  private var expiring: ExpiringRecords
  /// The number of records that each page reads beyond its limit, to replace those that expire.
  private var spare: Int = 0
  private var held: [PartitionID] = []
  private var holdEnd: Instant?
  /// The only branch that the attempt reads, if both together have exceeded a limit.
  private var onlyBranch: Bool?
  private var isThenTooLarge: Bool = false
  private var lastRefusal: Failure?
  private var roundEnd: Instant
  private(set) var sendAt: Instant = .zero

  init(_ request: AtomicRead, from caller: Caller, attempt: RunID, now: Now) {
    self.caller = caller
    self.request = request
    self.attempt = attempt
    requestBytes = ReadBudget.cost(of: .transaction(request.plan.transaction))
    firstAttempt = attempt
    tally = VoteTally(request.plan)
    expiring = ExpiringRecords(start: now)
    roundEnd = request.times.endOfWait(from: now.instant)
  }

  var bytes: Int { requestBytes + tally.bytes + expiring.bytes }
  private var plan: TransactionPlan { request.plan }
  private var awaited: [PartitionID] { unchecked ?? tally.missing }

  // MARK: Inputs

  mutating func receive(_ message: AtomicReadMessage, in turn: inout CPTurn) -> Outcome {
    guard message.round == expiring.round else { return .pending }
    switch message.step {
    case .result(let partition, let view, let vote, let runs)
    where tally.missing.contains(partition):
      tally.add(vote, of: PartitionMark(partition, at: view.index))
      views[partition] = view
      releasing.formUnion(runs)
      expiring.add(message, of: partition, now: turn.now.instant)
      guard tally.missing.isEmpty else { break }
      let result: CommandResult = tally.decision.result
      guard case .transaction(let whole) = result, !AtomicReadFault.readNotChecked.isPlanted else {
        return outcome(ofUnchecked: result)
      }
      found = whole
      expiring.beginChecks(of: keys(in: nil))
      unchecked = plan.participants
      beginRound(now: turn.now.instant)
    case .checked(let partition, let isIntact, let locking)
    where unchecked?.contains(partition) == true:
      unchecked?.removeAll { $0 == partition }
      let torn: [SagaRun] = locking.filter(releasing.contains)
      halfReleased += torn.filter { !halfReleased.contains($0) }
      guard isIntact, torn.isEmpty || AtomicReadFault.sagaHalfRead.isPlanted else {
        return .conflict
      }
      expiring.noteGone(message.expiring)
      if awaited.isEmpty, let found { return endCheck(of: found, now: turn.now.instant) }
    case .declined(let partition, let reply) where awaited.contains(partition):
      guard case .failed(let failure)? = try? Reply(decoding: reply, .fixed) else { break }
      lastRefusal = failure
      let pause: TimeAmount = .milliseconds(20) + turn.status.peers.network.delay * 2
      sendAt = min(sendAt, turn.now.instant + pause)
    default: break
    }
    return .pending
  }

  private mutating func endCheck(of found: TransactionResult, now: Instant) -> Outcome {
    guard let result: TransactionResult = expiring.snapshot(from: found, of: plan) else {
      spare = min(2 * (spare + expiring.goneCount), Limits.pageRecords)
      return .conflict
    }
    guard expiring.needsAnotherRound else { return .done(.transaction(result)) }
    guard expiring.beginNextRound() else { return .conflict }
    unchecked = plan.participants
    beginRound(now: now)
    return .pending
  }

  /// The limits apply to each branch alone, so a read that is too large tries them one at a time.
  /// The result is `busy` if the comparisons have selected the other branch.
  private mutating func outcome(ofUnchecked result: CommandResult) -> Outcome {
    let tooLarge: CommandResult = .transactionRefused(.tooLarge)
    guard result == tooLarge || result == .busy else { return .done(result) }
    // The spare records do not count against the limits.
    guard exchange(&spare, with: 0) == 0 else { return .conflict }
    if onlyBranch == true { isThenTooLarge = result == tooLarge }
    // A write between two attempts can make the comparisons select the first branch after all.
    guard onlyBranch != false || result == .busy && !isThenTooLarge,
      !plan.transaction.comparisons.isEmpty || !plan.transaction.otherwise.isEmpty
    else {
      return .done(tooLarge)
    }
    onlyBranch = onlyBranch != true
    return .conflict
  }

  private mutating func beginRound(now: Instant) {
    roundEnd = request.times.endOfWait(from: now)
    lastRefusal = nil
    sendAt = .zero
  }

  /// Starts another attempt after a conflict. Returns false if the holds have ended, so that the
  /// client must queue again behind the writers that they have delayed.
  mutating func retry(as next: RunID, in turn: inout CPTurn) -> Bool {
    let now: Instant = turn.now.instant
    let end: Instant = holdEnd ?? now + turn.status.peers.network.readHold
    guard now < end else { return false }
    holdEnd = end
    forgetAttempt(in: &turn)
    let all: Footprint = keys(in: nil)
    let isSmall: Bool = all.bytes <= Self.wideHoldBytes
    // A transaction takes its first lock in its lowest partition, which the read may not use.
    let last: UInt16 = plan.participants.last?.rawValue ?? 0
    if held.isEmpty {
      held = plan.participants
    } else if isSmall {
      held = (0...last).map { PartitionID($0) }
    }
    for partition in held {
      let isParticipant: Bool = plan.participants.contains(partition)
      send(
        .hold(isSmall ? all : keys(in: partition), isParticipant: isParticipant), to: partition,
        in: &turn)
    }
    attempt = next
    tally = VoteTally(plan, spare: spare)
    expiring = ExpiringRecords(start: turn.now)
    views = [:]
    releasing = []
    unchecked = nil
    found = nil
    beginRound(now: now)
    return true
  }

  // MARK: Outputs

  /// The keys on which the first round's result depends, in one partition or in all.
  private func keys(in partition: PartitionID?) -> Footprint {
    let whole: Transaction = plan.transaction
    guard let result: TransactionResult = found, let results = result.results else {
      return Footprint(whole)
    }
    let operations: [TransactionOperation] = plan.operations(succeeded: result.succeeded)
    let positions: [Int] =
      partition.map { plan.positions(in: $0, succeeded: result.succeeded) }
      ?? Array(operations.indices)
    return Footprint(
      whole.keyspace, comparing: partition.map(plan.comparisons(in:)) ?? whole.comparisons,
      reading: positions.map { (operations[$0], results[$0]) })
  }

  mutating func sendDue(in turn: inout CPTurn) -> Outcome {
    let network: NetworkTimes = turn.status.peers.network
    let deadline: Instant = min(roundEnd + network.delay * 3, request.times.cutoff)
    guard turn.now.instant < deadline else {
      return .failed(Refusals.noAnswer(from: awaited[0], after: lastRefusal))
    }
    sendAt = min(turn.now.instant + network.twoPhaseResendInterval, deadline)
    for partition in awaited {
      if unchecked != nil, let view: AtomicReadMessage.View = views[partition] {
        send(.check(view, keys(in: partition)), to: partition, in: &turn)
      } else {
        var part: Transaction = plan.part(in: partition)
        part.then = part.then.map { $0.reading(spare: spare) }
        part.otherwise = part.otherwise.map { $0.reading(spare: spare) }
        if onlyBranch == true { part.otherwise = [] }
        if onlyBranch == false { part.then = [] }
        send(.read(part, releasing: halfReleased), to: partition, in: &turn)
      }
    }
    return .pending
  }

  func end(in turn: inout CPTurn) {
    forgetAttempt(in: &turn)
    for partition in held { send(.hold(nil, isParticipant: false), to: partition, in: &turn) }
  }

  /// A single check ends the tracking by itself.
  private func forgetAttempt(in turn: inout CPTurn) {
    guard unchecked == nil || expiring.round > 0 else { return }
    for partition in plan.participants { send(.forget, to: partition, in: &turn) }
  }

  private func send(
    _ step: AtomicReadMessage.Step, to partition: PartitionID, in turn: inout CPTurn
  ) {
    let isHold: Bool = if case .hold = step { true } else { false }
    var message = AtomicReadMessage(isHold ? firstAttempt : attempt, step)
    message.isQuorum = request.isQuorum
    if case .check = step {
      message.round = expiring.round
      message.expiring = expiring.records(in: partition)
    }
    if !held.isEmpty, turn.now.instant >= request.times.arrival {
      let age: TimeAmount = turn.now.instant - request.times.arrival
      message.ageMilliseconds = max(1, UInt16(clamping: age.milliseconds))
    }
    turn.shared.outbox.append((.atomicRead(message), partition))
  }
}

extension TransactionOperation {
  fileprivate func reading(spare: Int) -> Self {
    guard case .range(let range, let limit, let descending, let keysOnly) = self else {
      return self
    }
    let raised: Int = min(limit + spare, Limits.pageRecords)
    return .range(range, limit: raised, descending: descending, keysOnly: keysOnly)
  }
}

extension Refusals {
  static var keysKeepChanging: Failure {
    retry("the keys of the atomic read changed during every attempt", after: .milliseconds(5))
  }

  fileprivate static func noAnswer(from partition: PartitionID, after refusal: Failure?) -> Failure
  {
    let reason: String = refusal.map { " (\($0.message))" } ?? ""
    return retry(
      "partition \(partition.rawValue) did not serve its part of the read in time\(reason)",
      after: .milliseconds(100), cause: refusal?.cause)
  }
}
