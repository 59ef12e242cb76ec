import KVBase
import KVCommand
import KVLeaderless

/// The records and leases of one partition, with a reference execution of transactions. It shares
/// only the effect of a single mutation with the state machine, and has no size limits.
struct ReferenceState {
  var records: [KeyName: Record] = [:]
  /// The leases by their numbers, which are unique within a partition.
  var leases: [UInt64: LeaseState] = [:]

  /// The log entry in which a transaction runs.
  struct Moment {
    var version: LogIndex
    var elapsed: UInt64
    var wall: UInt64 = 0
  }

  private enum Refusal: Error {
    case mutation(CommandResult)
    case noSuchLease
  }

  var deadlines: Set<ExpiryDeadline> {
    Set(Array(records.values).map(\.deadline) + Array(leases.values).map(\.deadline))
      .subtracting([0])
  }

  /// Returns the state without the records and leases that are overdue at this moment.
  func withoutOverdue(at moment: Moment) -> ReferenceState {
    let elapsed: UInt64 = moment.elapsed
    var state = self
    for number in leases.keys.sorted() where leases[number]?.deadline.isDue(at: elapsed) == true {
      state.leases[number] = nil
    }
    state.removeRecords { [leases = state.leases] record in
      record.deadline != 0 && record.deadline.isDue(at: elapsed)
        || record.deadline.wallMilliseconds.map { $0 <= moment.wall } == true
        || record.lease != 0 && leases[record.lease] == nil
    }
    return state
  }

  /// The order of the removals has no effect on the result.
  private mutating func removeRecords(where isRemoved: (Record) -> Bool) {
    for (name, record) in Array(records) where isRemoved(record) { records[name] = nil }
  }

  func records(in range: KeyRange, of keyspace: KeyspaceID) -> [ScannedRecord] {
    records.sorted { $0.key < $1.key }
      .filter { $0.key.keyspace == keyspace && range.contains($0.key.key) }
      .map { ScannedRecord(key: $0.key.key, record: $0.value) }
  }

  /// Runs the transaction without regard to deadlines. A failed one changes nothing.
  mutating func run(_ transaction: Transaction, at moment: Moment) -> CommandResult {
    let keyspace = transaction.keyspace
    let succeeded = transaction.comparisons.allSatisfy {
      Self.holds($0, for: records[KeyName(keyspace, $0.key)])
    }
    var copy = self
    var results = [OperationResult]()
    do throws(Refusal) {
      for operation in succeeded ? transaction.then : transaction.otherwise {
        results.append(try copy.run(operation, in: keyspace, at: moment))
      }
    } catch {
      guard case .mutation(let result) = error else { return .transactionRefused(.noSuchLease) }
      return .transactionFailed(succeeded: succeeded, operation: UInt8(results.count), result)
    }
    self = copy
    return .transaction(
      TransactionResult(
        version: moment.version, succeeded: succeeded, elapsedMilliseconds: moment.elapsed,
        results: results))
  }

  private static func holds(_ comparison: Comparison, for record: Record?) -> Bool {
    func order<Value: Comparable>(_ left: Value?, _ right: Value) -> Int? {
      left.map { $0 < right ? -1 : $0 == right ? 0 : 1 }
    }
    let sign =
      switch comparison.operand {
      case .version(let version): order(record?.version ?? .zero, version)
      case .value(let value): order(record?.value, value)
      case .number(let number): order(DecimalText.parse(record?.value ?? "0"), number)
      // The numbers of the workload are exact as floating-point numbers.
      case .decimal(let number):
        order(record.flatMap { Double($0.value.string) }, Double(number.string) ?? .nan)
      }
    guard let sign else { return comparison.relation == .notEqual }
    return switch comparison.relation {
    case .equal: sign == 0
    case .notEqual: sign != 0
    case .less: sign < 0
    case .lessOrEqual: sign <= 0
    case .greater: sign > 0
    case .greaterOrEqual: sign >= 0
    }
  }

  private mutating func run(
    _ operation: TransactionOperation, in keyspace: KeyspaceID, at moment: Moment
  ) throws(Refusal) -> OperationResult {
    switch operation {
    case .get(let key): return .record(records[KeyName(keyspace, key)])
    case .range(let range, let limit, let descending, let keysOnly):
      var found = records(in: range, of: keyspace)
      if descending { found.reverse() }
      if keysOnly { for at in found.indices { found[at].record.value = Bytes() } }
      return .page(Array(found.prefix(limit)), more: found.count > limit)
    case .mutate(let key, let mutation, let lifetime):
      return .mutated(try mutate(KeyName(keyspace, key), mutation, lifetime, at: moment))
    case .deleteRange(let range):
      let found = records(in: range, of: keyspace)
      for scanned in found { records[KeyName(keyspace, scanned.key)] = nil }
      return .count(UInt32(found.count))
    case .setLifetime(let key, let lifetime):
      guard let record = records[KeyName(keyspace, key)] else { return .count(0) }
      records[KeyName(keyspace, key)] = try giving(record, lifetime, at: moment)
      return .count(1)
    case .grantLease(let anchor, let milliseconds, let member):
      let lease = LeaseID(anchor: anchor, number: moment.version.rawValue)
      leases[lease.number] = LeaseState(
        milliseconds: milliseconds, deadline: ExpiryDeadline(moment.elapsed + milliseconds))
      if let member {
        let name = KeyName(keyspace, lease.memberKey)
        _ = try mutate(name, .put(value: member), .lease(lease), at: moment)
      }
      return .lease(leases[lease.number])
    case .renewLease(let lease):
      let milliseconds = leases[lease.number]?.milliseconds ?? 0
      leases[lease.number]?.deadline = ExpiryDeadline(moment.elapsed + milliseconds)
      return .lease(leases[lease.number])
    case .revokeLease(let lease):
      removeRecords { $0.lease == lease.number }
      return .lease(leases.removeValue(forKey: lease.number))
    case .readLease(let lease): return .lease(leases[lease.number])
    }
  }

  private mutating func mutate(
    _ name: KeyName, _ mutation: KeyMutation, _ lifetime: Lifetime, at moment: Moment
  ) throws(Refusal) -> CommandResult {
    let effect = mutation.effect(on: records[name], at: moment.version)
    guard case .effective = effect.result.conclusion else { throw .mutation(effect.result) }
    switch effect.change {
    case .none: break
    case .delete: records[name] = nil
    case .put(let value):
      var record = records[name] ?? Record(version: .zero, value: value)
      record.version = moment.version
      record.value = value
      let isPermanent = lifetime == .standard && mutation.kind == .put
      records[name] = try giving(record, isPermanent ? .permanent : lifetime, at: moment)
    }
    return effect.result
  }

  private func giving(
    _ record: Record, _ lifetime: Lifetime, at moment: Moment
  ) throws(Refusal) -> Record {
    var record = record
    switch lifetime {
    case .standard, .keep: break
    case .permanent:
      record.deadline = 0
      record.lease = 0
    case .timeToLiveIfNone where record.deadline != 0 || record.lease != 0: break
    case .timeToLive(let milliseconds), .timeToLiveIfNone(let milliseconds):
      record.deadline = ExpiryDeadline(moment.elapsed + milliseconds)
      record.lease = 0
    case .until(let milliseconds):
      record.deadline = ExpiryDeadline(wallMilliseconds: milliseconds)
      record.lease = 0
    case .lease(let lease):
      guard leases[lease.number] != nil else { throw .noSuchLease }
      record.deadline = 0
      record.lease = lease.number
    }
    return record
  }
}
