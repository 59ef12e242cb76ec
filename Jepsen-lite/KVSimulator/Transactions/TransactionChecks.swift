import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire

/// The features that a run with transactions must exercise to be a valid test.
package enum TransactionFeature: String, Sendable, CaseIterable {
  case firstBranch = "first branches"
  case secondBranch = "second branches"
  case failed = "failed transactions"
  case repeated = "repeated transactions"
  case read = "reads"
  case compensation = "compensations"
  case expiry = "expired records"
  case watchEvent = "watch events"
  case listing = "initial listings"
  case resumption = "resumed watches"
  case lock = "locks"
  case fenced = "refused fenced writes"
}

/// Checks replicas and client responses against one `PartitionLedger` for each partition.
struct TransactionChecks {
  private(set) var ledgers: [PartitionLedger]
  var twoPhase = TwoPhaseLedger()
  private(set) var commits = CommitEntries()
  /// The partitions that have applied a cluster version with cuts.
  private var partitionsWithCuts: Set<PartitionID> = []
  private let clockBoundPartsPerMillion: UInt64
  /// For each transaction, the true time of its first invocation, and the number of its calls that
  /// may still take effect. Equal transactions share an element.
  private var calls: [Transaction: (start: UInt64, open: Int)] = [:]
  /// The writing transactions that have run, by group and version.
  private var executed: [[LogIndex: (Transaction, CommandResult)]]
  /// For each group, the true time before which its elapsed time must not reach a deadline.
  private var earliest: [[ExpiryDeadline: UInt64]]
  /// Whether each group's newest state has a deadline, according to the state machine.
  private var hasDeadline: [Bool]
  private(set) var counts: [TransactionFeature: Int] = [:]
  private var findings: [PartitionLedger.Finding] = []

  init(_ profile: SimulationProfile) {
    ledgers = Array(repeating: PartitionLedger(), count: profile.groups)
    executed = Array(repeating: [:], count: profile.groups)
    earliest = Array(repeating: [:], count: profile.groups)
    hasDeadline = Array(repeating: false, count: profile.groups)
    clockBoundPartsPerMillion = UInt64(profile.clockBoundPartsPerMillion)
  }

  mutating func removeFindings() -> [PartitionLedger.Finding] {
    defer { findings = [] }
    return findings + exchange(&twoPhase.findings, with: [])
  }

  mutating func count(_ feature: TransactionFeature, _ number: Int = 1) {
    counts[feature, default: 0] += number
  }

  /// Whether a plain read that starts now must show whole transactions.
  var hasCuts: Bool { partitionsWithCuts.count == ledgers.count - 1 }

  /// The groups in which a record or a lease has not expired yet. A leader's clock can be too far
  /// behind for an absolute deadline.
  var groupsWithDeadlines: [Int] {
    ledgers.indices.filter { group in
      let state = ledgers[group].state
      return hasDeadline[group]
        || state.records.values.contains { $0.canExpire && !$0.deadline.isAbsolute }
    }
  }

  // MARK: Replicas

  /// `first` has the positions of the entries that no replica had applied before.
  mutating func applied(
    _ entries: [LogEntry], _ result: ApplyResult, first: Range<Int>, by node: NodeID, time: UInt64
  ) {
    guard let start = entries.first?.index else { return }
    let group = Int(result.group.rawValue)
    let observed = result.changes.filter { TransactionKeys.covers($0.keyspace, $0.key) }
    for at in first {
      let entry = entries[at]
      let outcome = result.results[at]
      let later = entries[(at + 1)...].reduce(0) { $0 + UInt64($1.elapsedDelta) }
      let elapsed = result.elapsedMilliseconds - later
      let changes = observed.filter { $0.index == entry.index }
      let deadlines = ledgers[group].state.deadlines
      let compensations = ledgers[group].compensations
      if let transaction = append(entry, outcome, changes, of: result, elapsed: elapsed, time: time)
      {
        executed[group][entry.index] = (transaction, outcome)
        close(transaction)
        for deadline in ledgers[group].state.deadlines.subtracting(deadlines)
        where !deadline.isAbsolute {
          let shortest = (deadline.rawValue - elapsed - 1) * (1_000_000 - clockBoundPartsPerMillion)
          earliest[group][deadline] = (calls[transaction]?.start ?? 0) + shortest
        }
      }
      checkDeadlines(group, elapsed: elapsed, time: time)
      count(.expiry, changes.count { $0.kind == .expire })
      hasDeadline[group] = result.nextDeadline != nil && !result.onlyReceiptsExpire
      count(.compensation, ledgers[group].compensations - compensations)
    }
    findings += ledgers[group].findings.map { ($0.check, "\(result.group): \($0.what)") }
    ledgers[group].findings = []
    let expected = ledgers[group].changes(after: start.previous, through: result.index)
    guard !expected.elementsEqual(observed) else { return }
    findings.append(
      (
        .stateMachineSafety,
        "\(node) reports the changes \(observed) for entries \(start) to \(result.index) of "
          + "\(result.group), but the ledger has \(Array(expected))"
      ))
  }

