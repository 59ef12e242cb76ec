internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga

/// Executes one command at a time for `BatchApplier`. `prepare` performs the command's reads, and
/// `execute` then changes the group's state and adds rows to the batch without reading the store.
struct CommandApplier {
  var records = BatchRecords()
  /// The reads of the current entry, if it has any.
  private var prepared: PreparedEntry?
  /// See the properties of `ApplyResult`. They describe the current request.
  var marks = LineageMarks()
  var hasUnlistedChanges = false
  /// Planted fault: each group's last log index at startup. Empty unless `deleteLostOnRestart` is
  /// active.
  var replayedThrough: [GroupID: LogIndex] = [:]

  // MARK: Reads

  /// Performs the reads of a command.
  mutating func prepare(
    _ command: DecodedEntry, _ position: BatchWrites.Position, _ state: GroupState,
    _ store: some StateStore, tier: ReadTier
  ) throws(StorageError) -> Preparation {
    prepared = try .of(command, at: position, state, &records.reader, store, tier: tier)
    records.batch.noteRead(bytes: records.reader.readBytes)
    records.reader.readBytes = 0
    if let obstacle = prepared?.obstacle { return .parked(obstacle) }
    if let remainder = prepared?.effects?.remainder { return .step(remainder: remainder) }
    return .ready
  }

  /// Whether the prepared command meets a lock or a limit of the transactions across partitions.
  func isBlocked(_ command: Command, by table: inout TwoPhaseTable) -> Bool {
    table.blocks(command, with: prepared?.effects)
  }

  @inline(__always) mutating func discardReads() {
    if prepared != nil { prepared = nil }
  }

  // MARK: Commands

  /// Executes the entry to which the group's progress has just advanced.
  mutating func execute(
    _ decoded: DecodedEntry, _ position: BatchWrites.Position, on state: inout GroupState
  ) throws(StorageError) -> Execution {
    // Records and sagas know an entry only by this number, which includes the version base.
    let index = state.progress.recordVersion
    switch decoded.command.body {
    case .mutate where state.progress.isRestoring, .saga where state.progress.isRestoring:
      return .result(.restoreRefused(.inProgress))
    case .restore(let entry): return .result(try restore(entry, position, on: &state))
    case .mutate(.sagas, let name, let mutation):
      return .result(try executeSagaRequest(name, mutation, at: index, on: &state))
    case .mutate(let keyspace, let key, let mutation):
      guard !state.isDropped(keyspace) else { return .result(.keyspaceDropped) }
      // The first test avoids a copy of the saga table.
      if !state.sagas.intents.isEmpty, let saga = state.sagas.lock(keyspace, key) {
        return .result(.locked(saga: saga.name))
      }
      if mutation.needsRecord || decoded.alwaysReads {
        return .result(execute(mutation, KeyName(keyspace, key), on: &state))
      }
      let effect = mutation.effect(on: nil, at: index)
      guard case .put(let value) = effect.change, !isLost(effect.change, state) else {
        return .result(effect.result)
      }
      // The old record is not read, so its row in the deadline index stays until it is due.
      let record = Record(version: index, value: value)
      records.store(record, keyspace, key, of: state.key, isBlind: true)
      records.reader.writes.note(position, version: index)
      records.publish(.put, keyspace, key, value: value, at: state.progress, isFirst: true)
      noteWrite(mutation, keyspace, key, on: &state)
      return .result(effect.result)
    case .dropKeyspaceRecords(let keyspace):
      guard state.drop(keyspace) else { return .result(.tooManyKeyspaces) }
      records.drop(keyspace, of: &state)
      state.sagas.drop(keyspace)
      let key = state.key
      state.transactions.cuts.drop(keyspace, in: &records, of: key)
      records.writeSagas(of: &state)
      return .result(.done)
    case .saga:
      if let saga = decoded.saga { execute(saga, at: index, on: &state) }
      return .result(.done)
    case .expireSessions(let time):
      state.sessions.expire(
        throughMilliseconds: time, logTimeMilliseconds: state.progress.logTimeMilliseconds)
      return .result(.done)
    // Only reached if the command has no client, so there is no session to end.
    case .endSession: return .result(.done)
    case .version, .raiseVersions: return .result(raise(&state, by: decoded.command.body))
    case .openHistory, .raiseRevisions:
      state.changeHistories(by: decoded.command.body, wallMilliseconds: wallTime(at: position))
      return .result(.done)
    case .transaction, .expireDue, .expireDueWithHistory, .expire:
      return .result(commitEffects(to: &state))
    case .sweep: return .result(commitSweep(to: &state))
    case .history: return .result(commitHistoryRequest(to: &state))
    case .redis(let entry): return execute(entry, on: &state)
    case .stage(let part):
      let key = state.key
      state.largeWrite.stage(part, in: &records, of: key)
      return .result(.done)
    case .begin, .twoPhase: return try executeTwoPhase(decoded.command, position, on: &state)
    case .digestState, .backupHold, .backupRelease: return .result(.done)
    case .quarantine(let comparison): return .result(obey(comparison, position, on: &state))
    case .meta(let command): return .result(executeMeta(command, position, on: &state))
    }
  }

