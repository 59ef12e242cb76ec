internal import KVBase
internal import KVClient

/// The outcomes of the `transfer` workload. They determine the balances of both accounts.
struct Transfers: Sendable {
  static let accounts = ["account-0", "account-1"]

  /// Completed transfers, by the second of the run in which they ended.
  private var completed: [Int64] = []
  private var compensated: Int64 = 0
  private var unfinished: Int64 = 0
  /// The amount moved from the first account to the second.
  private var net: Int64 = 0

  /// Returns a saga without a pivot, so that it takes a write intent on both accounts.
  static func saga(from source: Int, in keyspace: String) -> SagaBuilder {
    var saga = SagaBuilder("transfer")
    saga.add(accounts[source], -1, as: SagaStepOptions(keyspace: keyspace))
    saga.add(accounts[1 - source], 1, as: SagaStepOptions(keyspace: keyspace))
    return saga
  }

  /// Counts a transfer. `state` is `nil` if the call failed.
  mutating func record(_ state: Saga.State?, from source: Int, after elapsed: Duration) {
    switch state {
    case .completed:
      add(1, toSecond: Int(elapsed.components.seconds))
      net += source == 0 ? 1 : -1
    case .compensated: compensated += 1
    default: unfinished += 1
    }
  }

  mutating func merge(_ other: Transfers) {
    for (second, count) in other.completed.enumerated() { add(count, toSecond: second) }
    compensated += other.compensated
    unfinished += other.unfinished
    net += other.net
  }

  private mutating func add(_ count: Int64, toSecond second: Int) {
    while completed.count <= second { completed.append(0) }
    completed[second] += count
  }

  var json: JSON {
    .object([
      "completed_per_s": .array(completed.map { .integer($0) }),
      "compensated": .integer(compensated), "unfinished": .integer(unfinished),
      "net": .integer(net),
    ])
  }
}
