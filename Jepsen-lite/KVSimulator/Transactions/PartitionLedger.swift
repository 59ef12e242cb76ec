import KVBase
import KVCommand
import KVLeaderless
import KVSaga

/// The changes of one partition by log index, and the states that follow from them.
///
/// The first replica to apply an entry extends the ledger. The changes that it reports must be
/// those of a reference execution. Only the state machine decides when it removes an overdue record
/// and whether a saga's step runs, so the ledger checks these changes and then adopts them.
///
/// `ReferenceState` has no write intents, which suspend a record's deadline. For keys that have
/// both sagas and deadlines, replicas and watches must agree, but the results of transactions are
/// not predicted.
struct PartitionLedger {
  typealias Finding = (check: Check, what: String)

  private struct Attempt: Hashable {
    var client: ClientID
    var sequence: UInt64
  }

  private struct Step: Hashable {
    var run: SagaRun
    var number: Int
  }

  private(set) var changes: [Change] = []
  private(set) var state = ReferenceState()
  /// The state and the elapsed time after each entry, starting with index 0.
  private var states = [(state: ReferenceState(), elapsed: UInt64(0))]
  private var logTimes: [UInt64] = [0]
  /// The sweeps that met no known lock, in log order.
  var sweeps: [ReferenceState.Moment] = []
  /// The latest result of each client command, which a retry may return again.
  private var results: [Attempt: CommandResult] = [:]
  /// The first use of each idempotency key, by keyspace, user and key.
  private var firstUses: [KeyName: (fingerprint: UInt64, deadline: UInt64, result: CommandResult)] =
    [:]
  /// The entry at which each saga step changed its key.
  private var steps: [Step: LogIndex] = [:]
  /// The last entry at which a client changed each key.
  private var clientWrites: [KeyName: LogIndex] = [:]
  /// The number of compensations that have changed a key.
  private(set) var compensations = 0
  var findings: [Finding] = []

  var lastIndex: LogIndex { LogIndex(UInt64(states.count - 1)) }

  /// Returns `nil` if no replica has applied the entry.
  subscript(index: LogIndex) -> (state: ReferenceState, elapsed: UInt64)? {
    index.rawValue < UInt64(states.count) ? states[Int(index.rawValue)] : nil
  }

  /// Whether the log time has reached the absolute deadline of a record that is still stored.
  func hasReachedDeadline(of name: KeyName, at index: LogIndex) -> Bool {
    self[index]?.state.records[name]?.deadline.wallMilliseconds
      .map { $0 <= logTimes[Int(index.rawValue)] } == true
  }

  /// Whether a listing at `index` may omit the stored record, because a sweep has covered its
  /// deadline. The deadline of an unmodeled key is unknown, as is the clock of the serving node.
  func isSwept(_ name: KeyName, at index: LogIndex) -> Bool {
    if self[index]?.state.records[name]?.deadline.isAbsolute == true { return true }
    guard let record: Record = self[index]?.state.records[name],
      let elapsed: UInt64 = sweeps.last(where: { $0.version <= index })?.elapsed
    else { return false }
    return TransactionKeys.isUnmodeled(name.key)
      || record.deadline != 0 && record.deadline.isDue(at: elapsed)
  }

  /// The first entry from `index` on after which reads omit the record, unless it is written first.
  func expiry(of name: KeyName, from index: LogIndex) -> LogIndex? {
    let next: Change? = changes(after: index, through: lastIndex).first {
      KeyName($0.keyspace, $0.key) == name
    }
    let swept: LogIndex? = (index.rawValue...(next?.index.previous ?? lastIndex).rawValue).lazy
      .map { LogIndex($0) }.first { isSwept(name, at: $0) }
    return swept ?? (next?.kind == .expire ? next?.index : nil)
  }

  func changes(after: LogIndex, through: LogIndex) -> ArraySlice<Change> {
    let end = changes.lastIndex { $0.index <= through }.map { $0 + 1 } ?? 0
    return changes[(changes[..<end].lastIndex { $0.index <= after }.map { $0 + 1 } ?? 0)..<end]
  }

