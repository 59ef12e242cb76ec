internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// Combines registers and sets, like the prices and carts of a shop. `jepsen-lite compare` runs
/// this workload in each keyspace. A keyspace that keeps siblings gets only the sets.
struct ShopWorkload: Workload {
  private let registers: RegisterWorkload?
  private let sets: SetWorkload

  init(keys: Int?, in keyspace: KVKeyspace? = nil) {
    let keepsSiblings = keyspace?.keepsSiblings ?? false
    registers = keepsSiblings ? nil : RegisterWorkload(keys: keys, level: keyspace?.level)
    sets = SetWorkload(keys: 30, in: keyspace)
  }

  var hotKey: String { sets.hotKey }
  var checks: [Check] {
    (registers?.checks ?? []).map { .of(.registers, $0) } + sets.checks.map { .of(.sets, $0) }
  }
  var kinds: [HistoryOperation.Kind] { Array(Set((registers?.kinds ?? []) + sets.kinds)) }

  func step(_ caller: Caller) async {
    if let registers, caller.random.chance(1, in: 2) {
      await registers.step(caller)
    } else {
      await sets.step(caller)
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    await registers?.finish(caller, history.filter(KeyPart.registers.has))
    await sets.finish(caller, history)
  }
}

/// Selects one half of a history of `ShopWorkload` or `CrossBankWorkload`.
enum KeyPart: Hashable, Sendable {
  case registers
  case sets
  case transactionBank
  case sagaBank

  func has(_ operation: HistoryOperation) -> Bool {
    switch self {
    case .registers, .sets: operation.key.hasPrefix(SetWorkload.prefix + "-") == (self == .sets)
    case .transactionBank, .sagaBank:
      operation.keys.allSatisfy { $0.hasPrefix(CrossBankWorkload.prefix) } != (self == .sagaBank)
    }
  }
}
