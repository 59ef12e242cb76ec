package import KVBase
internal import KVCommand
package import KVNodeContract
internal import KVState
internal import KVWire

/// One run as its coordinator's leader drives it. Each phase repeats its messages until they are
/// answered or applied. The run's own entries are messages to its own partition.
struct LiveRun: Sendable {
  enum Phase: Sendable {
    /// The parts are prepared one at a time in ascending order, or all at once without waiting for
    /// a lock. Either way, runs cannot deadlock.
    case voting(until: Instant)
    case deciding(RunCommit?, isSent: Bool)
    /// The commit is applied, and these writers have yet to confirm their finish.
    case finishing(RunCommit, [PartitionID])
    /// A shareable end has not been sent yet, and may join the decision of another run.
    case ending(isShareable: Bool)
  }

  /// How long a shareable end waits for a decision. A retry of its run is refused meanwhile.
  private static var endDelay: TimeAmount { .milliseconds(10) }

  let stored: TransactionRun
  /// When this leader started or adopted the run.
  let since: Instant
  private let times: RequestTimes
  private(set) var phase = Phase.deciding(nil, isSent: false)
  /// These two are `nil` for a run of an earlier leader.
  private var tally: VoteTally?
  private var caller: Caller?
  private var requestBytes = 0
  private var result = CommandResult.busy
  /// The reply if the result is `busy`.
  private var failure: Failure?
  var sendAt = Instant.zero
  /// The client's write, if the parts are prepared in parallel.
  var parallelWrite: PendingWrite?

  /// Adopts the run of an earlier leader. Its votes are lost, so it aborts unless it is committed.
  init(_ run: TransactionRun, since: Instant) {
    stored = run
    self.since = since
    times = RequestTimes(arrival: since)
  }

  init(
    _ run: TransactionRun, _ plan: TransactionPlan, from caller: Caller, claim: LockTable.Claim?,
    in turn: inout CPTurn
  ) {
    let now: Instant = turn.now.instant
    stored = run
    since = now
    times = claim?.times ?? RequestTimes(arrival: now)
    requestBytes = claim?.request.bytes ?? 0
    tally = VoteTally(plan)
    self.caller = caller
    phase = .voting(until: times.endOfWait(from: now))
    // The coordinator's own vote is already in the outbox.
    sendAt = Self.resendTime(in: &turn)
  }

  var bytes: Int { requestBytes + (tally?.bytes ?? 0) }
  var hasCaller: Bool { caller != nil }

  /// Valid once the run has ended. A parallel run that has met a lock is repeated in order.
  var writeToRepeat: PendingWrite? {
    guard case .deciding(nil, _) = phase, result == .busy, failure == nil else { return nil }
    return parallelWrite
  }

  /// The partitions whose votes are due. The coordinator's own vote precedes all others.
  private var voters: ArraySlice<PartitionID> {
    let missing: [PartitionID] = tally?.missing ?? []
    return parallelWrite == nil || missing.first == stored.id.coordinator
      ? missing.prefix(1) : missing[...]
  }

  /// Whether some partitions may have the run's writes while others lack them, now or after the
  /// entries in flight.
  var isCommitting: Bool {
    switch phase {
    case .voting, .ending: false
    case .deciding(let commit, let isSent): commit != nil && isSent
    case .finishing: true
    }
  }

  /// The partition from which the run needs a response.
  var awaited: PartitionID {
    if case .finishing(_, let writers) = phase, let first = writers.first { return first }
    if case .voting = phase, let next = tally?.missing.first { return next }
    return stored.id.coordinator
  }

  private static func resendTime(in turn: inout CPTurn) -> Instant {
    turn.now.instant + turn.status.peers.network.twoPhaseResendInterval
  }

  private mutating func enter(_ next: Phase) {
    phase = next
    sendAt = .zero
  }

  mutating func abort(with failure: Failure) {
    guard case .voting = phase else { return }
    self.failure = failure
    enter(.deciding(nil, isSent: false))
  }