  /// Adds an entry to both kinds of ledger. See `PartitionLedger.append`.
  private mutating func append(
    _ entry: LogEntry, _ result: CommandResult, _ changes: [Change], of batch: ApplyResult,
    elapsed: UInt64, time: UInt64
  ) -> Transaction? {
    let group = Int(batch.group.rawValue)
    guard let partition = batch.group.partition else {
      return ledgers[group].append(entry, result, changes, elapsed: elapsed)
    }
    let moment = ReferenceState.Moment(version: entry.index, elapsed: elapsed)
    let body = entry.kind == .command ? try? Command(decoding: entry.payload).body : nil
    if case .sweep? = body, !twoPhase.hasLocks(in: partition) {
      ledgers[group].sweeps.append(moment)
    }
    if case .version(let version)? = body, version > .oldestServed {
      partitionsWithCuts.insert(partition)
    }
    var part: ReferencePart?
    if case .twoPhase(let message)? = body {
      let step = twoPhase.willApply(
        message, in: partition, to: &ledgers[group], at: moment, time: time)
      part = step.part
      if part?.hasWrites == true {
        commits.add(PartitionMark(partition, at: entry.index), of: message)
      }
      if let decided = step.decided { close(decided) }
    }
    let executed = ledgers[group].append(entry, result, changes, elapsed: elapsed, finishing: part)
    twoPhase.entryApplied(in: partition, at: time)
    twoPhase.didApply(
      body, result, batch.transactions, in: partition, ledgers[group].state, at: moment)
    return executed
  }

  private mutating func checkDeadlines(_ group: Int, elapsed: UInt64, time: UInt64) {
    for deadline in earliest[group].keys.filter({ $0.isDue(at: elapsed) }).sorted() {
      guard let limit = earliest[group].removeValue(forKey: deadline), time < limit else {
        continue
      }
      findings.append(
        (.expiry, "deadline \(deadline) of g\(group) passed \(limit - time) ns too early"))
    }
  }

  /// Compares a replica's stored records with the ledger.
  mutating func compare(_ snapshot: StateSnapshot, _ group: GroupID, on node: NodeID) {
    var stored: [KeyName: Record] = [:]
    for (keyspace, key, record) in (try? snapshot.records()) ?? []
    where TransactionKeys.covers(keyspace, key) {
      stored[KeyName(keyspace, key)] =
        TransactionKeys.isUnmodeled(key)
        ? Record(version: record.version, value: record.value) : record
    }
    let expected = ledgers[Int(group.rawValue)][snapshot.index]?.state.records ?? [:]
    let different = Set(stored.keys).union(expected.keys).filter { stored[$0] != expected[$0] }
    guard let name = different.min() else { return }
    findings.append(
      (
        .transactions,
        "\(node) stores \(stored[name] as Any) for key \(name.key) at entry \(snapshot.index) of "
          + "\(group), but the ledger has \(expected[name] as Any)"
      ))
  }

  // MARK: Clients

  mutating func invoked(_ transaction: Transaction, at time: UInt64) {
    if !transaction.isReadOnly { calls[transaction, default: (time, 0)].open += 1 }
  }

  /// Counts a call that has taken effect, or whose client has learned that it never will.
  mutating func close(_ transaction: Transaction) {
    guard !transaction.isReadOnly else { return }
    calls[transaction, default: (0, 0)].open -= 1
    guard calls[transaction]?.open == -1 else { return }
    findings.append(
      (.transactions, "a transaction ran twice, or although it had failed: \(transaction)"))
  }

