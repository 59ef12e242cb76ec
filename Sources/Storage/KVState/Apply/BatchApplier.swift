internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga

/// Executes one call of `StateMachines.apply`, turning log entries into changes to the in-memory
/// group states and one batch for the store. Its buffers are reused across calls.
///
/// An entry passes through four steps:
///
/// 1. It is decoded, and performs all of its reads (`PreparedEntry`). Nothing has changed so far,
///    so the entry can still be parked if a read would block.
/// 2. The group's progress advances to the entry.
/// 3. The client's session supplies the result if the command is a retry.
/// 4. Otherwise `CommandApplier` executes the command, and the session keeps its result.
///
/// Finally, each group that had entries adds its own rows to the batch.
///
/// A large write repeats the first of these over several batches, and commits a share of its
/// effects each time (`LargeWrite`).
struct BatchApplier {
  var commands = CommandApplier()
  /// Indexes (in `GroupSlots`) of the groups that applied entries in this batch, without
  /// duplicates.
  private(set) var touched: [Int] = []
  /// The groups that applied a step of a large write in this batch, other than the last step.
  private(set) var stepped: [GroupID] = []
  private var scratch = RowScratch()
  private var digestScratch = ByteWriter(capacity: 1024)
  /// Where records may be read from. With `.memory`, an entry whose record is only on disk is
  /// deferred (`ParkedApply`).
  private var tier = ReadTier.all

  init(_ limits: ReplicaLimits) { commands.records.batch.byteLimit = limits.batchBytes }

  /// Fills the batch. The caller then calls `write` and `end`.
  mutating func apply(
    _ requests: [ApplyRequest], to groups: inout GroupSlots<GroupState>,
    of store: some StateStore, tier: ReadTier
  ) throws(StorageError) -> ApplyOutcome {
    end()
    commands.records.reader.requests = requests
    self.tier = tier
    var outcome = ApplyOutcome()
    outcome.reports.reserveCapacity(requests.count)
    for number in requests.indices {
      let request = requests[number]
      guard let slot = groups.slot(of: request.group),
        groups[slot: slot].generation == request.generation
      else {
        throw .misuse(
          "cannot apply entries to \(request.group): its state is not open (state generation "
            + "\(request.generation))")
      }
      let count = request.entries.count
      let (result, next) =
        try groups[slot: slot].largeWrite.isInSteps && count > 0
        ? resume(request.entries, of: number, in: &groups[slot: slot], store)
        : apply(request.entries, of: number, to: &groups[slot: slot], store)
      let applied = result.results.count
      defer { commands.discardReads() }
      if applied == 0, case .step(let remainder) = next {
        try commands.executeStep(
          of: request.entries[0], remainder: remainder, on: &groups[slot: slot])
        stepped.append(request.group)
        // The engine decides when to continue. A caller that may block continues at once.
        if tier == .memory {
          let step = ApplyStep(
            group: request.group, generation: request.generation, entries: request.entries,
            index: result.index, term: result.term, lineage: groups[slot: slot].progress.lineage)
          outcome.reports.append(.step(step))
          continue
        }
      }
      if applied > 0, groups[slot: slot].beginBatch() { touched.append(slot) }
      if applied > 0 || count == 0 { outcome.append(result) }
      if applied < count {
        let state = groups[slot: slot]
        outcome.parked.append(try ParkedApply(request, after: applied, state, next))
      }
    }
    for slot in touched {
      groups[slot: slot].writeRows(into: &commands.records.batch, scratch: &scratch)
    }
    return outcome
  }

  mutating func write(to store: some StateStore) throws(StorageError) {
    try commands.records.batch.write(to: store)
  }

  /// Clears the batch and releases the buffers that it references.
  mutating func end() {
    commands.records.removeAll()
    touched.removeAll(keepingCapacity: true)
    if !stepped.isEmpty { stepped = [] }
    commands.discardReads()
  }