  // MARK: Inputs

  mutating func receive(_ step: TwoPhaseMessage.Step, now: Instant) {
    if case .finished(let entry, let version) = step { return finished(entry, version: version) }
    guard case .voting = phase else { return }
    switch step {
    case .vote(let entry, let vote) where voters.contains(entry.partition):
      tally?.add(vote, of: entry)
      guard tally?.missing.isEmpty == true, let decision = tally?.decision else {
        // The other prepares of a parallel run are in flight.
        guard parallelWrite == nil || entry.partition == stored.id.coordinator else { return }
        return enter(.voting(until: times.endOfWait(from: now)))
      }
      result = decision.result
      enter(.deciding(decision.commit, isSent: false))
    case .refused(let partition, let refusal) where voters.contains(partition):
      result = refusal
      enter(.deciding(nil, isSent: false))
    case .declined(let partition, let reply) where voters.contains(partition):
      if case .failed(let failure)? = try? Reply(decoding: reply, .fixed) { abort(with: failure) }
    default: break
    }
  }

  private mutating func finished(_ entry: PartitionMark, version: LogIndex) {
    guard case .finishing(let commit, let writers) = phase, writers.contains(entry.partition) else {
      return
    }
    if case .transaction(var whole) = result {
      whole.indexes = whole.indexes.map { $0.partition == entry.partition ? entry : $0 }
      tally?.assign(version, of: entry.partition, in: &whole)
      result = .transaction(whole)
    }
    phase = .finishing(commit, writers.filter { $0 != entry.partition })
    // The end of a run with an idempotency key reads a row, so it needs an entry of its own.
    let isShareable: Bool = tally != nil && tally?.plan.transaction.idempotencyKey == nil
    if writers.count == 1 { enter(.ending(isShareable: isShareable)) }
  }

  /// Handles the applied decision to commit, and releases the parts that only read.
  mutating func committed(_ run: TransactionRun, in turn: inout CPTurn) {
    guard case .deciding = phase, let commit = run.commit else { return }
    if tally == nil, TwoPhaseFault.laterDecisionWins.isPlanted { return }
    if tally == nil { result = run.result }
    let writers = commit.writers.map(\.partition)
    for partition in run.participants.dropFirst() {
      send(.finish(writers.contains(partition) ? commit : nil), to: partition, in: &turn)
    }
    phase = .finishing(commit, writers)
    sendAt = Self.resendTime(in: &turn)
  }

  /// Releases the parts of a run without a commit. A participant that misses this message asks.
  func ended(in turn: inout CPTurn) {
    guard case .deciding(nil, _) = phase else { return }
    let last: PartitionID = (parallelWrite == nil ? tally?.missing.first : nil) ?? PartitionID(.max)
    for partition in stored.participants.dropFirst() where partition <= last {
      send(.finish(nil), to: partition, in: &turn)
    }
  }

  // MARK: Outputs

  /// Whether `sendDue` will send the decision.
  func isDeciding(pauseEnd: Instant, now: Instant) -> Bool {
    guard case .deciding(let commit, let isSent) = phase else { return false }
    return commit == nil || isSent || now >= pauseEnd
  }

  /// Delays a shareable end that has just become due.
  mutating func awaitOtherDecision(now: Instant) {
    guard case .ending(isShareable: true) = phase, sendAt == .zero else { return }
    sendAt = now + Self.endDelay
  }

  /// Returns a shareable end. If its carrier is lost, the run repeats it as an entry of its own.
  mutating func takeEnd(in turn: inout CPTurn) -> RunEnd? {
    guard case .ending(isShareable: true) = phase else { return nil }
    phase = .ending(isShareable: false)
    sendAt = Self.resendTime(in: &turn)
    return RunEnd(stored.id.number, result: storedResult)
  }