  /// Checks a client's result. `minimumIndexes` has each group's highest index that was
  /// acknowledged before the invocation.
  mutating func responded(
    _ result: CommandResult, to transaction: Transaction, in group: GroupID,
    minimumIndexes: [UInt64]
  ) {
    guard case .transaction(var outcome) = result else {
      guard result.conclusion != .sessionRefused else { return }
      count(.failed)
      return close(transaction)
    }
    count(transaction.isReadOnly ? .read : outcome.succeeded ? .firstBranch : .secondBranch)
    guard outcome.indexes.isEmpty else {
      return twoPhase.responded(outcome, to: transaction, minimumIndexes: minimumIndexes, ledgers)
    }
    let at = Int(group.rawValue)
    let minimumIndex: UInt64 = minimumIndexes[at]
    let version = outcome.version
    var result = result
    if transaction.idempotencyKey != nil, case .transaction(let first)? = executed[at][version]?.1 {
      // A repetition returns the first result with a later time.
      count(.repeated, version.rawValue <= minimumIndex ? 1 : 0)
      outcome.elapsedMilliseconds = first.elapsedMilliseconds
      result = .transaction(outcome)
    } else if version.rawValue < minimumIndex {
      findings.append(
        (
          .realTime,
          "a transaction has version \(version) of \(group), but entry \(minimumIndex) had been "
            + "acknowledged before it started: \(transaction)"
        ))
    }
    var expected: CommandResult?
    if let (logged, result) = executed[at][version], logged == transaction {
      expected = result
    } else if transaction.isReadOnly, var known = ledgers[at][version] {
      twoPhase.checkRead(
        transaction.usedRanges, in: transaction.keyspace, group.partition, at: version)
      // The leader reports its current elapsed time, which may be later than that of the entry.
      let elapsed = max(known.elapsed, outcome.elapsedMilliseconds)
      expected = known.state.run(transaction, at: .init(version: version, elapsed: elapsed))
    }
    if let expected, PartitionLedger.isRepetition(result, of: expected) { return }
    findings.append(
      (
        .transactions,
        "a client got \(result) from \(group) instead of \(expected as Any): \(transaction)"
      ))
  }

  /// Checks the reply to `Bank.redisCall`, which must be a balance since the start of the call.
  mutating func rewrote(_ key: Bytes, replies: [Bytes], in group: GroupID, minimumIndex: UInt64) {
    let ledger: PartitionLedger = ledgers[Int(group.rawValue)]
    let isValid: Bool = (minimumIndex...ledger.lastIndex.rawValue).contains {
      let balance: Bytes? = ledger[LogIndex($0)]?.state.records[KeyName(.default, key)]?.value
      return replies == [Bytes(":\(balance?.string ?? "")\r\n")]
    }
    if !isValid { findings.append((.transactions, "a Redis call returned \(replies) for \(key)")) }
  }

  /// Checks a plain linearizable read. It misses a record only after the record's expiry entry, and
  /// returns none that was already overdue at `minimumIndex`.
  mutating func read(_ record: Record?, _ name: KeyName, _ receipt: Receipt, minimumIndex: UInt64) {
    count(.read)
    twoPhase.checkRead(
      [KeyRange(key: name.key)], in: name.keyspace, receipt.group.partition, at: receipt.index)
    let ledger = ledgers[Int(receipt.group.rawValue)]
    let state = ledger[receipt.index]?.state
    let expected = state?.records[name]
    let what = "a read of key \(name.key) at entry \(receipt.index) of \(receipt.group)"
    if record == nil, ledger.hasReachedDeadline(of: name, at: receipt.index) { return }
    if record?.version != expected?.version || record?.value != expected?.value {
      findings.append(
        (
          record == nil || expected == nil ? .expiry : .transactions,
          "\(what) returned \(record as Any) instead of \(expected as Any)"
        ))
    } else if let deadline = expected?.deadline, deadline != 0,
      deadline.isDue(at: ledger[LogIndex(minimumIndex)]?.elapsed ?? 0)
    {
      findings.append((.expiry, "\(what) returned a record that was overdue before it started"))
    }
  }
}