  private func obey(
    _ verdict: StateComparison, _ position: BatchWrites.Position, on state: inout GroupState
  ) -> CommandResult {
    if let own = records.reader.requests[position.request].replica,
      verdict.contradicted.contains(own), !StateFault.verdictIgnored.isPlanted
    {
      state.progress.isQuarantined = true
    }
    return .done
  }

  private func executeMeta(
    _ command: MetaCommand, _ position: BatchWrites.Position, on state: inout GroupState
  ) -> CommandResult {
    // Only the meta group has a cluster map. In any other group, the command has no effect.
    guard let before = state.meta?.epoch else { return .noSuchKeyspace }
    let time = state.progress.logTimeMilliseconds
    let wall = wallTime(at: position)
    let result = state.meta?.apply(command, logTimeMilliseconds: time, wallMilliseconds: wall)
    if state.meta?.epoch != before { state.changed.insert(.map) }
    return result ?? .noSuchKeyspace
  }

  /// Commits the prepared step of the group's next entry. The applied index and the sessions change
  /// only with the last step, which is executed like any other entry.
  mutating func executeStep(of entry: LogEntry, remainder: Bytes, on state: inout GroupState)
    throws(StorageError)
  {
    let key = state.key
    let before = state.progress
    defer { state.progress = before }
    state.progress.index = entry.index
    state.progress.elapsedMilliseconds = before.elapsedMilliseconds(at: entry)
    switch prepared?.effects?.part ?? .absent {
    case .absent: commitEffects(to: &state)
    case .unreadable:
      throw .damaged("cannot read a staged part of entry \(entry.index) of \(state.group)")
    case .redis(let part):
      _ = execute(part, on: &state)
      RedisApplier.retainCollections(of: part, &state, &records)
    }
    CutTable.noteWrites(prepared?.effects?.writes ?? [], isStep: true, in: &state, &records)
    _ = state.histories.write(to: &records, of: key)
    state.databases.write(to: &records, of: key)
    state.largeWrite.endStep(of: entry, remainder: remainder, in: &records, of: key)
  }

  mutating func discardParts(of state: inout GroupState) {
    let key = state.key
    state.largeWrite.discardParts(in: &records, of: key)
  }

  private func wallTime(at position: BatchWrites.Position) -> UInt64 {
    records.reader.requests[position.request].entries[position.entry].wallMilliseconds
  }

  /// Records that the current entry has replaced the mark `old`.
  mutating func noteMark(replacing old: UInt32, _ progress: GroupProgress) {
    guard progress.lineage != old else { return }
    if marks.all.isEmpty { marks.append(LineageMark(old, at: .zero)) }
    marks.append(LineageMark(progress.lineage, at: progress.index))
  }

  private mutating func raise(_ state: inout GroupState, by command: CommandBody) -> CommandResult {
    let old = state.progress.lineage
    if case .version(let version) = command { state.raise(to: version) }
    if case .raiseVersions(let threshold) = command {
      let base = state.progress.versionBase
      state.raiseVersions(to: threshold)
      // The state comes from a copy, so it may lack entries that an earlier cut includes.
      if state.progress.versionBase != base, !CutFault.restoreKeepsMark.isPlanted {
        CutTable.moveMark(of: .system, in: &state, &records)
      }
    }
    noteMark(replacing: old, state.progress)
    return .done
  }

  /// Commits the effects that the current entry has prepared, and returns their result.
  @discardableResult
  private mutating func commitEffects(to state: inout GroupState) -> CommandResult {
    requireInvariant(
      prepared?.obstacle == nil,
      "entry \(state.progress.index) of \(state.group) runs although it had to be parked")
    guard let effects = prepared?.effects else { return .done }
    records.commit(effects, to: &state)
    CutTable.noteWrites(effects.writes, isStep: state.largeWrite.isInSteps, in: &state, &records)
    return effects.result
  }

