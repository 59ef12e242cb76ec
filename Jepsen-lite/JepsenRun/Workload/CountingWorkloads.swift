internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// A workload that reads and increments counters. An increment returns the new value.
struct CounterWorkload: Workload {
  private let activeKeys: RotatingKeys

  init(keys: Int) { activeKeys = RotatingKeys("counter", keys: keys, usesPerKey: 2000) }

  var hotKey: String { "counter-0" }
  var checks: [Check] { [.linearizable(.counter), .noLostWrites] }
  var kinds: [HistoryOperation.Kind] { [.read, .add] }

  func step(_ caller: Caller) async {
    if caller.random.chance(1, in: 3) {
      await caller.read(activeKeys.pick(&caller.random), .linearizable, Self.value)
      return
    }
    let key = activeKeys.use(&caller.random)
    let delta = Int64(caller.random.below(5)) + 1
    var operation = caller.begin(.add, key, value: .integer(delta))
    let answer = await caller.perform(.add(key: key, delta: delta))
    operation.result = answer.sum.map { .integer($0) }
    caller.end(operation, answer)
  }

  /// Keeps a non-numeric value as text, so that the check reports it.
  static func value(_ text: String?) -> HistoryValue? {
    text.map { text in Int64(text).map { .integer($0) } ?? .text(text) }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for key in activeKeys.all {
      await caller.retryRead { await caller.read(key, .linearizable, Self.value) }
    }
  }
}

/// Generates unique IDs. Each ID consists of a counter's name and the value returned by an
/// increment.
struct IDWorkload: Workload {
  private let keys: Int

  init(keys: Int) { self.keys = keys }

  var hotKey: String { "ids-0" }
  var checks: [Check] { [.linearizable(.ids)] }
  var kinds: [HistoryOperation.Kind] { [.generate] }

  func step(_ caller: Caller) async {
    await generate(caller, "ids-\(caller.random.below(UInt64(keys)))")
  }

  private func generate(_ caller: Caller, _ key: String) async {
    var operation = caller.begin(.generate, key)
    let answer = await caller.perform(.add(key: key, delta: 1))
    operation.value = answer.sum.map { .text("\(key):\($0)") }
    caller.end(operation, answer)
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for key in 0..<keys { await generate(caller, "ids-\(key)") }
  }
}
