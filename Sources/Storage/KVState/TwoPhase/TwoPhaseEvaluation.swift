internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// The reads of an entry of a transaction across partitions. It runs as an `EntryEvaluation`.
enum TwoPhaseEvaluation: Sendable {
  /// Only the coordinator's part has the transaction's idempotency key.
  case prepare(RunID, Transaction, isReadOnly: Bool)
  /// Stores the writes of a committed part, and the result under an idempotency key.
  case write(KeyspaceID, [PreparedPart.Write], (key: IdempotencyKey, result: CommandResult)?)

  /// Returns `nil` if the entry reads nothing. `version` is that of the entry.
  init?(_ body: CommandBody, at version: LogIndex, _ table: TwoPhaseTable, in own: PartitionID) {
    if case .begin(let plan) = body {
      var part = plan.part(in: own)
      part.idempotencyKey = plan.transaction.idempotencyKey
      let run = RunID(coordinator: own, number: version)
      self = .prepare(run, part, isReadOnly: plan.transaction.isReadOnly)
      return
    }
    guard case .twoPhase(let message) = body, table.accepts(message) else { return nil }
    var commit: RunCommit?
    var result = CommandResult.busy
    switch message.step {
    case .prepare(let part, let isReadOnly):
      self = .prepare(message.run, part, isReadOnly: isReadOnly)
      return
    case .finish(let decided): commit = decided
    // The decision stores the key too, so that a recovery never has the writes without it.
    case .decide(let first, let decided):
      commit = decided
      result = first
    case .end(let last): result = last
    case .inquiry, .vote, .refused, .declined, .finished: return nil
    }
    let writes = table.part(message.run)?.writes(under: commit, in: own) ?? []
    let key = table.run(message.run)?.idempotencyKey
    guard !writes.isEmpty || key != nil else { return nil }
    self = .write(message.keyspace, writes, key.map { ($0, result) })
  }

  var keyspace: KeyspaceID {
    switch self {
    case .prepare(_, let part, _): part.keyspace
    case .write(let keyspace, _, _): keyspace
    }
  }

  func run<Store>(on overlay: inout RecordOverlay<Store>) throws(Interruption) -> EntryEffects {
    switch self {
    case .prepare(let run, let part, let isReadOnly):
      if let id = part.idempotencyKey {
        let name = IdempotencyRow.name(id, of: part)
        let table = try IdempotencyTable(id, under: name, overlay.context, &overlay.source)
        if let result = try table.response(&overlay.source) { return EntryEffects(result: result) }
      }
      var evaluation = PartEvaluation(isReadOnly: isReadOnly)
      return try evaluation.prepare(part, of: run, on: &overlay)
    case .write(let keyspace, let writes, let stored):
      for write in writes {
        let record = write.record(at: overlay.context.version)
        try overlay.overwrite(KeyName(keyspace, write.key), with: record, write.kind)
      }
      var effects = EntryEffects(writes: overlay.takeWrites(hasFailed: false))
      guard let (id, result) = stored else { return effects }
      let name = IdempotencyRow.name(id, in: keyspace, isClaim: false)
      let table = try IdempotencyTable(id, under: name, overlay.context, &overlay.source)
      effects.writes += try table.writes(storing: result, &overlay.source)
      return effects
    }
  }
}

/// Runs the comparisons and each branch of a part on the same stored state. The entry itself writes
/// only the expiries of the records that they meet.
private struct PartEvaluation {
  typealias Outcome = (result: CommandResult, writes: [PreparedPart.Write])

  let isReadOnly: Bool
  var expiries: [OverlaySlot] = []
  /// Used only for lookups, never iterated.
  var expired: Set<KeyName> = []

  mutating func prepare<Store>(
    _ part: Transaction, of id: RunID, on overlay: inout RecordOverlay<Store>
  ) throws(Interruption) -> EntryEffects {
    let keyspace = part.keyspace
    let none = TransactionResult(
      version: overlay.context.version, succeeded: true,
      elapsedMilliseconds: overlay.context.elapsedMilliseconds, results: [])
    let skipped: Outcome = (.transaction(none), [])
    let comparisons = Transaction(keyspace: keyspace, comparisons: part.comparisons, then: [])
    let compared = try (part.comparisons.isEmpty ? skipped : run(comparisons, on: &overlay)).result
    guard case .transaction(let check) = compared else {
      return EntryEffects(result: compared, writes: expiries)
    }
    let first = check.succeeded ? part.then : []
    let then =
      try first.isEmpty ? skipped : run(Transaction(keyspace: keyspace, then: first), on: &overlay)
    let otherwise =
      try part.otherwise.isEmpty
      ? skipped : run(Transaction(keyspace: keyspace, then: part.otherwise), on: &overlay)
    var effects = EntryEffects(writes: expiries)
    if case .transaction(let a) = then.result, case .transaction(let b) = otherwise.result,
      a.approximateSize + b.approximateSize > TwoPhaseLimits.resultBytes
    {
      effects.result = .transactionRefused(.tooLarge)
      return effects
    }
    let version = overlay.context.version
    effects.vote = .prepared(
      PreparedPart(
        run: id, version: version, locks: Footprint(part), then: then.writes,
        otherwise: otherwise.writes),
      PartVote(
        version: version, holds: check.succeeded, then: then.result, otherwise: otherwise.result))
    return effects
  }

  private mutating func run<Store>(_ branch: Transaction, on overlay: inout RecordOverlay<Store>)
    throws(Interruption) -> Outcome
  {
    var executor = TransactionExecutor<Store>(branch, overlay.context, isReadOnly: isReadOnly)
    var result: CommandResult
    do throws(Interruption) {
      result = try executor.run(on: &overlay)
    } catch {
      guard case .failed(let failure) = error else { throw error }
      result = failure
    }
    let slots = overlay.restart()
    for var slot in slots where slot.hasExpired && expired.insert(slot.name).inserted {
      slot.record = nil
      expiries.append(slot)
    }
    guard case .transaction(var outcome) = result else { return (result, []) }
    for at in branch.then.indices {
      outcome.results?[at].replaceVersion(overlay.context.version, by: .zero)
    }
    let written = slots.filter { $0.write != .none && ($0.record != nil || !$0.hasExpired) }
    return (.transaction(outcome), written.map { PreparedPart.Write($0) })
  }
}
