internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Drives the runs that a group coordinates, while this replica is its leader.
struct RunDriver: Sendable {
  private(set) var runs: [LiveRun] = []
  /// Until this time no run commits, so that a backup can take its cut.
  private var pauseEnd = Instant.zero

  var nextDeadline: Instant { runs.indices.reduce(.distantFuture) { min($0, runs[$1].sendAt) } }
  var isCommitting: Bool { runs.contains { $0.isCommitting } }

  private func position(of id: RunID) -> Int? {
    runs.indices.first { runs[$0].stored.id == id }
  }

  /// A further backup does not extend a pause, so failing attempts cannot stop all commits.
  mutating func pauseCommits(requested: TimeAmount, now: Instant) {
    if now >= pauseEnd + .milliseconds(100) || pauseEnd == .zero {
      pauseEnd = now + max(requested, CPLimits.commitPause)
    }
  }

  mutating func resumeCommits() {
    pauseEnd = .zero
    for at in runs.indices {
      if case .deciding = runs[at].phase { runs[at].sendAt = .zero }
    }
  }

  mutating func add(_ run: LiveRun) { runs.append(run) }

  mutating func update(_ run: TransactionRun, in turn: inout CPTurn) {
    let at = position(of: run.id) ?? runs.count
    if at == runs.count { add(LiveRun(run, since: turn.now.instant)) }
    runs[at].committed(run, in: &turn)
  }

  /// Returns the client's write if it needs another run.
  mutating func end(
    _ id: RunID, on replica: borrowing RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> PendingWrite? {
    guard let at = position(of: id) else { return nil }
    var run = runs.remove(at: at)
    run.ended(in: &turn)
    if let write: PendingWrite = run.writeToRepeat { return write }
    // Only the abort of a restore can delete a run that is about to commit.
    if case .deciding(.some, _) = run.phase { run.fail(with: Refusals.restoreInProgress, &outputs) }
    run.reply(on: replica, &outputs)
    return nil
  }

  /// Handles a participant's message. Returns false if this leader does not know the run.
  mutating func receive(
    _ message: TwoPhaseMessage, on replica: borrowing RaftReplica, in turn: inout CPTurn,
    _ outputs: inout NodeOutputs
  ) -> Bool {
    guard let at = position(of: message.run) else { return false }
    if runs.indices.reduce(0, { $0 + runs[$1].bytes }) > CPLimits.runBytes, at > 0 {
      runs[at].abort(with: turn.status.overloaded("transactions across partitions"))
    }
    runs[at].receive(message.step, now: turn.now.instant)
    // Every partition has the writes, so the reply need not wait for the last entry.
    if case .ending = runs[at].phase { runs[at].reply(on: replica, &outputs) }
    return true
  }

  /// On a busy coordinator, most runs need no entry to end, because a later decision ends them.
  /// `hasWaiters` is whether requests wait for locks.
  mutating func sendDue(hasWaiters: Bool, in turn: inout CPTurn) {
    let now: Instant = turn.now.instant
    let sharesEnds: Bool = turn.status.clusterVersion >= .sixth && (hasWaiters || runs.count > 1)
    for at in runs.indices {
      if sharesEnds { runs[at].awaitOtherDecision(now: now) }
      guard runs[at].sendAt <= now else { continue }
      let carries: Bool = sharesEnds && runs[at].isDeciding(pauseEnd: pauseEnd, now: now)
      let ends: [RunEnd] = carries ? takeEnds(in: &turn) : []
      runs[at].sendDue(pauseEnd: pauseEnd, carrying: ends, in: &turn)
    }
  }

  private mutating func takeEnds(in turn: inout CPTurn) -> [RunEnd] {
    var ends: [RunEnd] = []
    for at in runs.indices where ends.count < TwoPhaseLimits.carriedEnds {
      if let end: RunEnd = runs[at].takeEnd(in: &turn) { ends.append(end) }
    }
    return ends
  }

  mutating func failAll(with failure: Failure, _ outputs: inout NodeOutputs) {
    for at in runs.indices { runs[at].fail(with: failure, &outputs) }
  }
}
