internal import KVBase
internal import KVCommand
internal import KVSaga

/// Executes one call of `StateMachines.apply`, turning log entries into changes to the in-memory
/// group states and one batch for the store. Its buffers are reused across calls.
///
/// For each entry, the group's progress advances and the command is decoded. The client session
/// determines whether the command is executed or already has a result. A mutation that needs the
/// current record looks first in this batch, then in the records read for a parked apply, and then
/// in the store. The change goes into the batch and the result into the session. Finally, each
/// group that had entries adds its own rows to the batch.
struct BatchApplier<Store: StateStore> {
  private var batch = ApplyBatch<Store.Batch, Record>()
  /// Indexes (in `GroupSlots`) of the groups that applied entries in this batch, without
  /// duplicates.
  private(set) var touched: [Int] = []
  private var requests: [ApplyRequest] = []
  private var writes = BatchWrites()
  private var scratch = RowScratch()
  private var digestScratch = ByteWriter(capacity: 1024)
  /// Where records may be read from. With `.memory`, an entry whose record is only on disk is
  /// deferred (`ParkedApply`).
  private var tier = ReadTier.all
  /// The record that the current entry depends on, if `isReady` has read it in advance.
  /// `.some(nil)` means that the record does not exist.
  private var prefetchedRecord: Record??
  /// A decoded command, with its decoded `SagaEntry` if it is a saga command.
  private struct Decoded {
    var command: Command
    var saga: SagaEntry?
    /// Whether the command comes from an `ImportedEntry`.
    var isImported = false
  }

  /// Planted fault: each group's last log index at startup. Empty unless `deleteLostOnRestart` is
  /// active.
  var replayedThrough: [GroupID: LogIndex] = [:]

  init(_ limits: ReplicaLimits) { batch.byteLimit = limits.batchBytes }