  // MARK: Entries

  /// Prepares the next step of the first entry, and applies it if it is the last one.
  @inline(never) private mutating func resume(
    _ entries: [LogEntry], of request: Int, in state: inout GroupState, _ store: some StateStore
  ) throws(StorageError) -> (ApplyResult, next: Preparation) {
    try state.largeWrite.checkResumption(by: entries[0], in: state.group)
    var (result, next) = try apply([entries[0]], of: request, to: &state, store)
    guard !result.results.isEmpty else { return (result, next) }
    let key = state.key
    state.largeWrite.finish(&result, in: &commands.records, of: key)
    result.isComplete = entries.count == 1
    return (result, next)
  }

  /// Whether `applyOnce` will execute the command. Otherwise none of its steps may run.
  @inline(never) private func willExecute(
    _ command: Command, of entry: LogEntry, _ state: GroupState
  ) -> Bool {
    guard !state.largeWrite.isInSteps, command.session.client != .none else { return true }
    let use = SessionUse(
      stamp: command.session, fingerprint: Command.fingerprint(ofEncoded: entry.payload),
      index: entry.index,
      logTimeMilliseconds: max(state.progress.logTimeMilliseconds, entry.logTimeMilliseconds))
    var sessions = state.sessions
    return if case .execute = sessions.admit(use) { true } else { false }
  }

  /// Applies a group's entries until the batch is full, an entry must be parked, or the caller
  /// needs a view of the state. `next` is `ready` unless an entry's preparation ended the batch.
  private mutating func apply(
    _ entries: [LogEntry], of request: Int, to state: inout GroupState, _ store: some StateStore
  ) throws(StorageError) -> (ApplyResult, next: Preparation) {
    let indexBefore = state.progress.index
    let epochBefore = state.meta?.epoch
    var next = Preparation.ready
    var results: [CommandResult] = []
    results.reserveCapacity(entries.count)
    var last: CommandBody?
    for position in entries.indices {
      let entry = entries[position]
      guard state.progress.isFollowed(by: entry) else { throw Self.outOfOrder(entry, state) }
      guard !commands.records.batch.isFull else { break }
      guard var decoded = try DecodedEntry.of(entry, in: state.group) else {
        advance(&state, to: entry, isOfSaga: false, isImported: false)
        if entry.kind == .configuration { try configure(&state, by: entry) }
        results.append(.done)
        continue
      }
      // No session records this refusal, so that a retry can succeed if the swap is aborted.
      if let fence = state.progress.fence, GroupFence.refuses(decoded, fence) {
        advance(&state, to: entry, isOfSaga: false, isImported: decoded.isImported)
        TwoPhaseApplier.refuse(decoded.command.body, in: &state)
        results.append(.restoreRefused(.fenced))
        continue
      }
      let at = BatchWrites.Position(request: request, entry: position)
      if !state.histories.isEmpty || !state.databases.isEmpty {
        decoded.check(against: state.histories, state.databases)
      }
      let isBlindPut = decoded.isBlindPut
      commands.discardReads()
      if !isBlindPut {
        next = try commands.prepare(decoded, at, state, store, tier: tier)
        if case .step = next, !willExecute(decoded.command, of: entry, state) { next = .ready }
        guard case .ready = next else { break }
      }
      advance(&state, to: entry, isOfSaga: decoded.isOfSaga, isImported: decoded.isImported)
      if StateFault.appliedTwice.isPlanted, entry.index.rawValue % 8 == 0 {
        _ = try commands.execute(decoded, at, on: &state)
      }
      results.append(try applyOnce(decoded, of: entry, at, to: &state).reported)
      // Only `applyInMemory` stops at the entries that need a view.
      guard !isBlindPut, tier == .memory else { continue }
      switch decoded.command.body {
      // Only the last digest entry matters, because its view would replace the earlier ones.
      case .digestState where entries[(position + 1)...].contains(where: Command.digestsState):
        continue
      case .digestState, .backupHold, .quarantine: last = decoded.command.body
      default: continue
      }
      break
    }
    var result = ApplyResult(
      group: state.group, generation: state.generation, index: state.progress.index,
      term: state.progress.term, results: results, digest: state.progress.digest,
      meta: state.meta?.epoch == epochBefore ? nil : state.meta.map(Boxed.stored),
      droppedKeyspaces: state.changed.contains(.dropped) ? state.dropped : nil,
      isComplete: results.count == entries.count,
      logTimeMilliseconds: state.progress.logTimeMilliseconds)
    if let last { result.stop(at: last) }
    if !results.isEmpty || !state.largeWrite.isInSteps { moveEffects(of: &state, into: &result) }
    result.checkInvariants(after: indexBefore)
    return (result, next)
  }

