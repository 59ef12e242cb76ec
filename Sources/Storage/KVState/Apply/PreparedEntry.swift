internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga

/// A decoded command, with its decoded `SagaEntry` if it is a saga command.
struct DecodedEntry {
  var command: Command
  var saga: SagaEntry?
  /// Whether the command comes from an `ImportedEntry`.
  var isImported = false
  /// Whether the command is a mutation in a history keyspace or a Redis database, where every write
  /// reads its record.
  private(set) var alwaysReads = false

  mutating func check(against histories: HistoryTable, _ databases: DatabaseTable) {
    guard let keyspace = command.target?.keyspace else { return }
    alwaysReads = histories[keyspace] != nil || databases.contains(keyspace)
  }

  /// Returns `nil` if the entry is not a command.
  static func of(_ entry: LogEntry, in group: GroupID) throws(StorageError) -> DecodedEntry? {
    guard entry.kind == .command else { return nil }
    do throws(WireError) {
      let command = try Command(decoding: entry.payload)
      guard case .saga(let bytes) = command.body else { return DecodedEntry(command: command) }
      return DecodedEntry(command: command, saga: try SagaEntry(decoding: bytes.detached()))
    } catch {
      if let imported = ImportedEntry.unwrapping(entry) {
        return DecodedEntry(command: imported.command, isImported: true)
      }
      throw .damaged("cannot decode entry \(entry.index) of \(group): \(error)")
    }
  }

  /// Whether the command is a mutation that reads nothing, which is the most common command.
  var isBlindPut: Bool {
    guard case .mutate(let keyspace, _, let mutation) = command.body else { return false }
    return !mutation.needsRecord && !alwaysReads && keyspace != .sagas
  }

  /// Whether the command is a request to a saga's coordinator or an entry of a saga.
  var isOfSaga: Bool {
    switch command.body {
    case .saga, .mutate(.sagas, _, _): true
    default: false
    }
  }

  /// The record that a mutation or a saga message depends on.
  var recordNeeded: KeyName? {
    if case .message(let message, _)? = saga {
      return KeyName(message.operation.keyspace, message.operation.key)
    }
    guard case .mutate(let keyspace, let key, _) = command.body, !isBlindPut, keyspace != .sagas
    else { return nil }
    return KeyName(keyspace, key)
  }

  /// The rows that a request to a saga's coordinator depends on. At most one of them exists.
  func sagaRows(in state: GroupState) -> [KeyName] {
    guard case .mutate(.sagas, let id, .put(let put)) = command.body else { return [] }
    let isStart: Bool = SagaRequest.isStart(put.value)
    let keyspaces: [KeyspaceID] = state.sagas.keyspaces(
      of: id, isStart: isStart, mayHaveReceipts: state.deadlines.mayHaveReceipts)
    return keyspaces.map { KeyName($0, id) }
  }

  /// A retry must match its first attempt, even if only one of their nodes has added the user.
  func fingerprint(ofEncoded encoded: Bytes) -> UInt64 {
    guard case .mutate(.sagas, let id, .put(let put)) = command.body,
      case (let request, .some) = SagaRequest.split(put.value)
    else { return Command.fingerprint(ofEncoded: encoded) }
    let sent: CommandBody = .mutate(keyspace: .sagas, key: id, .put(value: request))
    return Command.fingerprint(ofEncoded: sent.encoded())
  }

  /// The records that the command names, which are worth reading in advance.
  func recordsNamed(in state: GroupState) -> [KeyName] {
    if case .history(let id, let request) = command.body { return request.recordsNamed(in: id) }
    if case .redis(let entry) = command.body {
      return entry.writes.all.filter { !$0.isRow && $0.prior == .unknown }
        .map { KeyName(entry.keyspace, $0.name) }
    }
    guard let transaction = command.body.localTransaction else {
      return recordNeeded.map { [$0] } ?? sagaRows(in: state)
    }
    let keyspace = transaction.keyspace
    var names: [KeyName] = []
    var seen: Set<KeyName> = []
    func add(_ key: Bytes, in keyspace: KeyspaceID) {
      let name = KeyName(keyspace, key)
      if seen.insert(name).inserted { names.append(name) }
    }
    for comparison in transaction.comparisons { add(comparison.key, in: keyspace) }
    let isBlind: Bool = state.writesBlindly(in: keyspace)
    let branches: [ArraySlice<TransactionOperation>] = [transaction.then, transaction.otherwise]
      .map { $0[..<(isBlind ? $0.firstBlindPut : $0.count)] }
    for operation in branches.joined() {
      switch operation {
      case .get(let key): add(key, in: keyspace)
      case .mutate(let key, _, let lifetime), .setLifetime(let key, let lifetime):
        add(key, in: keyspace)
        if case .lease(let id) = lifetime { add(LeaseRow.key(keyspace, id.number), in: .leases) }
      case .renewLease(let id), .revokeLease(let id), .readLease(let id):
        add(LeaseRow.key(keyspace, id.number), in: .leases)
      case .range, .deleteRange, .grantLease: break
      }
    }
    if let id = transaction.idempotencyKey {
      names.append(IdempotencyRow.name(id, of: transaction))
    }
    return names
  }
}

