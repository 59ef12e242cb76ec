import KVBase
import KVClientCore
import KVCommand

/// Chooses the calls of a `RedisRunner`. Every key has a slash, so that `EffectChecks` ignores it.
protocol RedisWorkload {
  /// Describes a condition that must hold after healing and does not hold yet.
  func unfinished(_ model: ReferenceDatabase) -> String?
  /// Returns a command that changes nothing.
  static func read(_ calls: inout RedisCallMaker) -> [String]
  /// Returns `nil` if the lane stays idle for now.
  mutating func next(_ calls: inout RedisCallMaker, _ world: World) -> RedisStep?
  /// Returns the call that the same lane must make next, if there is one.
  mutating func completed(
    _ step: RedisStep, _ outcome: Outcome, _ calls: inout RedisCallMaker, _ world: World
  ) -> RedisStep?
}

struct RedisStep {
  let operation: ClientOperation
  /// The true time of the invocation.
  var start: UInt64 = 0
}

/// Makes calls that differ from all earlier ones, so that the ledger can identify them.
struct RedisCallMaker {
  let partition: PartitionID
  var random: SeededRandom
  private var serial = 0

  init(_ partition: PartitionID, random: SeededRandom) {
    self.partition = partition
    self.random = random
  }

  mutating func below(_ limit: Int) -> Int { Int(random.below(UInt64(limit))) }

  /// A number that has not been used before.
  mutating func unique() -> String {
    serial += 1
    return "\(serial)"
  }

  /// A unique value, which has `bytes` of padding in one of `oneIn` cases.
  mutating func value(paddedBy bytes: Int, oneIn: Int) -> String {
    unique() + String(repeating: ".", count: below(oneIn) == 0 ? bytes : 0)
  }

  /// The call starts with an additional command, whose only purpose is to make it unique.
  mutating func step(
    _ kind: RedisCall.Kind, _ commands: [[String]], watching watched: [RedisCall.Watch] = []
  ) -> RedisStep {
    let all = [["EXISTS", "call/" + unique()]] + commands
    var call = RedisCall(kind, all.map { $0.map { Bytes($0) } })
    call.watched = watched
    return RedisStep(operation: .redis(call, partition))
  }
}

/// Pipelines, transactions and native calls on a few keys of changing types, with short deadlines.
struct KeysWorkload: RedisWorkload {
  private static let fields = (0..<6).map { "f\($0)" }
  /// A lane that sets this key increments it next, which is close to its deadline.
  private static let expiring = "key/expiring"

  func unfinished(_: ReferenceDatabase) -> String? { nil }

  func next(_ calls: inout RedisCallMaker, _ world: World) -> RedisStep? {
    guard world.time < world.loadEnds else { return nil }
    let key = Bytes(Self.key(calls.below(3), &calls))
    switch calls.below(16) {
    case 0: return RedisStep(operation: .mutate(key: key, .delete()))
    case 1: return RedisStep(operation: .mutate(key: key, .put(value: Bytes(calls.unique()))))
    case 2...4: return RedisStep(operation: .get(key: key))
    case 5...7:
      let lifetime = "\(10 + calls.below(20))"
      return calls.step(.pipeline, [["SET", Self.expiring, calls.unique(), "PX", lifetime]])
    default: return calls.step(calls.below(4) == 0 ? .transaction : .pipeline, Self.mix(&calls))
    }
  }

  /// A native get serves as the `WATCH` of a transaction, as it does in the front end.
  func completed(_ step: RedisStep, _ outcome: Outcome, _ calls: inout RedisCallMaker, _: World)
    -> RedisStep?
  {
    if case .redis(let call, _) = step.operation, let command = call.commandList.last,
      command[0] == "SET", command[1].string == Self.expiring
    {
      return calls.step(.pipeline, [["INCR", Self.expiring]])
    }
    guard case .get(let key) = step.operation, case .record(let record, _) = outcome else {
      return nil
    }
    let watch = RedisCall.Watch(key, version: record?.version ?? .zero)
    return calls.step(.transaction, Self.mix(&calls), watching: [watch])
  }

  /// Each of the types 0 (string), 1 (hash) and 2 (list) mostly uses two keys of its own.
  private static func key(_ type: Int, _ calls: inout RedisCallMaker) -> String {
    "key/\(calls.below(16) == 0 ? calls.below(6) : 2 * type + calls.below(2))"
  }

  private static func mix(_ calls: inout RedisCallMaker) -> [[String]] {
    (0...calls.below(3)).map { _ in calls.below(4) == 0 ? read(&calls) : write(&calls) }
  }

  static func read(_ calls: inout RedisCallMaker) -> [String] {
    switch calls.below(6) {
    case 0: ["DBSIZE"]
    case 1: ["LLEN", key(2, &calls)]
    case 2, 3: ["HMGET", key(1, &calls)] + fields
    default: ["GET", key(0, &calls)]
    }
  }

  /// A padded value does not fit in the head of its collection.
  private static func write(_ calls: inout RedisCallMaker) -> [String] {
    let any = calls.below(6)
    let lifetime = "\(1 + calls.below(120))"
    let field = fields[calls.below(6)]
    let value = calls.value(paddedBy: 1024, oneIn: 8)
    return switch calls.below(20) {
    case 0: ["SET", key(0, &calls), calls.unique()]
    case 1, 2: ["SET", key(0, &calls), calls.unique(), "PX", lifetime]
    case 3...5: ["INCR", key(0, &calls)]
    case 6...9: ["HSET", key(1, &calls), field, value]
    case 10: ["HDEL", key(1, &calls), field]
    case 11, 12: ["RPUSH", key(2, &calls), value]
    case 13: ["LPOP", key(2, &calls), "2"]
    case 14: ["PEXPIRE", "key/\(any)", lifetime]
    case 15, 16: ["PERSIST", "key/\(any)"]
    case 17: ["DEL", "key/\(any)"]
    case 18: ["RENAME", "key/\(any)", "key/\(any ^ 1)"]
    default: ["PUBLISH", "channel/0", calls.unique()]
    }
  }
}
