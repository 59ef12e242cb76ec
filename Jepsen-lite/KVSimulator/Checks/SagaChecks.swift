import KVBase
import KVCommand
import KVSaga
import KVState

/// Checks the final state left by sagas, reading one replica of each group. Each account's balance
/// must equal the sum of the additions of all completed sagas.
struct SagaChecks {
  private var balances: [Bytes: Int64] = [:]
  private var expected: [Bytes: Int64] = [:]
  /// Number of finished sagas by outcome. The key "restarted" counts those that ran more than once,
  /// and "purged" those whose records the cluster has deleted.
  private(set) var counts: [String: Int] = [:]
  private var unfinished: [String] = []
  private var inexact: [String] = []
  private var probes: [SagaRecord] = []
  private var storedIDs: Set<Bytes> = []
  /// Key and timestamp of each ap write of a completed saga.
  private(set) var apWrites: [(key: Bytes, time: HybridTime)] = []
  /// The keys and values written by the example sagas of a scripted workload.
  private(set) var records: [String: String] = [:]

  /// Whether this key is written by ordinary clients rather than by sagas. Saga keys either have
  /// the account prefix or, in the example sagas, contain a slash, as `TransactionKeys` do.
  static func isOrdinaryKey(_ keyspace: KeyspaceID, _ key: Bytes) -> Bool {
    !keyspace.isInternal && !key.hasPrefix(Bytes(Workload.accountPrefix))
      && !key.array.contains(UInt8(ascii: "/"))
  }

  /// Adds the saga records, account balances and example records of one group's state.
  mutating func add(_ snapshot: StateSnapshot) throws(WireError) {
    for (keyspace, key, record) in try snapshot.records() {
      if keyspace == .sagas {
        storedIDs.insert(key)
        let saga = try SagaRecord(decoding: record.value)
        add(saga)
        if key.hasPrefix(Bytes(SagaProbe.prefix)), saga.outcome != nil { probes.append(saga) }
      } else if !keyspace.isInternal, key.hasPrefix(Bytes(Workload.accountPrefix)) {
        balances[key] = DecimalText.parse(record.value) ?? .min
      } else if !keyspace.isInternal, !Self.isOrdinaryKey(keyspace, key) {
        records[key.text ?? "\(key)"] = record.value.text
      }
    }
  }

  /// Adds the finished sagas that no group stores any longer. Called after all groups were added.
  mutating func addPurged(of finished: FinishedSagas, isAllowed: Bool) {
    for record in finished.records where !storedIDs.contains(record.id.name) {
      if !isAllowed { unfinished.append("saga \(record.id) was purged within its retention") }
      counts["purged", default: 0] += 1
      add(record)
    }
  }

  private mutating func add(_ record: SagaRecord) {
    guard let outcome = record.outcome else {
      unfinished.append("saga \(record.id) has not finished: \(record.state)")
      return
    }
    counts["\(outcome)", default: 0] += 1
    if record.runs > 1 { counts["restarted", default: 0] += 1 }
    if record.isLeftInPlace(0) { counts["left in place", default: 0] += 1 }
    guard outcome == .completed else { return }
    for (operation, result) in zip(record.operations, record.results) where operation.isAP {
      guard case .written(let version)? = result else {
        unfinished.append("saga \(record.id) completed without writing key \(operation.key)")
        continue
      }
      apWrites.append((operation.key, HybridTime(version.rawValue)))
    }
    for operation in record.operations where operation.key.hasPrefix(Bytes(Workload.accountPrefix))
    {
      guard case .add(let add) = operation.mutation else { continue }
      expected[operation.key, default: 0] += add.delta
    }
  }

  /// Checks the sagas of `SagaJournals`. Called after all groups were added.
  mutating func checkJournals(of finished: FinishedSagas) {
    for record in finished.records where finished.exact.contains(record.id.name) {
      guard record.id.name.hasPrefix(Bytes(SagaJournals.prefix)) else { continue }
      if record.hasInexactRestart { counts["old restart", default: 0] += 1 }
      if record.isOutOfBounds(1) { counts["out of bounds", default: 0] += 1 }
      if let problem = SagaJournals.problem(with: record, in: records) { inexact.append(problem) }
    }
  }

  var problems: [String] {
    unfinished + inexact
      + probes.compactMap { SagaProbe.problem(with: $0, value: records["\($0.id)"]) }
      + Set(balances.keys).union(expected.keys).sorted().compactMap { key in
        let found = balances[key] ?? 0
        let due = expected[key] ?? 0
        return found == due
          ? nil : "\(key) has balance \(found), but the completed sagas add up to \(due)"
      }
  }
}

/// The last record of every finished saga, collected when a replica applies the saga's end. The
/// cluster may purge these records before the final checks need them.
struct FinishedSagas {
  private(set) var records: [SagaRecord] = []
  private var positions: [Bytes: Int] = [:]
  /// The IDs of the sagas that ended under the rules of `ClusterVersion.sixth`.
  private(set) var exact: Set<Bytes> = []
  /// The lowest index at which each group is known to have had that version.
  private var exactFrom: [GroupID: LogIndex] = [:]

  /// `first` is the index of the first entry that `result` covers.
  mutating func noteRules(of result: ApplyResult, from first: LogIndex) {
    guard result.version >= .sixth else { return }
    let known = min(exactFrom[result.group] ?? result.index, result.index)
    exactFrom[result.group] = known
    for record in result.sagas?.records ?? [] where record.outcome != nil && first > known {
      exact.insert(record.id.name)
    }
  }

  /// Returns a problem if a different saga with the same ID has already finished. The workloads
  /// reuse only the IDs of `SagaIDChecks`, so the cluster has then run one saga twice.
  mutating func add(_ record: SagaRecord) -> String? {
    guard record.outcome != nil, !record.id.name.hasPrefix(Bytes(SagaIDChecks.prefix)) else {
      return nil
    }
    guard let at = positions[record.id.name] else {
      positions[record.id.name] = records.count
      records.append(record)
      return nil
    }
    let earlier = records[at].run
    return earlier == record.run
      ? nil : "saga \(record.id) finished twice, in the runs \(earlier) and \(record.run)"
  }
}

/// The sagas that are stuck because the outcome of an ap put is unknown. Faults alone can cause
/// this, so the clients retry these sagas as an operator would. Any other stuck saga fails the run.
struct UnclearSagas {
  /// The attempts that were already reported, by saga. Every replica reports the same attempt.
  private var attempts: [SagaID: Set<SagaRecord.Running>] = [:]
  /// The IDs of the sagas that still need a retry command.
  var pending: [String] = []

  mutating func add(_ record: SagaRecord) {
    guard case .stuck(let running, .sagaRefused(.unclear)) = record.state,
      attempts[record.id, default: []].insert(running).inserted
    else { return }
    pending.append("\(record.id)")
  }
}
