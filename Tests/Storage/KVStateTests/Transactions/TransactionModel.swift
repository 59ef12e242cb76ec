import KVBase
import KVCommand

/// The rules of transactions, deadlines and leases on plain dictionaries. Everything expires
/// exactly at its deadline, which no result can distinguish from an expiry at the next read.
struct TransactionModel {
  private struct Failure: Error { let result: CommandResult }

  private(set) var records: [Bytes: Record] = [:]
  private(set) var leases: [UInt64: (anchor: Bytes, state: LeaseState)] = [:]
  private(set) var now: UInt64 = 0
  private var version = LogIndex.zero

  mutating func apply(_ body: CommandBody, at index: LogIndex, after: UInt32) -> CommandResult {
    now += UInt64(after)
    version = index
    leases = leases.filter { $0.value.state.deadline.rawValue > now }
    removeEnded()
    switch body {
    case .mutate(_, let key, let mutation):
      return (try? mutate(key, mutation, .standard)) ?? .done
    case .transaction(let transaction):
      var changed = self
      do {
        let result = try changed.run(transaction)
        self = changed
        return result
      } catch {
        return error.result
      }
    default: return .done
    }
  }

  private mutating func removeEnded() {
    records = records.filter { _, record in
      record.lease != 0
        ? leases[record.lease] != nil : record.deadline == 0 || record.deadline.rawValue > now
    }
  }

  private mutating func run(_ transaction: Transaction) throws(Failure) -> CommandResult {
    let succeeded = transaction.comparisons.allSatisfy {
      $0.holds(for: records[$0.key], rules: .second) == true
    }
    var results: [OperationResult] = []
    for operation in succeeded ? transaction.then : transaction.otherwise {
      let result = try execute(operation)
      if case .mutated(let inner) = result, inner.conclusion != .effective(version: version) {
        throw Failure(
          result: .transactionFailed(succeeded: succeeded, operation: UInt8(results.count), inner))
      }
      results.append(result)
    }
    return .transaction(
      .init(version: version, succeeded: succeeded, elapsedMilliseconds: now, results: results))
  }

  private func state(of id: LeaseID) -> LeaseState? {
    leases[id.number].flatMap { $0.anchor == id.anchor ? $0.state : nil }
  }

  private mutating func execute(_ operation: TransactionOperation) throws(Failure)
    -> OperationResult
  {
    switch operation {
    case .get(let key): return .record(records[key])
    case .range(let range, let limit, let descending, let keysOnly):
      var page = records.filter { range.contains($0.key) }.map(ScannedRecord.init)
      page.sort { descending ? $1.key < $0.key : $0.key < $1.key }
      for at in page.indices where keysOnly { page[at].record.value = "" }
      return .page(Array(page.prefix(limit)), more: page.count > limit)
    case .mutate(let key, let mutation, let lifetime):
      return .mutated(try mutate(key, mutation, lifetime))
    case .deleteRange(let range):
      let before = records.count
      records = records.filter { !range.contains($0.key) }
      return .count(UInt32(before - records.count))
    case .setLifetime(let key, let lifetime):
      guard records[key] != nil else { return .count(0) }
      try set(lifetime, of: key)
      return .count(1)
    case .grantLease(let anchor, let milliseconds, let member):
      let id = LeaseID(anchor: anchor, number: version.rawValue)
      leases[id.number] = (
        anchor, .init(milliseconds: milliseconds, deadline: ExpiryDeadline(now + milliseconds))
      )
      if let member { _ = try mutate(id.memberKey, .put(value: member), .lease(id)) }
      return .lease(state(of: id))
    case .renewLease(let id):
      if let state = state(of: id) {
        leases[id.number]?.state.deadline = ExpiryDeadline(now + state.milliseconds)
      }
      return .lease(state(of: id))
    case .revokeLease(let id):
      guard let state = state(of: id) else { return .lease(nil) }
      leases[id.number] = nil
      removeEnded()
      return .lease(state)
    case .readLease(let id): return .lease(state(of: id))
    }
  }

  private mutating func mutate(_ key: Bytes, _ mutation: KeyMutation, _ lifetime: Lifetime)
    throws(Failure) -> CommandResult
  {
    let effect = mutation.effect(on: records[key], at: version)
    if effect.change == .delete { records[key] = nil }
    guard case .put(let value) = effect.change else { return effect.result }
    var record = records[key] ?? Record(version: version, value: value)
    record.version = version
    record.value = value
    records[key] = record
    try set(lifetime == .standard && mutation.kind == .put ? .permanent : lifetime, of: key)
    return effect.result
  }

  private mutating func set(_ lifetime: Lifetime, of key: Bytes) throws(Failure) {
    guard var record = records[key] else { return }
    switch lifetime {
    case .standard, .keep: break
    case .permanent:
      record.deadline = 0
      record.lease = 0
    case .timeToLive(let milliseconds):
      record.deadline = ExpiryDeadline(now + milliseconds)
      record.lease = 0
    case .timeToLiveIfNone(let milliseconds):
      if record.deadline == 0, record.lease == 0 {
        record.deadline = ExpiryDeadline(now + milliseconds)
      }
    case .until: preconditionFailure("the model has no wall clock")
    case .lease(let id):
      guard state(of: id) != nil else { throw Failure(result: .transactionRefused(.noSuchLease)) }
      record.deadline = 0
      record.lease = id.number
    }
    records[key] = record
  }
}
