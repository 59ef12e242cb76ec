import KVBase
import KVCommand
import KVLeaderless
import KVState

/// Follows the runs of transactions across partitions through the logs of all partitions.
///
/// It checks strict two-phase locking. From a part's prepare until its finish, nothing changes the
/// records that it uses, and nothing reads those that it may write. All parts are prepared at the
/// decision, which lies between the call and its reply. Together with the checks of each
/// `PartitionLedger`, this makes all linearizable operations strictly serializable.
///
/// The `two-phase` profiles also require the following:
///
/// - No finish precedes the decision, and every write is finished before the reply.
/// - Each result is that of the undivided transaction on `ReferenceState`.
/// - A call or an idempotency key commits at most once.
/// - The balances of the `Bank` add up to 0 in every audit and every backup, and those of the
///   `Vault` in every audit.
/// - Each atomic read passes `AtomicReadCheck`.
/// - After healing, no replica has a run or a part.
///
/// Ten or more simulations are invalid if a `TwoPhaseFeature` never occurred.
struct TwoPhaseLedger {
  /// A finish counts as stalled if it follows its decision by this many nanoseconds.
  private static let stall: UInt64 = 500_000_000

  private var runs: [RunID: ReferenceRun] = [:]
  private var attempts: [Transaction: [RunID]] = [:]
  /// The runs with an unfinished part, in each partition and after each of its entries.
  private var holders: [PartitionID: [[RunID]]] = [:]
  /// The true time at which each entry of each partition was first applied, from index 0 on.
  private var times: [PartitionID: [UInt64]] = [:]
  var counts: [TwoPhaseFeature: Int] = [:]
  var findings: [PartitionLedger.Finding] = []

  private mutating func report(_ what: String) { findings.append((.transactions, what)) }

  // MARK: Entries

  /// Handles a step before its entry is added to `ledger`. Returns the part that the entry
  /// finishes, and the transaction if the entry decides to run one of its branches.
  mutating func willApply(
    _ message: TwoPhaseMessage, in partition: PartitionID, to ledger: inout PartitionLedger,
    at moment: ReferenceState.Moment, time: UInt64
  ) -> (part: ReferencePart?, decided: Transaction?) {
    guard var run = runs[message.run] else { return (nil, nil) }
    defer { runs[message.run] = run }
    let transaction = run.plan.transaction
    var decided: Transaction?
    switch message.step {
    case .decide(let result, let commit) where run.decidedAt == nil:
      run.decidedAt = time
      if !run.allows(decision: result) {
        report("run \(message.run) has \(result) instead of \(run.expected as Any): \(transaction)")
      }
      if result != .busy, !ledger.isFirstUse(of: transaction, result, at: moment) {
        report("run \(message.run) has repeated the transaction of its idempotency key")
      }
      guard case .transaction(let outcome) = result else { break }
      decided = transaction
      run.isCommitted = commit != nil
      counts[.commit, default: 0] += run.isCommitted ? 1 : 0
      for participant in run.plan.participants {
        let part = run.plan.part(in: participant)
        run.parts[participant]?.branch = outcome.succeeded ? part.then : part.otherwise
      }
    case .end(let result) where !run.hasEnded:
      run.hasEnded = true
      ledger.store(result, of: transaction, at: moment)
      return (nil, nil)
    case .finish: break
    default: return (nil, nil)
    }
    guard let part = run.parts[partition], part.finishedAt == nil else { return (nil, decided) }
    run.parts[partition]?.finishedAt = moment.version
    if let start = run.decidedAt {
      if part.hasWrites, time > start + Self.stall { counts[.stalledFinish, default: 0] += 1 }
    } else {
      report("\(partition) has released its part of run \(message.run) before the decision")
    }
    return (part, decided)
  }