  private static func outOfOrder(_ entry: LogEntry, _ state: GroupState) -> StorageError {
    .misuse(
      "out-of-order log entry in \(state.group): cannot apply entry \(entry.index) of term "
        + "\(entry.term) after entry \(state.progress.index) of term \(state.progress.term)")
  }

  /// Completes a group's result, and adds its history heads and Redis summaries to the batch.
  private mutating func moveEffects(of state: inout GroupState, into result: inout ApplyResult) {
    result.version = state.progress.version
    result.elapsedMilliseconds = state.progress.elapsedMilliseconds
    result.sagas = state.sagas.takeUpdates()
    result.sagas?.versionBase = state.progress.versionBase
    if !state.transactions.events.isEmpty { swap(&result.transactions, &state.transactions.events) }
    result.changes = commands.records.takeChanges()
    if !state.histories.isEmpty {
      result.historyGaps = state.histories.write(to: &commands.records, of: state.key)
    }
    if !state.databases.isEmpty { state.databases.write(to: &commands.records, of: state.key) }
    if !state.sessions.released.isEmpty {
      RedisApplier.deleteReleasedReplies(of: &state, &commands.records)
    }
    (
      result.nextDeadline, result.nextUnpacedDeadline, result.nextHistoryDeadline,
      result.onlyReceiptsExpire
    ) = state.nextDeadlines
    if !state.deadlines.bounds.isEmpty {
      result.nextAbsoluteDeadlines = state.nextAbsoluteDeadlines
    }
    swap(&result.newDeadlines, &commands.records.newDeadlines)
    result.lineage = state.progress.lineage
    result.isLoading = state.progress.isLoading
    result.stagedKeyspace = state.progress.stagedKeyspace
    result.fence = state.progress.fence
    swap(&result.marks, &commands.marks)
    swap(&result.hasUnlistedChanges, &commands.hasUnlistedChanges)
    guard state.progress.isQuarantined else { return }
    result.isQuarantined = true
    // The gap discards the earlier changes too, which were derived from the same state.
    result.hasUnlistedChanges = true
  }