  /// Adds the next entry. Returns its transaction if one of its branches has run in this entry.
  /// `part` is the part of a transaction across partitions that the entry finishes.
  mutating func append(
    _ entry: LogEntry, _ result: CommandResult, _ observed: [Change], elapsed: UInt64,
    finishing part: ReferencePart? = nil
  ) -> Transaction? {
    let moment = ReferenceState.Moment(
      version: entry.index, elapsed: elapsed, wall: entry.wallMilliseconds)
    logTimes.append(entry.logTimeMilliseconds)
    var before = state.withoutOverdue(at: moment)
    // A locked record does not expire.
    before.records.merge(part?.visible ?? [:]) { current, _ in current }
    var after = before
    var executed = Transaction?.none
    let command = entry.kind == .command ? try? Command(decoding: entry.payload) : nil
    switch command?.body {
    case .transaction(let transaction) where runs(command, result):
      guard isFirstUse(of: transaction, result, at: moment) else { break }
      if !transaction.footprint.keys.contains(where: TransactionKeys.isUnmodeled) {
        compare(result, after.run(transaction, at: moment), of: transaction, at: entry.index)
      }
      if case .transaction = result { executed = transaction }
    case .mutate(let keyspace, let key, let mutation)
    where TransactionKeys.isModeled(keyspace, key) && runs(command, result):
      let transaction = Transaction(keyspace: keyspace, then: [.mutate(key, mutation, .standard)])
      let expected = after.run(transaction, at: moment)
      compare(result, Self.onlyResult(of: expected), of: transaction, at: entry.index)
    case .twoPhase(let message):
      guard let part else { break }
      _ = after.run(
        Transaction(keyspace: message.keyspace, then: part.branch),
        at: .init(version: entry.index, elapsed: part.prepared.elapsed))
    case .redis:
      for change in observed where Bank.range.contains(change.key) {
        let rewrite: TransactionOperation = .mutate(change.key, .add(delta: 0), .standard)
        _ = after.run(Transaction(keyspace: change.keyspace, then: [rewrite]), at: moment)
      }
    case .saga(let encoded):
      for change in observed where change.kind != .expire {
        check(change, ofSaga: try? SagaEntry(decoding: encoded))
        Self.adopt(change, in: &after)
      }
    default: break
    }
    for change in observed where TransactionKeys.isUnmodeled(change.key) {
      Self.adopt(change, in: &after)
    }
    if case .saga? = command?.body {
    } else {
      for change in observed { clientWrites[KeyName(change.keyspace, change.key)] = entry.index }
    }
    reconcile(observed, before: before, after: after, at: entry.index)
    changes += observed
    states.append((state, elapsed))
    return executed
  }

  /// Whether the entry executes its command. It does not if it is a retry that the client session
  /// answers, or if the session, a saga, a lock or the cluster version prevents it.
  private mutating func runs(_ command: Command?, _ result: CommandResult) -> Bool {
    guard let session = command?.session, result != .busy else { return false }
    if [.sessionRefused, .misuse].contains(result.conclusion) { return false }
    let attempt = Attempt(client: session.client, sequence: session.sequence)
    if let earlier = results[attempt] {
      if Self.isRepetition(result, of: earlier) { return false }
      if case .effective = earlier.conclusion {
        findings.append((.transactions, "a retry returned \(result) instead of \(earlier)"))
      }
    }
    results[attempt] = result
    switch result {
    case .locked, .transactionFailed(_, _, .locked), .transactionRefused(.oldVersion),
      .transactionRefused(.usedBySaga), .transactionRefused(.idempotencyKeysUnsupported):
      return false
    default: return true
    }
  }

  /// Returns false, after checking the result, if the transaction's idempotency key is in use.
  mutating func isFirstUse(
    of transaction: Transaction, _ result: CommandResult, at moment: ReferenceState.Moment
  ) -> Bool {
    guard let id = transaction.idempotencyKey else { return true }
    let name = Self.name(of: id, in: transaction.keyspace)
    guard let first = firstUses[name], first.deadline > moment.elapsed else {
      if result == .transactionRefused(.tooManyIdempotencyKeys) { return false }
      store(result, of: transaction, at: moment)
      return true
    }
    var expected = first.result
    if first.fingerprint != id.fingerprint {
      expected = .transactionRefused(.idempotencyKeyReused)
    } else if case .transaction(var outcome) = expected {
      outcome.elapsedMilliseconds = moment.elapsed
      expected = .transaction(outcome)
    }
    compare(result, expected, of: transaction, at: moment.version)
    return false
  }