  /// Checks the locks after an entry has led to `state`. `events` are those of its whole batch.
  mutating func didApply(
    _ body: CommandBody?, _ result: CommandResult, _ events: [TwoPhaseEvent],
    in partition: PartitionID, _ state: ReferenceState, at moment: ReferenceState.Moment
  ) {
    let index = moment.version
    var open = (holders[partition]?.last ?? []).filter {
      runs[$0]?.parts[partition]?.finishedAt == nil
    }
    for id in open {
      guard let part = runs[id]?.parts[partition], part.lockedRecords(of: state) != part.stored
      else { continue }
      report("entry \(index) of \(partition) has changed a record that run \(id) has locked")
    }
    switch body {
    case .mutate? where result == .busy, .transaction? where result == .busy:
      counts[.blockedEntry, default: 0] += 1
    case .mutate(let keyspace, let key, _):
      checkRead([KeyRange(key: key)], in: keyspace, partition, at: index.previous)
    case .transaction(let transaction):
      checkRead(transaction.usedRanges, in: transaction.keyspace, partition, at: index.previous)
    default: break
    }
    for case .send(let message, _) in events {
      guard case .vote(let mark, _) = message.step, mark.position == index else { continue }
      if case .begin(let plan)? = body {
        runs[message.run] = ReferenceRun(plan: plan)
        attempts[plan.transaction, default: []].append(message.run)
      }
      guard let run = runs[message.run], run.decidedAt == nil else {
        counts[.latePrepare, default: 0] += 1
        continue
      }
      let part = ReferencePart(run.plan.part(in: partition), on: state, at: moment)
      checkRead(part.used, in: message.keyspace, partition, at: index.previous)
      runs[message.run]?.parts[partition] = part
      open.append(message.run)
    }
    holders[partition, default: [[]]].append(open)
  }

  mutating func entryApplied(in partition: PartitionID, at time: UInt64) {
    times[partition, default: [0]].append(time)
  }

  func time(of entry: PartitionMark) -> UInt64? {
    times[entry.partition]?.dropFirst(Int(entry.position.rawValue)).first
  }

  func lastIndex(of partition: PartitionID, before time: UInt64) -> LogIndex {
    LogIndex(UInt64(times[partition]?.lastIndex { $0 < time } ?? 0))
  }

  func hasLocks(in partition: PartitionID) -> Bool { holders[partition]?.last?.isEmpty == false }

  // MARK: Clients

  /// Returns a run whose part may write one of the keys, and is prepared at this log index.
  func writer(
    of ranges: [KeyRange], in keyspace: KeyspaceID, _ partition: PartitionID?, at index: LogIndex
  ) -> RunID? {
    guard let partition else { return nil }
    return holders[partition]?.dropFirst(Int(index.rawValue)).first?.first {
      runs[$0]?.parts[partition]?.mayWrite(ranges, in: keyspace) == true
    }
  }

  mutating func checkRead(
    _ ranges: [KeyRange], in keyspace: KeyspaceID, _ partition: PartitionID?, at index: LogIndex
  ) {
    guard let partition, let id = writer(of: ranges, in: keyspace, partition, at: index) else {
      return
    }
    report("\(ranges) were used after entry \(index) of \(partition), under a lock of run \(id)")
  }

  /// `minimumIndexes` has each group's highest index that was acknowledged before the call.
  mutating func responded(
    _ result: TransactionResult, to transaction: Transaction, minimumIndexes: [UInt64],
    _ ledgers: [PartitionLedger]
  ) {
    let partitions: Int = ledgers.count - 1
    let coordinator = GroupID(partition: result.indexes[0].partition)
    let minimumIndex: UInt64 = minimumIndexes[Int(coordinator.rawValue)]
    let run = attempts[transaction]?.last { id in
      (id.number.rawValue > minimumIndex || transaction.idempotencyKey != nil)
        && runs[id]?.allows(reply: result, partitions: partitions) == true
    }
    if let run {
      if run.number.rawValue <= minimumIndex { counts[.repetition, default: 0] += 1 }
    } else if transaction.isReadOnly {
      counts[.atomicRead, default: 0] += 1
      var check = AtomicReadCheck(transaction: transaction, result: result)
      if let problem: String = check.problem(ledgers, self, minimumIndexes: minimumIndexes) {
        report("an atomic read has returned \(result), but \(problem): \(transaction)")
      }
      counts[.expiryDuringRead, default: 0] += check.expired
    } else {
      return report("no finished run has \(result): \(transaction)")
    }
    guard Bank.audits.contains(transaction) || Vault.audits.contains(transaction) else { return }
    var records: [Record] = []
    for var found in result.results ?? [] { found.updateRecords { records.append($1) } }
    counts[.audit, default: 0] += 1
    if Bank.total(of: records) != 0 { report("an audit has found the balances \(records)") }
  }
}