/// Everything that an entry reads, obtained before the entry changes any state. An entry that
/// cannot be prepared without blocking can therefore be parked.
struct PreparedEntry {
  enum Obstacle {
    /// The entry waits for the next batch, and for the records that it names.
    case records
    case evaluation(EntryEvaluation)
  }

  /// The value of `DecodedEntry.recordNeeded` after `effects`, or of one of its `sagaRows`.
  var record: Record?
  /// Whether `record` is a saga's receipt.
  var isReceipt: Bool = false
  /// The effects of a transaction or an expiry entry. For a mutation or a saga message, the expiry
  /// of its overdue record.
  var effects: EntryEffects?
  var obstacle: Obstacle?

  /// The reason why the group refuses a transaction or an expiry entry, if any.
  private static func refusal(of keyspace: KeyspaceID?, by state: GroupState) -> CommandResult? {
    if let refusal = state.progress.transactionRefusal { return refusal }
    guard let keyspace else { return nil }
    return keyspace.isInternal
      ? .noSuchKeyspace : state.isDropped(keyspace) ? .keyspaceDropped : nil
  }

  private static func refusal(of transaction: Transaction, by state: GroupState) -> CommandResult? {
    if let refusal = state.histories.refusal(ofWriteTo: transaction.keyspace) { return refusal }
    guard transaction.idempotencyKey != nil, !state.progress.version.rules.allowsIdempotencyKeys
    else { return nil }
    return .transactionRefused(.idempotencyKeysUnsupported)
  }

  private static func twoPhaseEvaluation(
    of decoded: DecodedEntry, at entry: LogEntry, _ state: GroupState
  )
    -> TwoPhaseEvaluation?
  {
    guard let own = state.group.partition else { return nil }
    let version = GroupProgress.recordVersion(at: entry.index, base: state.progress.versionBase)
    return TwoPhaseEvaluation(decoded.command.body, at: version, state.transactions, in: own)
  }

  private static func reading(
    sagaRows names: [KeyName], of key: StateKey, _ records: LookedUpRecords,
    with reader: inout BatchReader, _ store: some StateStore, tier: ReadTier
  ) throws(StorageError) -> PreparedEntry? {
    for name in names {
      guard
        let found = try reader.record(name.keyspace, name.key, of: key, records, store, tier: tier)
      else { return PreparedEntry(obstacle: .records) }
      if let found { return PreparedEntry(record: found, isReceipt: name.keyspace == .sagaArchive) }
    }
    return nil
  }

  /// Returns `nil` if the entry at `position` reads nothing.
  static func of(
    _ decoded: DecodedEntry, at position: BatchWrites.Position, _ state: GroupState,
    _ reader: inout BatchReader, _ store: some StateStore, tier: ReadTier
  ) throws(StorageError) -> PreparedEntry? {
    let entry = reader.requests[position.request].entries[position.entry]
    let now = GroupTime(
      elapsed: state.progress.elapsedMilliseconds(at: entry), wall: entry.wallMilliseconds)
    var prepared = PreparedEntry()
    let work: EntryEvaluation.Work
    var keyspace: KeyspaceID?
    let records: LookedUpRecords = reader.requests[position.request].records
    switch decoded.command.body {
    case .transaction(let transaction):
      if let refusal = refusal(of: transaction, by: state) {
        return PreparedEntry(effects: EntryEffects(result: refusal))
      }
      work = .transaction(transaction)
      keyspace = transaction.keyspace
    case .expire(let id, let keys):
      work = .expire(id, keys: keys)
      keyspace = id
    case .redis(let effects):
      work = .redis(effects)
      keyspace = effects.keyspace
    case .begin, .twoPhase:
      guard let evaluation = twoPhaseEvaluation(of: decoded, at: entry, state) else { return nil }
      work = .twoPhase(evaluation)
      keyspace = evaluation.keyspace
    case .expireDue, .sweep:
      let queues = state.activeDeadlines.excluding(state.histories.copiesExpiries)
      work = .expireDue(queues, state.histories)
    case .expireDueWithHistory:
      work = .expireDue(state.activeDeadlines, state.histories)
    case .history(let id, let request):
      // The result of a read can differ between replicas.
      guard !request.isReadOnly else { return nil }
      guard let head = state.histories[id] else {
        return PreparedEntry(effects: .init(result: refusal(of: id, by: state) ?? .noSuchKeyspace))
      }
      work = .history(request, head)
      keyspace = id
    case .mutate(.sagas, _, _):
      let rows = decoded.sagaRows(in: state)
      return try reading(sagaRows: rows, of: state.key, records, with: &reader, store, tier: tier)
    default:
      guard let name = decoded.recordNeeded, !state.isDropped(name.keyspace) else { return nil }
      let read = try reader.record(
        name.keyspace, name.key, of: state.key, records, store, tier: tier)
      guard let found = read else { return PreparedEntry(obstacle: .records) }
      prepared.record = found
      // A record with a lease has the deadline 0, so its lease is always checked.
      guard let found, found.canExpire, found.deadline.isDue(at: now),
        state.progress.transactionRefusal == nil
      else { return prepared }
      work = .expire(name.keyspace, keys: [name.key])
      keyspace = name.keyspace
    }
    if let refusal = refusal(of: keyspace, by: state) {
      prepared.effects = EntryEffects(result: refusal)
      return prepared
    }
    let context = EntryContext.of(decoded.command, in: keyspace, at: entry, state)
    let step = state.largeWrite.nextStep(of: decoded.command.body, usual: work, at: entry, state)
    let evaluation = EntryEvaluation(stateKey: state.key, context: context, work: step ?? work)
    let isStoreCurrent = position.entry == 0 && !state.isTouched
    try prepared.run(
      evaluation, position, &reader, store, tier: tier, isStoreCurrent: isStoreCurrent)
    if prepared.effects?.writes.isEmpty == false { prepared.record = nil }
    return prepared
  }

