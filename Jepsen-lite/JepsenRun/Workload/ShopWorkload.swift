internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// Combines registers, sets and counters, like the prices, carts and likes of a shop.
/// `jepsen-lite compare` runs this workload in each keyspace. A keyspace that keeps siblings gets
/// only the sets, and a mergeable one gets no registers.
struct ShopWorkload: Workload {
  private let registers: RegisterWorkload?
  private let sets: SetWorkload
  private let counters: DigitCounterWorkload?

  init(keys: Int?, in keyspace: KVKeyspace? = nil) {
    let conflict: ConflictPolicy = keyspace?.conflict ?? .lastWriteWins
    registers =
      conflict == .lastWriteWins ? RegisterWorkload(keys: keys, level: keyspace?.level) : nil
    sets = SetWorkload(keys: 30, in: keyspace)
    counters =
      conflict == .siblings ? nil : DigitCounterWorkload(keys: 10, in: keyspace, deletes: false)
  }

  var hotKey: String { sets.hotKey }
  var checks: [Check] {
    let parts: [(KeyPart, [Check]?)] = [
      (.registers, registers?.checks), (.sets, sets.checks), (.counters, counters?.checks),
    ]
    return parts.flatMap { part, checks in (checks ?? []).map { Check.of(part, $0) } }
  }
  var kinds: [HistoryOperation.Kind] { Array(Set((registers?.kinds ?? []) + sets.kinds)) }

  func step(_ caller: Caller) async {
    if let counters, caller.random.chance(1, in: 4) {
      await counters.step(caller)
    } else if let registers, caller.random.chance(1, in: 2) {
      await registers.step(caller)
    } else {
      await sets.step(caller)
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    await registers?.finish(caller, history.filter(KeyPart.registers.has))
    await sets.finish(caller, history)
    await counters?.finish(caller, history)
  }
}

/// Selects one part of a history of `ShopWorkload` or `CrossBankWorkload`.
enum KeyPart: Hashable, Sendable {
  case registers
  case sets
  case counters
  case transactionBank
  case sagaBank

  func has(_ operation: HistoryOperation) -> Bool {
    switch self {
    case .registers: !Self.sets.has(operation) && !Self.counters.has(operation)
    case .sets: operation.key.hasPrefix(SetWorkload.prefix + "-")
    case .counters: operation.key.hasPrefix(KVKeyspace.counterPrefix + "-")
    case .transactionBank, .sagaBank:
      operation.keys.allSatisfy { $0.hasPrefix(CrossBankWorkload.prefix) } != (self == .sagaBank)
    }
  }
}