  /// Advances the group's progress to an entry, and passes the times of a saga's entry to the saga
  /// table.
  private mutating func advance(
    _ state: inout GroupState, to entry: LogEntry, isOfSaga: Bool, isImported: Bool
  ) {
    if state.progress.version.rules.countsElapsedTime {
      let elapsed = state.progress.elapsedMilliseconds(at: entry)
      state.progress.elapsedMilliseconds = elapsed
      if isOfSaga {
        state.sagas.advance(
          to: SagaTime(wallMilliseconds: entry.wallMilliseconds, elapsedMilliseconds: elapsed),
          version: state.progress.version, versionBase: state.progress.versionBase)
      }
    }
    state.progress.index = entry.index
    let beginsTerm = entry.term != state.progress.term
    if beginsTerm {
      state.sagas.termStarted()
      state.transactions.termStarted()
      if !LargeWriteFault.partsOutliveTerm.isPlanted { commands.discardParts(of: &state) }
    }
    state.millisecondsInTerm =
      (beginsTerm ? 0 : state.millisecondsInTerm) + UInt64(entry.elapsedDelta)
    if beginsTerm, HistoryFault.electionEndsLeases.isPlanted {
      state.progress.elapsedMilliseconds += 3_600_000
    }
    state.progress.term = entry.term
    state.progress.logTimeMilliseconds = max(
      state.progress.logTimeMilliseconds, entry.logTimeMilliseconds)
    let digest = state.progress.digest
    if isImported, let original = ImportedEntry.unwrapping(entry)?.original {
      state.progress.digest = EntryDigest.chain(digest, original, scratch: &digestScratch)
    } else {
      state.progress.digest = EntryDigest.chain(digest, entry, scratch: &digestScratch)
    }
    guard beginsTerm || state.progress.awaitsCommand, state.progress.version.rules.marksLineage
    else {
      return
    }
    let old = state.progress.lineage
    state.progress.markLineage(awaitsCommand: entry.kind != .command)
    commands.noteMark(replacing: old, state.progress)
  }

  private func configure(_ state: inout GroupState, by entry: LogEntry) throws(StorageError) {
    do throws(WireError) {
      state.configuration = try GroupState.decode(entry.payload, GroupConfiguration.init(from:))
    } catch {
      throw .damaged("cannot decode entry \(entry.index) of \(state.group): \(error)")
    }
    state.changed.insert(.configuration)
  }

  /// Executes a command, unless its session shows that it was already executed or must be rejected.
  private mutating func applyOnce(
    _ decoded: DecodedEntry, of entry: LogEntry, _ position: BatchWrites.Position,
    to state: inout GroupState
  ) throws(StorageError) -> Execution {
    // No session records this refusal, so that a retry can run once the lock is released.
    if !state.transactions.isEmpty, commands.isBlocked(decoded.command, by: &state.transactions) {
      TwoPhaseApplier.refuse(decoded.command.body, in: &state)
      return .retryableRefusal
    }
    let index = entry.index
    let stamp = decoded.command.session
    guard stamp.client != .none, !StateFault.sessionsIgnored.isPlanted else {
      return try commands.execute(decoded, position, on: &state)
    }
    if case .endSession = decoded.command.body {
      state.sessions.end(stamp.client, at: index)
      return .result(.done)
    }
    let use =
      decoded.isImported
      ? SessionUse.imported(stamp)
      : SessionUse(
        stamp: stamp, fingerprint: decoded.fingerprint(ofEncoded: entry.payload),
        index: index, logTimeMilliseconds: state.progress.logTimeMilliseconds)
    switch state.sessions.admit(use) {
    case .respond(let result):
      return .result(result)
    case .execute(let admitted):
      let execution = try commands.execute(decoded, position, on: &state)
      if case .result(let result) = execution {
        state.sessions.cache(result.forSession, of: use, admittedAt: admitted)
      }
      return execution
    }
  }
}

extension GroupProgress {
  @inline(__always) fileprivate func isFollowed(by entry: LogEntry) -> Bool {
    entry.index == index.next && entry.term >= term
  }
}

extension ApplyResult {
  /// Records the command whose view the remaining entries wait for.
  fileprivate mutating func stop(at command: CommandBody) {
    if case .digestState = command { endsAtDigestEntry = true }
    if case .backupHold(let attempt) = command { backupAttempt = attempt }
    if case .quarantine(let comparison) = command { verdict = .stored(comparison) }
  }

  /// The engine matches results to entries by position, and watches resume by index.
  @inline(__always) fileprivate func checkInvariants(after before: LogIndex) {
    requireInvariant(
      index - before == results.count,
      "\(group) has \(results.count) results for the entries \(before.next) to \(index)")
    requireInvariant(
      changes.isEmpty || changes[0].index > before,
      "\(group) reports a change of entry \(changes[0].index) after entry \(before)")
  }
}