  /// Keeps a result under the transaction's idempotency key, unless it is a refusal.
  mutating func store(
    _ result: CommandResult, of transaction: Transaction, at moment: ReferenceState.Moment
  ) {
    guard let id = transaction.idempotencyKey else { return }
    switch result {
    case .transaction, .transactionFailed:
      let name = Self.name(of: id, in: transaction.keyspace)
      firstUses[name] = (id.fingerprint, moment.elapsed + id.milliseconds, result)
    default: break
    }
  }

  private static func name(of id: IdempotencyKey, in keyspace: KeyspaceID) -> KeyName {
    KeyName(keyspace, Bytes(id.user.array + id.key.array))
  }

  /// Whether the results are equal, except that `result` may lack the results of the operations.
  static func isRepetition(_ result: CommandResult, of original: CommandResult) -> Bool {
    guard result != original, case .transaction(var reduced) = original else {
      return result == original
    }
    reduced.results = nil
    return result == .transaction(reduced)
  }

  private static func onlyResult(of result: CommandResult) -> CommandResult {
    if case .transactionFailed(_, _, let inner) = result { return inner }
    guard case .transaction(let outer) = result, case .mutated(let inner)? = outer.results?.first
    else { return result }
    return inner
  }

  private mutating func compare(
    _ result: CommandResult, _ expected: CommandResult, of transaction: Transaction,
    at index: LogIndex
  ) {
    guard result != expected else { return }
    findings.append(
      (.transactions, "entry \(index) returned \(result) instead of \(expected): \(transaction)"))
  }

  private static func adopt(_ change: Change, in state: inout ReferenceState) {
    state.records[KeyName(change.keyspace, change.key)] =
      change.kind == .put ? Record(version: change.version, value: change.value) : nil
  }

  /// Checks a visible change that a saga has made. After a client has changed the key, a
  /// compensation may only subtract the step's own addition.
  private mutating func check(_ change: Change, ofSaga entry: SagaEntry?) {
    guard case .message(let message, _)? = entry, !TransactionKeys.isUnmodeled(change.key) else {
      return
    }
    let name = KeyName(change.keyspace, change.key)
    let mutation = message.operation.mutation
    let step = Step(run: message.run, number: message.number)
    if message.body == .compensate { compensations += 1 }
    var allowed: KeyMutation?
    switch message.body {
    case .step:
      steps[step] = change.index
      allowed = mutation
    case .compensate where (clientWrites[name] ?? .zero) > (steps[step] ?? change.index):
      if case .add(let add) = mutation { allowed = .add(delta: 0 - add.delta) }
    default: return
    }
    switch allowed?.effect(on: state.records[name], at: change.index).change {
    case .put(let value)? where value == change.value: break
    case .delete? where change.kind == .delete: break
    default:
      let old = state.records[name].map { "\($0.value) at version \($0.version)" } ?? "nothing"
      findings.append(
        (.transactions, "\(message.body) of saga \(message.saga) overwrote \(old) with \(change)"))
    }
  }

  /// Checks the observed changes against the reference execution, which led from `before` to
  /// `after`, and advances the state. Overdue records stay until a change removes them.
  private mutating func reconcile(
    _ observed: [Change], before: ReferenceState, after: ReferenceState, at index: LogIndex
  ) {
    var next = after
    let byKey = Dictionary(grouping: observed) { KeyName($0.keyspace, $0.key) }
    for name in Set(state.records.keys).union(after.records.keys).union(byKey.keys).sorted() {
      let change = byKey[name]?.first
      let record = after.records[name]
      let isValid: Bool
      if let record {
        isValid =
          record.version == index
          ? change?.kind == .put && change?.value == record.value && change?.version == index
          : change == nil
      } else if before.records[name] != nil {
        isValid = change?.kind == .delete || TransactionKeys.isUnmodeled(name.key)
      } else {
        isValid = state.records[name] != nil && change?.kind != .put
        if change == nil { next.records[name] = state.records[name] }
      }
      guard !isValid || (byKey[name]?.count ?? 0) > 1 else { continue }
      findings.append(
        (
          change?.kind == .expire ? .expiry : .transactions,
          "entry \(index) has the changes \(byKey[name] ?? []) of key \(name.key), but the key "
            + "should go from \(state.records[name] as Any) to \(record as Any)"
        ))
    }
    state = next
  }
}
