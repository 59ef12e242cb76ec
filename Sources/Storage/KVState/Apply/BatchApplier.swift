internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga

/// Executes one call of `StateMachines.apply`, turning log entries into changes to the in-memory
/// group states and one batch for the store. Its buffers are reused across calls.
///
/// For each entry, the group's progress advances and the command is decoded. The client session
/// determines whether the command is executed or already has a result. All reads precede this
/// (`PreparedEntry`). The changes go into the batch and the result into the session. Finally, each
/// group that had entries adds its own rows to the batch.
struct BatchApplier {
  private var records = BatchRecords()
  /// Indexes (in `GroupSlots`) of the groups that applied entries in this batch, without
  /// duplicates.
  private(set) var touched: [Int] = []
  private var scratch = RowScratch()
  private var digestScratch = ByteWriter(capacity: 1024)
  /// Where records may be read from. With `.memory`, an entry whose record is only on disk is
  /// deferred (`ParkedApply`).
  private var tier = ReadTier.all
  /// The reads of the current entry, if it has any.
  private var prepared: PreparedEntry?

  /// See the properties of `ApplyResult`. They describe the current request.
  private var marks = HistoryMarks()
  private var hasRestoredRecords = false
  /// Planted fault: each group's last log index at startup. Empty unless `deleteLostOnRestart` is
  /// active.
  var replayedThrough: [GroupID: LogIndex] = [:]

  init(_ limits: ReplicaLimits) { records.batch.byteLimit = limits.batchBytes }