  private mutating func run(
    _ evaluation: EntryEvaluation, _ position: BatchWrites.Position, _ reader: inout BatchReader,
    _ store: some StateStore, tier: ReadTier, isStoreCurrent: Bool
  ) throws(StorageError) {
    let records = reader.requests[position.request].records
    if position.entry == 0, let finished = records.effects {
      effects = finished
      return
    }
    // An entry waits for prefetched records only once, so that it cannot be parked forever.
    let mayPrefetch = position.entry > 0 || !reader.requests[position.request].wasParked
    var overlay = RecordOverlay(
      RecordSource(evaluation.stateKey, .batch(records, store, tier)), evaluation.context)
    swap(&overlay.source.reader, &reader)
    defer { swap(&overlay.source.reader, &reader) }
    do throws(Interruption) {
      if evaluation.work.isStep { throw .needsView }
      effects = try evaluation.run(on: &overlay)
    } catch {
      if case .storage(let error) = error { throw error }
      if tier != .memory {
        if isStoreCurrent { effects = try evaluation.run(in: store) } else { obstacle = .records }
      } else if case .needsRow = error, evaluation.work.namesRecords, mayPrefetch {
        obstacle = .records
      } else {
        obstacle = .evaluation(evaluation)
      }
    }
  }
}

extension EntryContext {
  /// An initializer would take ownership of `state`, and therefore copy it.
  fileprivate static func of(
    _ command: Command, in keyspace: KeyspaceID?, at entry: LogEntry, _ state: GroupState
  ) -> EntryContext {
    var context = EntryContext(
      version: GroupProgress.recordVersion(at: entry.index, base: state.progress.versionBase),
      elapsedMilliseconds: state.progress.elapsedMilliseconds(at: entry),
      wallMilliseconds: entry.wallMilliseconds, rules: state.progress.version,
      intents: state.sagas.intents, idempotencyKeyLimit: state.idempotencyKeyLimit)
    let body = command.body
    context.spaceAllowance = command.spaceAllowance
    if case .expireDueWithHistory(let size) = body { context.replacedBytes = Int(size) << 20 }
    if case .sweep(let records) = body { context.sweptRecords = Int(records) }
    // Below version 4, an entry has one step, so a larger delete is refused.
    if state.progress.version.rules.appliesLargeWrites {
      context.largeWrites = state.largeWriteLimits
    }
    if keyspace == nil {
      context.parts = state.transactions.parts
      // The bound of the timers outlasts the last parked saga, until a sweep removes it.
      if state.sagas.hasParked
        || state.deadlines.bounds.contains(where: { $0.first.queue.kind == .sagaTimer })
      {
        context.sagas = .stored(state.sagas.sweep)
      }
    }
    if case .redis = body { context.hasLimits = false }
    if !context.hasLimits || !state.databases.isEmpty { context.databases = state.databases }
    guard let keyspace else { return context }
    context.hasHistory = state.histories[keyspace] != nil
    context.writesBlindly = state.writesBlindly(in: keyspace)
    return context
  }
}

extension GroupState {
  /// Whether a transaction's put may replace a record without reading it, as a plain put does.
  @inline(__always) func writesBlindly(in keyspace: KeyspaceID) -> Bool {
    progress.version >= .sixth && histories[keyspace] == nil && !databases.contains(keyspace)
  }
}