  /// `pauseEnd` is the time until which no run may commit. `ends` requires `isDeciding`.
  mutating func sendDue(pauseEnd: Instant, carrying ends: [RunEnd], in turn: inout CPTurn) {
    let now = turn.now.instant
    // The prepare, its commit and the vote may each wait for a slow link.
    let travel: TimeAmount = turn.status.peers.network.delay * 3
    var voteDeadline: Instant = .distantFuture
    if case .voting(let end) = phase { voteDeadline = min(end + travel, times.cutoff) }
    if now >= voteDeadline { abort(with: Refusals.noVote(from: awaited)) }
    sendAt = Self.resendTime(in: &turn)
    switch phase {
    case .voting:
      sendAt = min(sendAt, voteDeadline)
      guard let plan = tally?.plan else { return }
      let isReadOnly = plan.transaction.isReadOnly
      for partition in voters {
        send(.prepare(plan.part(in: partition), isReadOnly: isReadOnly), to: partition, in: &turn)
      }
    case .deciding where !isDeciding(pauseEnd: pauseEnd, now: now): sendAt = pauseEnd
    case .deciding(let commit, _):
      phase = .deciding(commit, isSent: true)
      var decision = TwoPhaseMessage(stored.id, in: stored.keyspace, .decide(storedResult, commit))
      decision.ends = ends
      turn.shared.send(decision, to: stored.id.coordinator)
    case .finishing(let commit, let writers):
      for partition in writers { send(.finish(commit), to: partition, in: &turn) }
    case .ending:
      phase = .ending(isShareable: false)
      send(.end(storedResult), to: stored.id.coordinator, in: &turn)
    }
  }

  private func send(_ step: TwoPhaseMessage.Step, to partition: PartitionID, in turn: inout CPTurn)
  {
    var message = TwoPhaseMessage(stored.id, in: stored.keyspace, step)
    if case .voting = phase {
      message.ageMilliseconds = UInt16(clamping: (turn.now.instant - times.arrival).milliseconds)
      message.isParallel = parallelWrite != nil
    }
    turn.shared.send(message, to: partition)
  }

  /// The retry of a read runs again, so its entry needs no result.
  private var storedResult: CommandResult {
    guard tally?.plan.transaction.isReadOnly != true else { return .busy }
    guard case .transaction(var whole) = result,
      whole.approximateSize > TwoPhaseLimits.storedResultBytes
    else { return result }
    whole.results = nil
    return .transaction(whole)
  }

  mutating func reply(on replica: borrowing RaftReplica, _ outputs: inout NodeOutputs) {
    let group = replica.group
    guard result != .busy else { return fail(with: failure ?? Refusals.busy(in: group), &outputs) }
    guard let caller = caller.take() else { return }
    outputs.reply(caller, .applied(result, replica.receipt(forCommitOf: replica.appliedIndex)))
  }

  mutating func fail(with failure: Failure, _ outputs: inout NodeOutputs) {
    if let caller = caller.take() { outputs.fail(caller, failure) }
  }
}

extension NetworkTimes {
  /// A message and the commit of its entry each take a round trip.
  package var twoPhaseResendInterval: TimeAmount { .milliseconds(300) + delay * 2 }
}

extension Refusals {
  /// Clients of every release repeat a request after these errors.
  static func busy(in group: GroupID) -> Failure {
    retry(
      "\(name(of: group)) is \(FailureCause.lock.phrase) that block this request",
      after: .milliseconds(5), cause: .lock)
  }

  /// Each attempt locks the keys in the lower partitions, so the client must leave them a pause.
  static func noVote(from partition: PartitionID) -> Failure {
    retry(
      "partition \(partition.rawValue) did not prepare its part of the transaction in time",
      after: .seconds(1))
  }

  static func retry(
    _ condition: String, after pause: TimeAmount, cause: FailureCause? = nil
  ) -> Failure {
    Failure(
      .resourceExhausted, .overloaded, notStarted: true,
      "\(condition); retry, and see 'kvctl status' if this persists", retryAfter: pause,
      cause: cause)
  }
}
