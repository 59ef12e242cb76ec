internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// A workload of registers in which every written value is unique. It uses a few hot keys and many
/// rarely used keys. Some of the rarely used keys are also deleted.
struct RegisterWorkload: Workload {
  private static let hotKeys = 3

  private let keys: Int
  /// The consistency level of an ap keyspace, which has no compare-and-set. `nil` for a cp
  /// keyspace.
  private let level: QuorumLevel?
  /// For each key, a recently read or written value, used as the expected value of the next
  /// compare-and-set.
  private let seen = Locked([String: String]())

  init(keys: Int?, level: QuorumLevel? = nil) {
    self.keys = keys ?? 100
    self.level = level
  }

  var hotKey: String { "hot-0" }
  var checks: [Check] {
    // Consistency level `one` guarantees only that a read returns a value that was written at some
    // point.
    level == .one
      ? [.staleness, .overriddenWrites, .ifLinearizable(.register)]
      : [.linearizable(.register), .noLostWrites, .noResurrection]
  }
  var kinds: [HistoryOperation.Kind] {
    level == nil ? [.read, .write, .cas] : [.read, .write, .delete]
  }

  func step(_ caller: Caller) async {
    let isHot = caller.random.chance(1, in: 2)
    let number = caller.random.below(UInt64(isHot ? Self.hotKeys : keys))
    // Only every fourth rarely used key gets deletes, because deletes make a history slower to
    // check.
    let isDeleted = !isHot && number % 4 == 3
    let key = isHot ? "hot-\(number)" : isDeleted ? "brief-\(number)" : "cold-\(number)"
    switch caller.random.below(20) {
    case 0..<9: await read(caller, key)
    case 9..<13 where isDeleted:
      let operation = caller.begin(.delete, key)
      caller.end(operation, await caller.perform(.delete(key: key)))
    case 15... where level == nil: await compareAndSet(caller, key)
    default: await write(caller, key)
    }
  }

  private func read(_ caller: Caller, _ key: String) async {
    let answer = await caller.read(key)
    if answer.outcome == .done, let value = answer.value {
      seen.withLock { $0[key] = value }
    }
  }

  private func write(_ caller: Caller, _ key: String) async {
    let value = caller.uniqueText()
    let operation = caller.begin(.write, key, value: .text(value))
    let answer = await caller.perform(.write(key: key, value: value))
    if answer.outcome == .done { seen.withLock { $0[key] = value } }
    caller.end(operation, answer)
  }

  private func compareAndSet(_ caller: Caller, _ key: String) async {
    let expected = seen.withLock { $0[key] }
    let new = caller.uniqueText()
    let operation = caller.begin(
      .cas, key, value: .text(new), expected: expected.map { .text($0) })
    let answer = await caller.perform(.compareAndSet(key: key, expected: expected, new: new))
    if answer.outcome == .done { seen.withLock { $0[key] = new } }
    caller.end(operation, answer)
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for key in Set(history.map(\.key)).sorted() {
      await caller.retryRead { await caller.read(key) }
    }
  }
}