  /// Fills the batch. The caller then calls `write` and `end`.
  mutating func apply(
    _ requests: [ApplyRequest], to groups: inout GroupSlots<GroupState>, of store: Store,
    tier: ReadTier
  ) throws(StorageError) -> ApplyOutcome {
    end()
    self.requests = requests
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
      let result = try apply(number, to: &groups[slot: slot], store)
      let applied = result.results.count
      if applied > 0, groups[slot: slot].beginBatch() { touched.append(slot) }
      if applied > 0 || count == 0 { outcome.results.append(result) }
      if applied < count {
        outcome.parked.append(try park(request, after: applied, groups[slot: slot]))
      }
    }
    for slot in touched { groups[slot: slot].writeRows(into: &batch, scratch: &scratch) }
    return outcome
  }

  mutating func write(to store: Store) throws(StorageError) { try batch.write(to: store) }

  /// Clears the batch and releases the buffers that it references.
  mutating func end() {
    batch.removeAll()
    touched.removeAll(keepingCapacity: true)
    requests = []
    writes.removeAll()
  }

  // MARK: Entries

  private mutating func apply(
    _ request: Int, to state: inout GroupState, _ store: Store
  ) throws(StorageError) -> ApplyResult {
    let epochBefore = state.meta?.epoch
    let count = requests[request].entries.count
    var results: [CommandResult] = []
    results.reserveCapacity(count)
    var endsAtDigestEntry = false
    var backupAttempt: UInt64?
    for position in 0..<count {
      let entry = requests[request].entries[position]
      guard entry.index == state.progress.index.next, entry.term >= state.progress.term else {
        throw .misuse(
          "out-of-order log entry in \(state.group): cannot apply entry \(entry.index) of term "
            + "\(entry.term) after entry \(state.progress.index) of term \(state.progress.term)")
      }
      let at = BatchWrites.Position(request: request, entry: position)
      let command = try decode(entry, of: state)
      guard !batch.isFull, try isReady(command, at, state, store) else { break }
      state.progress.index = entry.index
      if entry.term != state.progress.term { state.sagas.termStarted() }
      state.progress.term = entry.term
      state.progress.logTimeMilliseconds = max(
        state.progress.logTimeMilliseconds, entry.logTimeMilliseconds)
      if state.progress.version >= .second { advanceTime(to: entry, command, of: &state) }
      let digest = state.progress.digest
      if command?.isImported == true, let original = ImportedEntry.unwrapping(entry)?.original {
        state.progress.digest = EntryDigest.chain(digest, original, scratch: &digestScratch)
      } else {
        state.progress.digest = EntryDigest.chain(digest, entry, scratch: &digestScratch)
      }
      results.append(try apply(entry, command, at: at, to: &state, store))
      // Only the last digest entry matters, because its view would replace the earlier ones.
      if case .digestState? = command?.command.body, tier == .memory,
        !requests[request].entries[(position + 1)...].contains(where: Command.digestsState)
      {
        endsAtDigestEntry = true
        break
      }
      if case .backupHold(let attempt)? = command?.command.body, tier == .memory {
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
    result.version = state.progress.version
    result.elapsedMilliseconds = state.progress.elapsedMilliseconds
    result.sagas = state.sagas.takeUpdates()
    result.sagas?.versionBase = state.progress.versionBase
    result.endsAtDigestEntry = endsAtDigestEntry
    result.backupAttempt = backupAttempt
    return result
  }

  /// Advances the group's elapsed time, and passes the times of a saga entry to the saga table.
  private func advanceTime(to entry: LogEntry, _ decoded: Decoded?, of state: inout GroupState) {
    state.progress.elapsedMilliseconds += UInt64(entry.elapsedDelta)
    switch decoded?.command.body {
    case .saga?, .mutate(.sagas, _, _)?:
      state.sagas.advance(
        to: SagaTime(
          wallMilliseconds: entry.wallMilliseconds,
          elapsedMilliseconds: state.progress.elapsedMilliseconds))
    default: break
    }
  }

  /// Returns `nil` if the entry is not a command.
  private func decode(
    _ entry: LogEntry, of state: GroupState
  ) throws(StorageError) -> Decoded? {
    guard entry.kind == .command else { return nil }
    do throws(WireError) {
      let command = try Command(decoding: entry.payload)
      guard case .saga(let bytes) = command.body else { return Decoded(command: command) }
      return Decoded(command: command, saga: try SagaEntry(decoding: bytes.detached()))
    } catch {
      if let imported = ImportedEntry.unwrapping(entry) {
        return Decoded(command: imported.command, isImported: true)
      }
      throw .damaged("cannot decode entry \(entry.index) of \(state.group): \(error)")
    }
  }

  /// With the `memory` tier, reads the record that a command depends on before the command changes
  /// anything. Returns false if the record is not in memory, so that the command must wait for a
  /// disk read. With any other tier, reads nothing and returns true.
  private mutating func isReady(
    _ command: Decoded?, _ position: BatchWrites.Position, _ state: GroupState, _ store: Store
  ) throws(StorageError) -> Bool {
    prefetchedRecord = .none
    guard tier == .memory, let (keyspace, key) = Self.recordNeeded(by: command),
      !state.isDropped(keyspace)
    else { return true }
    let records = requests[position.request].records
    switch try lookUp(keyspace, key, of: state, records, store, tier: .memory) {
    case .found(let record):
      prefetchedRecord = .some(record)
      return true
    case .inFiles: return false
    }
  }

  /// Returns the keyspace and key of the record that a command depends on, if any.
  private static func recordNeeded(by decoded: Decoded?) -> (KeyspaceID, Bytes)? {
    if case .message(let message, _)? = decoded?.saga {
      return (message.operation.keyspace, message.operation.key)
    }
    guard case .mutate(let keyspace, let key, let mutation)? = decoded?.command.body,
      mutation.needsRecord
    else { return nil }
    return (keyspace, key)
  }

  /// Defers the unapplied entries of a request. Collects the keys of the records that they depend
  /// on, up to `StateLimits.applyLookups`, so that those can be read from disk.
  private mutating func park(
    _ request: ApplyRequest, after applied: Int, _ state: GroupState
  ) throws(StorageError) -> ParkedApply {
    var rest = request
    rest.entries.removeFirst(applied)
    rest.records = LookedUpRecords()
    var keys: [Bytes] = []
    for entry in rest.entries {
      guard keys.count < StateLimits.applyLookups else { break }
      guard let (keyspace, key) = Self.recordNeeded(by: try decode(entry, of: state)) else {
        continue
      }
      scratch.key.removeAll()
      state.key.appendRecord(keyspace, key, to: &scratch.key)
      keys.append(Bytes(scratch.key.bytes).detached())
    }
    return ParkedApply(request: rest, keys: keys)
  }

  private mutating func apply(
    _ entry: LogEntry, _ command: Decoded?, at position: BatchWrites.Position,
    to state: inout GroupState, _ store: Store
  ) throws(StorageError) -> CommandResult {
    guard let command else {
      guard entry.kind == .configuration else { return .done }
      do throws(WireError) {
        state.configuration = try GroupState.decode(
          entry.payload, GroupConfiguration.init(from:))
      } catch {
        throw .damaged("cannot decode entry \(entry.index) of \(state.group): \(error)")
      }
      state.changed.insert(.configuration)
      return .done
    }
    if PlantedFault.appliedTwice.isPlanted, entry.index.rawValue % 8 == 0 {
      _ = try execute(command, position, on: &state, store)
    }
    return try applyOnce(command, of: entry, position, to: &state, store)
  }

  /// Executes a command, unless its session shows that it was already executed or must be rejected.
  private mutating func applyOnce(
    _ decoded: Decoded, of entry: LogEntry, _ position: BatchWrites.Position,
    to state: inout GroupState, _ store: Store
  ) throws(StorageError) -> CommandResult {
    let index = entry.index
    let command = decoded.command
    guard command.session.client != .none, !PlantedFault.sessionsIgnored.isPlanted else {
      return try execute(decoded, position, on: &state, store)
    }
    if case .endSession = command.body {
      state.sessions.end(command.session.client, at: index)
      return .done
    }
    let use =
      decoded.isImported
      ? SessionUse.imported(command.session)
      : SessionUse(
        stamp: command.session, fingerprint: Command.fingerprint(ofEncoded: entry.payload),
        index: index, logTimeMilliseconds: state.progress.logTimeMilliseconds)
    switch state.sessions.admit(use) {
    case .respond(let result):
      return result
    case .execute(let admitted):
      let result = try execute(decoded, position, on: &state, store)
      state.sessions.cache(result, of: use, admittedAt: admitted)
      return result
    }
  }

  // MARK: Commands

  private mutating func execute(
    _ decoded: Decoded, _ position: BatchWrites.Position, on state: inout GroupState,
    _ store: Store
  ) throws(StorageError) -> CommandResult {
    // Records and sagas know an entry only by this number, which includes the version base.
    let index = state.progress.recordVersion
    switch decoded.command.body {
    case .mutate where state.progress.isRestoring, .saga where state.progress.isRestoring:
      return .restoreRefused(.inProgress)
    case .restore(let entry): return try restore(entry, at: index, on: &state)
    case .mutate(.sagas, let name, let mutation):
      return try executeSagaRequest(name, mutation, at: index, on: &state)
    case .mutate(let keyspace, let key, let mutation):
      guard !state.isDropped(keyspace) else { return .keyspaceDropped }
      if let saga = state.sagas.lock(keyspace, key) { return .locked(saga: saga.name) }
      if mutation.needsRecord {
        return try execute(mutation, keyspace, key, at: index, on: &state, store)
      }
      let effect = mutation.effect(on: nil, at: index)
      if write(effect.change, keyspace, key, at: index, on: state, isBlind: true) {
        writes.note(position, version: index)
        noteWrite(mutation, keyspace, key, at: index, on: &state)
      }
      return effect.result
    case .dropKeyspaceRecords(let keyspace):
      guard state.drop(keyspace) else { return .tooManyKeyspaces }
      let range = state.key.records(of: keyspace)
      batch.deleteRange(from: range.from, to: range.to)
      state.sagas.drop(keyspace)
      writeSagas(of: &state, at: index)
      return .done
    case .saga:
      if let saga = decoded.saga { try execute(saga, at: index, on: &state, store) }
      return .done
    case .expireSessions(let time):
      state.sessions.expire(
        throughMilliseconds: time, logTimeMilliseconds: state.progress.logTimeMilliseconds)
      return .done
    // Only reached if the command has no client, so there is no session to end.
    case .endSession: return .done
    case .version(let version):
      state.raise(to: version)
      return .done
    case .transaction, .expireDue, .expire: return .transactionRefused(.oldVersion)
    case .digestState, .backupHold, .backupRelease: return .done
    case .meta(let command):
      // Only the meta group has a cluster map. In any other group the command has nothing to act
      // on.
      guard let before = state.meta?.epoch else { return .noSuchKeyspace }
      let result = state.meta?.apply(command) ?? .noSuchKeyspace
      if state.meta?.epoch != before { state.changed.insert(.map) }
      return result
    }
  }

  /// Executes a mutation that depends on the current record.
  private mutating func execute(
    _ mutation: KeyMutation, _ keyspace: KeyspaceID, _ key: Bytes, at index: LogIndex,
    on state: inout GroupState, _ store: Store
  ) throws(StorageError) -> CommandResult {
    let current = try current(keyspace, key, of: state, store)
    prefetchedRecord = .none
    let mutation = PlantedFault.conditionIgnored.isPlanted ? unconditional(mutation) : mutation
    let effect = mutation.effect(on: current, at: index)
    if write(effect.change, keyspace, key, at: index, on: state) {
      let record: Record? =
        if case .put(let value) = effect.change { Record(version: index, value: value) } else {
          nil
        }
      writes.note(state.group, keyspace, key, record)
      noteWrite(mutation, keyspace, key, at: index, on: &state)
    }
    return effect.result
  }

  private mutating func restore(
    _ entry: RestoreEntry, at index: LogIndex, on state: inout GroupState
  ) throws(StorageError) -> CommandResult {
    var restored: [GroupRestore.Write] = []
    let result = try GroupRestore.apply(entry, to: &state, writes: &restored)
    for (keyspace, key, record) in restored {
      write(record, keyspace, key, of: state, isBlind: true)
      writes.note(state.group, keyspace, key, record)
    }
    writeSagas(of: &state, at: index)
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
    writeSagas(of: &state, at: index)
    return result
  }

  private mutating func execute(
    _ entry: SagaEntry, at index: LogIndex, on state: inout GroupState, _ store: Store
  ) throws(StorageError) {
    let milliseconds = state.progress.logTimeMilliseconds
    switch entry {
    case .message(let message, let watermark):
      let (keyspace, key) = (message.operation.keyspace, message.operation.key)
      let isDropped = state.isDropped(keyspace)
      if PlantedFault.sagaStepRepeated.isPlanted { state.sagas.forgetSteps() }
      let before = isDropped ? nil : try current(keyspace, key, of: state, store)
      prefetchedRecord = .none
      let after = state.sagas.execute(
        message, watermark, record: before, isDropped: isDropped, at: index,
        version: state.progress.version)
      if after != before {
        write(after, keyspace, key, of: state)
        writes.note(state.group, keyspace, key, after)
      }
    case .answer(let answer): state.sagas.apply(answer, at: index, milliseconds: milliseconds)
    case .timedOut(let run, let saga, let number, let attempt):
      state.sagas.timedOut(
        run, saga, number: number, attempt: attempt, at: index, milliseconds: milliseconds)
    case .reminder(let group): state.sagas.reminded(by: group)
    case .ended(let coordinator, let watermark): state.sagas.ended(watermark, of: coordinator)
    }
    writeSagas(of: &state, at: index)
  }

  /// Tells the saga table that a write outside any saga changed a record.
  private mutating func noteWrite(
    _ mutation: KeyMutation, _ keyspace: KeyspaceID, _ key: Bytes, at index: LogIndex,
    on state: inout GroupState
  ) {
    state.sagas.written(keyspace, key, isAddition: mutation.kind == .add, at: index)
    writeSagas(of: &state, at: index)
  }

  private mutating func writeSagas(of state: inout GroupState, at index: LogIndex) {
    for change in state.sagas.takeChanges() {
      let record = change.value.map { Record(version: index, value: $0) }
      write(record, change.keyspace, change.key, of: state)
    }
  }

  private mutating func write(
    _ record: Record?, _ keyspace: KeyspaceID, _ key: Bytes, of state: GroupState,
    isBlind: Bool = false
  ) {
    scratch.key.removeAll()
    state.key.appendRecord(keyspace, key, to: &scratch.key)
    let row = Bytes(scratch.key.bytes)
    guard let record else { return batch.delete(key: row) }
    if isBlind { batch.put(key: row, record) } else { batch.rewrite(key: row, record) }
  }

  /// Returns the record as the current entry sees it.
  private mutating func current(
    _ keyspace: KeyspaceID, _ key: Bytes, of state: GroupState, _ store: Store
  ) throws(StorageError) -> Record? {
    if let prefetchedRecord { return prefetchedRecord }
    switch try lookUp(keyspace, key, of: state, LookedUpRecords(), store, tier: .all) {
    case .found(let record): return record
    case .inFiles:
      throw .io(
        "state store read failed: the store returned 'not cached' instead of reading the disk")
    }
  }

  private enum Lookup {
    case found(Record?)
    case inFiles
  }

  /// Looks up a record, taking into account the earlier writes of this batch.
  private mutating func lookUp(
    _ keyspace: KeyspaceID, _ key: Bytes, of state: GroupState, _ records: LookedUpRecords,
    _ store: Store, tier: ReadTier
  ) throws(StorageError) -> Lookup {
    do throws(WireError) {
      if let written = try writes.lookup(state.group, keyspace, key, in: requests) {
        return .found(written)
      }
    } catch {
      throw .damaged(
        "cannot decode a log entry of \(state.group) that was valid earlier in the same batch: "
          + "\(error)")
    }
    scratch.key.removeAll()
    state.key.appendRecord(keyspace, key, to: &scratch.key)
    switch try records.get(Bytes(scratch.key.bytes), orFrom: store, tier: tier) {
    case .value(let stored):
      batch.noteRead(stored)
      return .found(try RecordFormat.record(stored, of: state.group, key))
    case .absent: return .found(nil)
    case .incomplete: return .inFiles
    }
  }

  /// Adds a change to the batch. Returns false if there is nothing to write. A change `isBlind` if
  /// it does not depend on the current record.
  private mutating func write(
    _ change: MutationEffect.Change, _ keyspace: KeyspaceID, _ key: Bytes, at index: LogIndex,
    on state: GroupState, isBlind: Bool = false
  ) -> Bool {
    if PlantedFault.oneEffectLost.targets(index, of: state.group) { return false }
    switch change {
    case .none: return false
    case .put where PlantedFault.entrySkippedOnOneReplica.isPlanted && index.rawValue % 8 == 5:
      return false
    case .delete where PlantedFault.deleteLostOnRestart.isPlanted && isReplayed(index, state):
      return false
    case .put(let value):
      write(Record(version: index, value: value), keyspace, key, of: state, isBlind: isBlind)
    case .delete: write(nil, keyspace, key, of: state)
    }
    return true
  }

  /// Planted fault: removes the condition of a put.
  private func unconditional(_ mutation: KeyMutation) -> KeyMutation {
    guard case .put(var put) = mutation else { return mutation }
    put.condition = .always
    return .put(put)
  }

  private func isReplayed(_ index: LogIndex, _ state: GroupState) -> Bool {
    index <= replayedThrough[state.group] ?? .zero
  }
}

extension RecordFormat {
  /// Decodes a stored record, and throws `.damaged` if it is malformed.
  static func record(
    _ stored: Bytes, of group: GroupID, _ key: Bytes
  ) throws(StorageError) -> Record {
    do throws(WireError) {
      return try decode(stored)
    } catch {
      throw .damaged("cannot decode the stored record \(key) of \(group): \(error)")
    }
  }
}
