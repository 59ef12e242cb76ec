import KVBase
import KVClientCore
import KVCommand
import KVLeaderless
import KVPlacement

/// Accounts in several partitions of the default keyspace, whose balances always add up to 0.
enum Bank {
  static let range = KeyRange(prefix: "bank/")
  static let accounts: [Bytes] = (0..<6).map { Bytes("bank/\($0)") }
  static let audits = [
    Transaction(then: accounts.map { .get($0) }),
    Transaction(then: [.range(range, limit: 100, descending: false, keysOnly: false)]),
  ]

  static func total(of records: [Record]) -> Int64 {
    records.reduce(0) { $0 &+ (DecimalText.parse($1.value) ?? .min) }
  }

  /// Rewrites a balance. If the call's job misses a transfer, it restores an earlier balance.
  static func redisCall(partitions: Int, _ random: inout SeededRandom) -> ClientOperation {
    let key: Bytes = accounts[Int(random.below(UInt64(accounts.count)))]
    return .redis(
      RedisCall(.pipeline, [["INCRBY", key, "0"]]), Ring.partition(of: key, partitions: partitions))
  }

  /// Moves money from one account to one or two others, so that it writes up to three partitions.
  static func transfer(_ random: inout SeededRandom) -> Transaction {
    let amount = Int64(1 + random.below(1_000_000))
    let deltas: [Int64] =
      random.chance(1, in: 4) ? [-2 * amount, amount, amount] : [-amount, amount]
    return Transaction(
      then: zip(accounts.shuffled(using: &random), deltas).map {
        .mutate($0, .add(delta: $1), .standard)
      })
  }

  static func operation(_ random: inout SeededRandom) -> ClientOperation {
    let keys = (0..<3).map { _ in accounts[Int(random.below(UInt64(accounts.count)))] }
    let amount = Int64(1 + random.below(1_000_000))
    func transfer(to key: Bytes) -> [TransactionOperation] {
      [
        .mutate(keys[0], .add(delta: -amount), .standard),
        .mutate(key, .add(delta: amount), .standard),
      ]
    }
    switch random.below(12) {
    case 0..<2: return .transaction(audits[Int(random.below(2))])
    case 2..<4: return .get(key: keys[0])
    case 4..<6: return .transaction(Self.transfer(&random))
    case 6: return .mutate(key: keys[0], .add(delta: 0))
    case 7..<9:
      return .transaction(
        Transaction(
          comparisons: [Comparison(keys[2], .greaterOrEqual, .number(0))],
          then: transfer(to: keys[1]), otherwise: [.get(keys[2])]))
    default: return .transaction(Transaction(then: transfer(to: keys[1])))
    }
  }
}
