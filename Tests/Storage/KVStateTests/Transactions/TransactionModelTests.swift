import KVBase
import KVCommand
import KVState
import TestSupport
import Testing

/// Compares three replicas with `TransactionModel`. One applies each entry from memory, one is
/// parked at every read, and one restarts and installs snapshots.
@Suite struct TransactionModelTests {
  private struct Generator {
    var random: SeededRandom
    var leases: [UInt64] = []

    mutating func pick<Value>(_ values: [Value]) -> Value {
      values[Int(random.below(UInt64(values.count)))]
    }

    mutating func key() -> Bytes { Bytes("k\(random.below(14))") }
    mutating func milliseconds() -> UInt64 { 1 + random.below(60) }

    mutating func lease() -> LeaseID {
      LeaseID(
        anchor: random.chance(1, in: 15) ? "other" : "k1/", number: pick(leases + leases + [1]))
    }

    mutating func range() -> KeyRange {
      KeyRange(from: pick(["", key()]), to: pick([nil, key(), key()]))
    }

    mutating func lifetime() -> Lifetime {
      pick([
        .standard, .standard, .keep, .permanent, .timeToLive(milliseconds: milliseconds()),
        .timeToLiveIfNone(milliseconds: milliseconds()), .lease(lease()), .lease(lease()),
      ])
    }

    mutating func mutation() -> KeyMutation {
      pick([
        .put(value: "1"), .put(value: "2"), .put(value: "3", condition: .ifAbsent), .delete(),
        .add(delta: 1), .append(suffix: "0"),
      ])
    }

    mutating func operation() -> TransactionOperation {
      switch random.below(24) {
      case 0..<3: .get(key())
      case 3..<6:
        .range(
          range(), limit: 1 + Int(random.below(5)), descending: random.chance(1, in: 2),
          keysOnly: random.chance(1, in: 4))
      case 6: .deleteRange(range())
      case 7..<9: .setLifetime(key(), lifetime())
      case 9..<11: .renewLease(lease())
      case 11: pick([.revokeLease(lease()), .readLease(lease())])
      default: .mutate(key(), mutation(), lifetime())
      }
    }

    mutating func body() -> CommandBody {
      switch random.below(12) {
      case 0: return .expireDue
      case 1: return .expire(.default, keys: [key(), key()])
      case 2..<5: return .mutate(keyspace: .default, key: key(), mutation())
      default:
        var transaction = Transaction(
          then: (0...random.below(5)).map { _ in operation() }, otherwise: [operation()])
        if random.chance(1, in: 3) {
          let operand: Comparison.Operand = pick([.version(.zero), .value("1"), .number(2)])
          transaction.comparisons = [Comparison(key(), pick(Comparison.Relation.allCases), operand)]
        }
        if random.chance(1, in: 4) {
          let member: Bytes? = pick([nil, "5"])
          transaction.then.insert(
            .grantLease(anchor: "k1/", milliseconds: milliseconds(), member: member), at: 0)
        }
        return .transaction(transaction)
      }
    }
  }

  /// Returns a description of the first disagreement, if any.
  private func disagreement(seed: UInt64) throws -> String? {
    var generator = Generator(random: SeededRandom(seed: seed))
    var model = TransactionModel()
    let hot = try TransactionReplica()
    let restarted = try TransactionReplica()
    let cold = try TransactionReplica(
      limits: ReplicaLimits { if seed % 2 == 0 { $0.batchBytes = 200 } })
    cold.store.missesMemory = true
    var watched: [Bytes: Bytes] = [:]
    for round in 0..<30 {
      var entries = [LogEntry]()
      var expected = [CommandResult]()
      var changes = [Change]()
      for _ in 0...generator.random.below(16) {
        generator.leases = model.leases.keys.sorted()
        let body = generator.body()
        var entry = hot.log.append(body)
        entry.elapsedDelta = UInt32(generator.random.below(4))
        let result = model.apply(body, at: entry.index, after: entry.elapsedDelta)
        let found = try hot.apply([entry])
        guard found == [result] else { return "\(body): \(found), not \(result)" }
        guard Set(hot.changes.map(\.key)).count == hot.changes.count else { return "changed twice" }
        entries = entries + [entry]
        expected += found
        changes += hot.changes
      }
      for other in [cold, restarted] {
        guard try other.apply(entries) == expected, other.changes == changes,
          try other.digest() == hot.digest()
        else { return "the replicas differ in round \(round)" }
      }
      if round % 3 == 0 { try restarted.restart() }
      if round % 7 == 0 { try restarted.installSnapshot(of: hot) }
      for change in changes { watched[change.key] = change.kind == .put ? change.value : nil }
      let stored = try hot.rows().filter { $0.keyspace == .default }
        .map { ($0.key, try RecordFormat.decode($0.value).value) }
      guard watched == Dictionary(uniqueKeysWithValues: stored) else { return "changes are wrong" }
      let deadlines =
        model.records.values.map(\.deadline) + model.leases.values.map(\.state.deadline)
      if let first = deadlines.filter({ $0 > 0 }).min(),
        [hot, cold, restarted].contains(where: { ($0.nextDeadline ?? .distantFuture) > first })
      {
        return "the next deadline is too late"
      }
    }
    try hot.apply(.expireDue, after: 100)
    _ = model.apply(.expireDue, at: hot.version, after: 100)
    let isClean = try hot.rows().map(\.key) == model.records.keys.sorted()
    return isClean && hot.nextDeadline == nil ? nil : "rows remain after the last deadline"
  }

  @Test(arguments: Effort.sample(3, of: 1...12 as ClosedRange<UInt64>))
  func replicasAgreeWithTheModel(seed: UInt64)
    throws
  {
    #expect(try disagreement(seed: seed) == nil)
  }

  @Test(
    .enabled(if: FaultPlanting.isAvailable),
    arguments: [
      StateFault.transactionTorn, .comparisonsIgnored, .expiryByLogTime, .oldDeadlineObeyed,
      .endedLeaseRenewed,
    ])
  func theModelCatchesEachFault(_ fault: StateFault) throws {
    #expect(try FaultPlanting.with(fault: fault) { try disagreement(seed: 1) } != nil)
  }
}