  private mutating func commitSweep(to state: inout GroupState) -> CommandResult {
    // A prepared transaction relies on the records that it has found alive.
    if state.progress.version.rules.commitsSweeps, !state.progress.isRestoring,
      state.transactions.parts.isEmpty
    {
      state.progress.expiredThrough = state.progress.elapsedMilliseconds
    }
    return commitEffects(to: &state)
  }

  /// `HistoryEvaluation` has predicted the revision for its reply, and `HistoryTable` assigns it
  /// now.
  private mutating func commitHistoryRequest(to state: inout GroupState) -> CommandResult {
    let result = commitEffects(to: &state)
    if case .history(let reply) = result, let head = state.histories[reply.keyspace] {
      requireInvariant(
        reply.revision == head.revision,
        "\(head.keyspace) is at revision \(head.revision), but its reply has \(reply.revision)")
    }
    return result
  }

  private mutating func execute(_ entry: RedisEntry, on state: inout GroupState) -> Execution {
    if entry.stagedParts > 0 {
      let isComplete = state.largeWrite.hasParts(of: entry)
      discardParts(of: &state)
      guard isComplete else { return .retryableRefusal }
    }
    if let refusal = prepared?.effects?.result, refusal != .done { return .result(refusal) }
    RedisApplier.open(entry, in: &state)
    commitEffects(to: &state)
    RedisApplier.apply(entry, to: &state, &records)
    if entry.flushes { CutTable.moveMark(of: entry.keyspace, in: &state, &records) }
    return .result(.done)
  }

  private mutating func executeTwoPhase(
    _ command: Command, _ position: BatchWrites.Position, on state: inout GroupState
  ) throws(StorageError) -> Execution {
    commitEffects(to: &state)
    if case .twoPhase(let message) = command.body {
      try TwoPhaseApplier.apply(message, prepared?.effects, in: &state, &records)
    }
    guard case .begin(let plan) = command.body else { return .result(.done) }
    let encoded = records.reader.requests[position.request].entries[position.entry].payload
    let request = (command.session, Command.fingerprint(ofEncoded: encoded))
    return try TwoPhaseApplier.begin(plan, by: request, prepared?.effects, in: &state, &records)
  }

  /// Executes a mutation that depends on the current record.
  private mutating func execute(
    _ mutation: KeyMutation, _ name: KeyName, on state: inout GroupState
  ) -> CommandResult {
    // Without its read, the mutation would treat an existing key as absent.
    requireInvariant(
      prepared != nil, "entry \(state.progress.index) of \(state.group) has not read its record")
    if let refusal = state.histories.refusal(ofWriteTo: name.keyspace) { return refusal }
    commitEffects(to: &state)
    let current = prepared?.record
    let index = state.progress.recordVersion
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
    let wall = wallTime(at: position)
    let wasRestoring = state.progress.isRestoring
    let result = try GroupRestore.apply(entry, wallMilliseconds: wall, to: &state, &records)
    if wasRestoring || state.progress.isRestoring {
      CutTable.moveMark(of: .system, in: &state, &records)
    }
    // A staged keyspace has no watchers that could miss its records.
    if state.progress.isRestoring, case .rows = entry.step {
      hasUnlistedChanges = hasUnlistedChanges || result == .done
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
    var stored = SagaCoordinator.Stored()
    if let row: Record = prepared?.record, prepared?.isReceipt == true {
      stored.receipt = try SagaArchive.receipt(row, of: name, in: state.group)
    } else if let row: Record = prepared?.record {
      stored.record = try ParkedSagas.saga(row, of: name, in: state.group)
    }
    let result = state.sagas.request(
      name, request, by: SagaRequest.split(put.value).user?.detached(), stored: stored, at: index,
      milliseconds: state.progress.logTimeMilliseconds, version: state.progress.version)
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
      if message.releasesKey, let after, !state.sagas.intents.contains(name) {
        records.reschedule(name, from: 0, to: after.deadline, of: &state)
        if after.deadline != 0 {
          state.transactions.events.append(.lifetimeSet(name.keyspace, key: name.key))
        }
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
      StateFault.deleteLostOnRestart.isPlanted && index <= (replayedThrough[state.group] ?? .zero)
    }
  }

  /// Planted fault: removes the condition of a put.
  private func unconditional(_ mutation: KeyMutation) -> KeyMutation {
    guard case .put(var put) = mutation else { return mutation }
    put.condition = .always
    return .put(put)
  }
}