  /// Fills the batch. The caller then calls `write` and `end`.
  mutating func apply(
    _ requests: [ApplyRequest], to groups: inout GroupSlots<GroupState>,
    of store: some StateStore, tier: ReadTier
  ) throws(StorageError) -> ApplyOutcome {
    end()
    records.reader.requests = requests
    self.tier = tier
    var outcome = ApplyOutcome()
    outcome.results.reserveCapacity(requests.count)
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
      let result = try apply(request.entries, of: number, to: &groups[slot: slot], store)
      let applied = result.results.count
      if applied > 0, groups[slot: slot].beginBatch() { touched.append(slot) }
      if applied > 0 || count == 0 { outcome.results.append(result) }
      if applied < count {
        let state = groups[slot: slot]
        outcome.parked.append(try ParkedApply(request, after: applied, state, prepared?.obstacle))
      }
      if prepared != nil { prepared = nil }
    }
    for slot in touched { groups[slot: slot].writeRows(into: &records.batch, scratch: &scratch) }
    return outcome
  }

  mutating func write(to store: some StateStore) throws(StorageError) {
    try records.batch.write(to: store)
  }

  /// Clears the batch and releases the buffers that it references.
  mutating func end() {
    records.removeAll()
    touched.removeAll(keepingCapacity: true)
    prepared = nil
  }

  // MARK: Entries

  private mutating func apply(
    _ entries: [LogEntry], of request: Int, to state: inout GroupState, _ store: some StateStore
  ) throws(StorageError) -> ApplyResult {
    let epochBefore = state.meta?.epoch
    let count = entries.count
    var results: [CommandResult] = []
    results.reserveCapacity(count)
    var endsAtDigestEntry = false
    var backupAttempt: UInt64?
    for position in 0..<count {
      let entry = entries[position]
      guard entry.index == state.progress.index.next, entry.term >= state.progress.term else {
        throw .misuse(
          "out-of-order log entry in \(state.group): cannot apply entry \(entry.index) of term "
            + "\(entry.term) after entry \(state.progress.index) of term \(state.progress.term)")
      }
      guard !records.batch.isFull else { break }
      guard var decoded = try DecodedEntry.of(entry, in: state.group) else {
        advance(&state, to: entry, isOfSaga: false, isImported: false)
        if entry.kind == .configuration { try configure(&state, by: entry) }
        results.append(.done)
        continue
      }
      let at = BatchWrites.Position(request: request, entry: position)
      if !state.histories.isEmpty || !state.databases.isEmpty {
        decoded.check(against: state.histories, state.databases)
      }
      let isBlindPut = decoded.isBlindPut
      if prepared != nil { prepared = nil }
      if !isBlindPut, try !prepare(decoded, at, state, store) { break }
      advance(&state, to: entry, isOfSaga: decoded.isOfSaga, isImported: decoded.isImported)
      if StateFault.appliedTwice.isPlanted, entry.index.rawValue % 8 == 0 {
        _ = try execute(decoded, at, on: &state)
      }
      results.append(try applyOnce(decoded, of: entry, at, to: &state))
      guard !isBlindPut, tier == .memory else { continue }
      // Only the last digest entry matters, because its view would replace the earlier ones.
      if case .digestState = decoded.command.body,
        !entries[(position + 1)...].contains(where: Command.digestsState)
      {
        endsAtDigestEntry = true
        break
      }
      if case .backupHold(let attempt) = decoded.command.body {
        backupAttempt = attempt
        break
      }
    }
    var result = ApplyResult(
      group: state.group, generation: state.generation, index: state.progress.index,
      term: state.progress.term, results: results, digest: state.progress.digest,
      meta: state.meta?.epoch == epochBefore ? nil : state.meta,
      droppedKeyspaces: state.changed.contains(.dropped) ? state.dropped : nil,
      isComplete: results.count == count, logTimeMilliseconds: state.progress.logTimeMilliseconds)
    result.endsAtDigestEntry = endsAtDigestEntry
    result.backupAttempt = backupAttempt
    moveEffects(of: &state, into: &result)
    return result
  }

  private mutating func moveEffects(of state: inout GroupState, into result: inout ApplyResult) {
    result.version = state.progress.version
    result.elapsedMilliseconds = state.progress.elapsedMilliseconds
    result.sagas = state.sagas.takeUpdates()
    result.sagas?.versionBase = state.progress.versionBase
    result.changes = records.takeChanges()
    if !state.histories.isEmpty {
      result.historyGaps = state.histories.write(to: &records, of: state.key)
    }
    if !state.databases.isEmpty { state.databases.write(to: &records, of: state.key) }
    (result.nextDeadline, result.nextHistoryDeadline) = state.nextDeadlines
    (result.history, result.isLoading) = (state.progress.history, state.progress.isLoading)
    result.stagedKeyspace = state.progress.stagedKeyspace
    swap(&result.marks, &marks)
    swap(&result.hasRestoredRecords, &hasRestoredRecords)
  }

  /// Records that the current entry has replaced the mark `old`.
  private mutating func noteMark(replacing old: UInt32, _ progress: GroupProgress) {
    guard progress.history != old else { return }
    if marks.all.isEmpty { marks.append(HistoryMark(old, at: .zero)) }
    marks.append(HistoryMark(progress.history, at: progress.index))
  }

  /// Advances the group's progress to an entry, and passes the times of a saga's entry to the saga
  /// table.
  private mutating func advance(
    _ state: inout GroupState, to entry: LogEntry, isOfSaga: Bool, isImported: Bool
  ) {
    if state.progress.version >= .second {
      let elapsed = state.progress.elapsedMilliseconds(at: entry)
      state.progress.elapsedMilliseconds = elapsed
      if isOfSaga {
        state.sagas.advance(
          to: SagaTime(wallMilliseconds: entry.wallMilliseconds, elapsedMilliseconds: elapsed))
      }
    }
    state.progress.index = entry.index
    let beginsTerm = entry.term != state.progress.term
    if beginsTerm { state.sagas.termStarted() }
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
    guard beginsTerm || state.progress.awaitsCommand, state.progress.version >= .third else {
      return
    }
    let old = state.progress.history
    state.progress.markHistory(awaitsCommand: entry.kind != .command)
    noteMark(replacing: old, state.progress)
  }

  /// Performs the reads of a command. Returns false if the entry must be parked.
  private mutating func prepare(
    _ command: DecodedEntry, _ position: BatchWrites.Position, _ state: GroupState,
    _ store: some StateStore
  ) throws(StorageError) -> Bool {
    prepared = try .of(command, at: position, state, &records.reader, store, tier: tier)
    records.batch.noteRead(bytes: records.reader.readBytes)
    records.reader.readBytes = 0
    return prepared?.obstacle == nil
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
  ) throws(StorageError) -> CommandResult {
    let index = entry.index
    let stamp = decoded.command.session
    guard stamp.client != .none, !StateFault.sessionsIgnored.isPlanted else {
      return try execute(decoded, position, on: &state)
    }
    if case .endSession = decoded.command.body {
      state.sessions.end(stamp.client, at: index)
      return .done
    }
    let use =
      decoded.isImported
      ? SessionUse.imported(stamp)
      : SessionUse(
        stamp: stamp, fingerprint: Command.fingerprint(ofEncoded: entry.payload),
        index: index, logTimeMilliseconds: state.progress.logTimeMilliseconds)
    switch state.sessions.admit(use) {
    case .respond(let result):
      return result
    case .execute(let admitted):
      let result = try execute(decoded, position, on: &state)
      state.sessions.cache(result.forSession, of: use, admittedAt: admitted)
      return result
    }
  }

  // MARK: Commands

  private mutating func execute(
    _ decoded: DecodedEntry, _ position: BatchWrites.Position, on state: inout GroupState
  ) throws(StorageError) -> CommandResult {
    // Records and sagas know an entry only by this number, which includes the version base.
    let index = state.progress.recordVersion
    switch decoded.command.body {
    case .mutate where state.progress.isRestoring, .saga where state.progress.isRestoring:
      return .restoreRefused(.inProgress)
    case .restore(let entry): return try restore(entry, position, on: &state)
    case .mutate(.sagas, let name, let mutation):
      return try executeSagaRequest(name, mutation, at: index, on: &state)
    case .mutate(let keyspace, let key, let mutation):
      guard !state.isDropped(keyspace) else { return .keyspaceDropped }
      // The first test avoids a copy of the saga table.
      if !state.sagas.intents.isEmpty, let saga = state.sagas.lock(keyspace, key) {
        return .locked(saga: saga.name)
      }
      if mutation.needsRecord || decoded.alwaysReads {
        return execute(mutation, KeyName(keyspace, key), on: &state)
      }
      let effect = mutation.effect(on: nil, at: index)
      guard case .put(let value) = effect.change, !isLost(effect.change, state) else {
        return effect.result
      }
      // The old record is not read, so its row in the deadline index stays until it is due.
      let record = Record(version: index, value: value)
      records.store(record, keyspace, key, of: state.key, isBlind: true)
      records.reader.writes.note(position, version: index)
      records.publish(.put, keyspace, key, value: value, at: state.progress, isFirst: true)
      noteWrite(mutation, keyspace, key, on: &state)
      return effect.result
    case .dropKeyspaceRecords(let keyspace):
      guard state.drop(keyspace) else { return .tooManyKeyspaces }
      records.drop(keyspace, of: &state)
      state.sagas.drop(keyspace)
      records.writeSagas(of: &state)
      return .done
    case .saga:
      if let saga = decoded.saga { execute(saga, at: index, on: &state) }
      return .done
    case .expireSessions(let time):
      state.sessions.expire(
        throughMilliseconds: time, logTimeMilliseconds: state.progress.logTimeMilliseconds)
      return .done
    // Only reached if the command has no client, so there is no session to end.
    case .endSession: return .done
    case .version, .raiseVersions: return raise(&state, by: decoded.command.body)
    case .openHistory, .raiseRevisions:
      let entry = records.reader.requests[position.request].entries[position.entry]
      state.changeHistories(by: decoded.command.body, wallMilliseconds: entry.wallMilliseconds)
      return .done
    case .transaction, .history, .expireDue, .expireDueWithHistory, .expire:
      return commitEffects(to: &state)
    case .redis(let entry): return execute(entry, on: &state)
    case .digestState, .backupHold, .backupRelease: return .done
    case .meta(let command):
      // Only the meta group has a cluster map. In any other group the command has nothing to act
      // on.
      guard let before = state.meta?.epoch else { return .noSuchKeyspace }
      let entry = records.reader.requests[position.request].entries[position.entry]
      let (time, wall) = (state.progress.logTimeMilliseconds, entry.wallMilliseconds)
      let result = state.meta?.apply(command, logTimeMilliseconds: time, wallMilliseconds: wall)
      if state.meta?.epoch != before { state.changed.insert(.map) }
      return result ?? .noSuchKeyspace
    }
  }

  private mutating func raise(_ state: inout GroupState, by command: CommandBody) -> CommandResult {
    let old = state.progress.history
    if case .version(let version) = command { state.raise(to: version) }
    if case .raiseVersions(let floor) = command { state.raiseVersions(to: floor) }
    noteMark(replacing: old, state.progress)
    return .done
  }

  /// Commits the effects that the current entry has prepared, and returns their result.
  @discardableResult
  private mutating func commitEffects(to state: inout GroupState) -> CommandResult {
    guard let effects = prepared?.effects else { return .done }
    records.commit(effects, to: &state)
    return effects.result
  }

  private mutating func execute(_ entry: RedisEntry, on state: inout GroupState) -> CommandResult {
    if let refusal = prepared?.effects?.result, refusal != .done { return refusal }
    RedisApplier.open(entry, in: &state)
    commitEffects(to: &state)
    RedisApplier.apply(entry, to: &state, &records)
    return .done
  }

  /// Executes a mutation that depends on the current record.
  private mutating func execute(
    _ mutation: KeyMutation, _ name: KeyName, on state: inout GroupState
  ) -> CommandResult {
    if let refusal = state.histories.refusal(ofWriteTo: name.keyspace) { return refusal }
    commitEffects(to: &state)
    let (current, index) = (prepared?.record, state.progress.recordVersion)
    let mutation = StateFault.conditionIgnored.isPlanted ? unconditional(mutation) : mutation
    let effect = mutation.effect(on: current, at: index)
    guard effect.change != .none, !isLost(effect.change, state) else { return effect.result }
    var record: Record?
    if case .put(let value) = effect.change {
      record = mutation.record(value, replacing: current, at: index)
    }
    records.replace(current, by: record, name, of: &state)
    if StateFault.appliedTwice.isPlanted { prepared?.record = record }
    noteWrite(mutation, name.keyspace, name.key, on: &state)
    return effect.result
  }

  private mutating func restore(
    _ entry: RestoreEntry, _ position: BatchWrites.Position, on state: inout GroupState
  ) throws(StorageError) -> CommandResult {
    let wall = records.reader.requests[position.request].entries[position.entry].wallMilliseconds
    let result = try GroupRestore.apply(entry, wallMilliseconds: wall, to: &state, &records)
    // A staged keyspace has no watchers that could miss its records.
    if state.progress.isRestoring, case .rows = entry.step {
      hasRestoredRecords = hasRestoredRecords || result == .done
    }
    records.writeSagas(of: &state)
    return result
  }

  // MARK: Sagas

  /// Executes a client's request to a saga's coordinator partition.
  private mutating func executeSagaRequest(
    _ name: Bytes, _ mutation: KeyMutation, at index: LogIndex, on state: inout GroupState
  ) throws(StorageError) -> CommandResult {
    guard case .put(let put) = mutation,
      let request = try? SagaRequest(decoding: put.value.detached())
    else { throw .damaged("entry \(index) of \(state.group) is not a valid saga request") }
    let result = state.sagas.request(
      name, request, at: index, milliseconds: state.progress.logTimeMilliseconds,
      version: state.progress.version)
    records.writeSagas(of: &state)
    return result
  }

  private mutating func execute(
    _ entry: SagaEntry, at index: LogIndex, on state: inout GroupState
  ) {
    let milliseconds = state.progress.logTimeMilliseconds
    switch entry {
    case .message(let message, let watermark):
      let name = KeyName(message.operation.keyspace, message.operation.key)
      if StateFault.sagaStepRepeated.isPlanted { state.sagas.forgetSteps() }
      commitEffects(to: &state)
      let before = prepared?.record
      let after = state.sagas.execute(
        message, watermark, record: before, isDropped: state.isDropped(name.keyspace), at: index,
        milliseconds: milliseconds, version: state.progress.version)
      if after != before { records.replace(before, by: after, name, of: &state) }
      if StateFault.appliedTwice.isPlanted { prepared?.record = after }
      // The index drops a row that becomes due while its record has a write intent.
      if case .end = message.body, let after, !state.sagas.intents.contains(name) {
        records.reschedule(name, from: 0, to: after.deadline, of: &state)
      }
    case .answer(let answer): state.sagas.apply(answer, at: index, milliseconds: milliseconds)
    case .timedOut(let run, let saga, let number, let attempt):
      state.sagas.timedOut(
        run, saga, number: number, attempt: attempt, at: index, milliseconds: milliseconds)
    case .reminder(let group): state.sagas.reminded(by: group)
    case .ended(let coordinator, let watermark): state.sagas.ended(watermark, of: coordinator)
    }
    records.writeSagas(of: &state)
  }

  /// Tells the saga table that a write outside any saga changed a record.
  private mutating func noteWrite(
    _ mutation: KeyMutation, _ keyspace: KeyspaceID, _ key: Bytes, on state: inout GroupState
  ) {
    let index = state.progress.recordVersion
    state.sagas.written(keyspace, key, isAddition: mutation.kind == .add, at: index)
    records.writeSagas(of: &state)
  }

  // MARK: Planted faults

  /// Whether a planted fault discards the change of the current entry.
  private func isLost(_ change: MutationEffect.Change, _ state: GroupState) -> Bool {
    let index = state.progress.recordVersion
    if StateFault.oneEffectLost.targets(index, of: state.group) { return true }
    return switch change {
    case .none: false
    case .put: StateFault.entrySkippedOnOneReplica.isPlanted && index.rawValue % 8 == 5
    case .delete:
      StateFault.deleteLostOnRestart.isPlanted && index <= replayedThrough[state.group] ?? .zero
    }
  }

  /// Planted fault: removes the condition of a put.
  private func unconditional(_ mutation: KeyMutation) -> KeyMutation {
    guard case .put(var put) = mutation else { return mutation }
    put.condition = .always
    return .put(put)
  }
}
