internal import KVBase
internal import KVCommand

/// The apply rules of transactions across partitions. They run after the entry's
/// `TwoPhaseEvaluation` has been committed. See Sources/Node/KVCPEngine/TwoPhase/README.md.
enum TwoPhaseApplier {
  /// Creates a run, unless the entry already has its final result.
  static func begin(
    _ plan: TransactionPlan, by request: (session: SessionStamp, fingerprint: UInt64),
    _ effects: EntryEffects?, in state: inout GroupState, _ records: inout BatchRecords
  ) throws(StorageError) -> Execution {
    guard case .prepared(let part, _)? = effects?.vote else {
      return .result(effects?.result ?? .done)
    }
    let new = TransactionRun(
      part.run, of: plan, session: request.session, fingerprint: request.fingerprint)
    let key = state.key
    let index = state.progress.index
    let run = try state.transactions.store(new, in: &records, of: key)
    state.transactions.events.append(.begun(run, plan, at: index))
    try vote(on: run.id, in: run.keyspace, effects, &state, &records)
    return .repliesLater
  }

  static func apply(
    _ message: TwoPhaseMessage, _ effects: EntryEffects?, in state: inout GroupState,
    _ records: inout BatchRecords
  ) throws(StorageError) {
    for ended in message.ends {
      let id = RunID(coordinator: message.run.coordinator, number: ended.number)
      guard state.transactions.run(id)?.commit != nil else { continue }
      end(id, with: ended.result, &state, &records)
    }
    guard state.transactions.accepts(message) else { return }
    let key = state.key
    switch message.step {
    case .prepare: try vote(on: message.run, in: message.keyspace, effects, &state, &records)
    case .finish(let commit): finish(message, under: commit, &state, &records)
    case .decide(let result, let commit):
      if let commit, let undecided = state.transactions.run(message.run) {
        let decided = TransactionRun(undecided, commit: commit, result: result)
        let run = try state.transactions.store(decided, in: &records, of: key)
        state.transactions.events.append(.unfinished(run))
      } else {
        end(message.run, with: result, &state, &records)
      }
      finish(message, under: commit, &state, &records)
    case .end(let result): end(message.run, with: result, &state, &records)
    // The part was prepared after the run's first entry had committed, so the run has ended.
    case .inquiry(let partition):
      state.transactions.events.append(.send(message.with(.finish(nil)), to: partition))
    case .vote, .refused, .declined, .finished: break
    }
  }

  /// Answers a blocked prepare, so that its run releases its other locks.
  static func refuse(_ body: CommandBody, in state: inout GroupState) {
    guard case .twoPhase(let message) = body, let own = state.group.partition else { return }
    let response = message.with(.refused(own, .busy))
    state.transactions.events.append(.send(response, to: message.run.coordinator))
  }

  private static func vote(
    on run: RunID, in keyspace: KeyspaceID, _ effects: EntryEffects?, _ state: inout GroupState,
    _ records: inout BatchRecords
  ) throws(StorageError) {
    guard let own = state.group.partition, let effects else { return }
    var step = TwoPhaseMessage.Step.refused(own, effects.result)
    if case .prepared(let part, let vote) = effects.vote {
      let key = state.key
      try state.transactions.store(part, in: &records, of: key)
      step = .vote(PartitionMark(own, at: state.progress.index), vote)
    }
    let response = TwoPhaseMessage(run, in: keyspace, step)
    state.transactions.events.append(.send(response, to: run.coordinator))
  }

  private static func finish(
    _ message: TwoPhaseMessage, under commit: RunCommit?, _ state: inout GroupState,
    _ records: inout BatchRecords
  ) {
    guard let own = state.group.partition else { return }
    let key = state.key
    let part = state.transactions.part(message.run)
    let hasWritten = part?.writes(under: commit, in: own) != nil
    part?.finished(under: commit, at: state.progress.recordVersion)
    state.transactions.removePart(message.run, in: &records, of: key)
    guard let commit else { return }
    if hasWritten || part != nil && CutFault.secondCopyShown.isPlanted {
      CutTable.noteFinish(under: commit, of: message.keyspace, in: &state, &records)
    }
    let version = hasWritten ? state.progress.recordVersion : .zero
    let response = message.with(
      .finished(PartitionMark(own, at: state.progress.index), version: version))
    state.transactions.events.append(.send(response, to: message.run.coordinator))
  }

  /// Deletes the run, and caches its result unless the client has acknowledged it.
  private static func end(
    _ id: RunID, with result: CommandResult, _ state: inout GroupState,
    _ records: inout BatchRecords
  ) {
    guard let run = state.transactions.run(id) else { return }
    let key = state.key
    state.transactions.removeRun(id, in: &records, of: key)
    guard run.session.client != .none, result != .busy else { return }
    let use = SessionUse(
      stamp: run.session, fingerprint: run.fingerprint, index: state.progress.index,
      logTimeMilliseconds: state.progress.logTimeMilliseconds)
    guard case .execute(let position) = state.sessions.admit(use) else { return }
    state.sessions.cache(result.forSession, of: use, admittedAt: position)
  }
}

extension TwoPhaseTable {
  /// Whether an entry suits the state of its run. The first applied decision is final.
  func accepts(_ message: TwoPhaseMessage) -> Bool {
    switch message.step {
    case .prepare, .finish: true
    case .decide:
      runs.contains {
        $0.id == message.run && ($0.commit == nil || TwoPhaseFault.laterDecisionWins.isPlanted)
      }
    case .end: runs.contains { $0.id == message.run && $0.commit != nil }
    case .inquiry: !runs.contains { $0.id == message.run }
    case .vote, .refused, .declined, .finished: false
    }
  }
}
