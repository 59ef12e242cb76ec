internal import JepsenCluster
internal import JepsenHistory
internal import KVBase
internal import KVClient

/// Puts, deletes and transactions under one prefix, which several watchers follow. The keys come in
/// pairs with a common hash tag, so they spread over the partitions.
struct WatchWorkload: Workload {
  private static let prefix = "watch/"
  /// The numbers of the steps at which another watcher starts with the initial records.
  private static let lateStarts: Set = [100, 300, 900, 2700]

  private let tags: Int
  private let watchers = Watchers(prefix: prefix)
  private let steps = Locked(0)

  init(tags: Int) { self.tags = tags }

  var hotKey: String { key(0, "a") }
  var checks: [Check] { [.watches] }
  var kinds: [HistoryOperation.Kind] { [.write, .delete, .transfer] }

  func prepare(_ caller: Caller) async {
    await watchers.start([.plain, .slow, .resuming, .resuming], caller)
  }

  func step(_ caller: Caller) async {
    let step = steps.withLock { steps in
      steps += 1
      return steps
    }
    if Self.lateStarts.contains(step) { watchers.startWithInitialRecords(caller) }
    let tag = Int(caller.random.below(UInt64(tags)))
    let one = key(tag, caller.random.chance(1, in: 2) ? "a" : "b")
    switch caller.random.below(4) {
    case 0: await delete(one, caller)
    case 1: await putTogether([key(tag, "a"), key(tag, "b")], caller)
    default: await caller.writeUnique(one)
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    await watchers.finish(afterWriting: (0..<tags).map { key($0, "end") }, caller)
  }

  private func key(_ tag: Int, _ name: String) -> String { "\(Self.prefix){\(tag)}\(name)" }

  private func delete(_ key: String, _ caller: Caller) async {
    let operation = caller.begin(.delete, key)
    var answer = await caller.perform(.delete(key: key))
    if answer.existed == false { answer.version = 0 }
    caller.end(operation, answer)
  }

  private func putTogether(_ keys: [String], _ caller: Caller) async {
    let value = caller.uniqueText()
    let operation = caller.begin(
      .transfer, keys[0], value: .map(keys.map { .init($0, .text(value)) }))
    let answer = await caller.call { client, options in
      let puts = keys.map { KVTransaction.Operation.put($0, value) }
      return CallResult(version: try await client.transaction(then: puts, options: options).version)
    }
    caller.end(operation, answer)
  }
}
