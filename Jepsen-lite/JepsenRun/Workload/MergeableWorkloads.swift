internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// Counters whose values show which increments they include; see `CounterDigits`. If the last write
/// wins, an increment is a read and a put, and may be lost.
struct DigitCounterWorkload: Workload {
  private let activeKeys: RotatingKeys
  /// The ap keyspace under test, or `nil` for a linearizable system such as a cp keyspace.
  private let keyspace: KVKeyspace?
  private let deletes: Bool

  init(keys: Int, in keyspace: KVKeyspace?, deletes: Bool) {
    activeKeys = RotatingKeys(
      KVKeyspace.counterPrefix, keys: keys, usesPerKey: CounterDigits.count)
    self.keyspace = keyspace
    self.deletes = deletes
  }

  private var readsAndPuts: Bool { keyspace?.lastWriteWins ?? false }

  var hotKey: String { "\(KVKeyspace.counterPrefix)-0" }
  var kinds: [HistoryOperation.Kind] { [.read, .add] + (deletes ? [.delete] : []) }
  var checks: [Check] {
    let isQuorum: Bool = keyspace?.level != .one
    var rules: [MergeCheck.Rule] = [.countsOnce]
    if !readsAndPuts { rules.append(.keepsAdditions) }
    // At level one, no result shows which increments a delete has seen.
    if deletes, isQuorum { rules.append(.keepsRemovals) }
    return [.merges(.counter, rules, isQuorum: isQuorum)]
  }

  func step(_ caller: Caller) async {
    if caller.random.chance(1, in: 3) {
      await caller.read(activeKeys.pick(&caller.random), .linearizable, CounterWorkload.value)
    } else if deletes, caller.random.chance(1, in: 20) {
      let key: String = activeKeys.pick(&caller.random)
      await caller.remove(.delete(key: key), key, member: nil)
    } else {
      await increment(caller)
    }
  }

  private func increment(_ caller: Caller) async {
    let (key, digit) = activeKeys.numberedUse(&caller.random)
    let amount: Int64 = (caller.random.chance(1, in: 4) ? -1 : 1) << (2 * digit)
    var operation = caller.begin(.add, key, value: .integer(amount))
    let answer: CallResult =
      readsAndPuts
      ? await caller.readAndReplace(key) { Int64($0.last ?? "0").map { "\($0 &+ amount)" } }
      : await caller.perform(.add(key: key, delta: amount))
    operation.result = answer.sum.map { .integer($0) }
    caller.end(operation, answer)
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for key in activeKeys.all {
      await caller.retryRead { await caller.read(key, .linearizable, CounterWorkload.value) }
    }
  }
}

/// Adds and removes the members of sets in a keyspace with the conflict policy `set`. A member gets
/// only a few writes, so that its last ones decide the final read.
struct MemberSetWorkload: Workload {
  private static let members: UInt64 = 12

  private let activeKeys: RotatingKeys
  private let isQuorum: Bool

  init(keys: Int, in keyspace: KVKeyspace) {
    activeKeys = RotatingKeys(SetWorkload.prefix, keys: keys, usesPerKey: 40)
    isQuorum = keyspace.level != .one
  }

  var hotKey: String { "\(SetWorkload.prefix)-0" }
  var kinds: [HistoryOperation.Kind] { [.read, .add, .delete] }
  var checks: [Check] { [.merges(.set, MergeCheck.Rule.allCases, isQuorum: isQuorum)] }

  func step(_ caller: Caller) async {
    if caller.random.chance(1, in: 3) {
      await caller.readAll(activeKeys.pick(&caller.random), .linearizable, SetWorkload.value)
      return
    }
    let key: String = activeKeys.use(&caller.random)
    let member: String = "m\(caller.random.below(Self.members))"
    if caller.random.chance(1, in: 3) {
      await caller.remove(.remove(key: key, member: member), key, member: member)
    } else {
      let operation = caller.begin(.add, key, value: .text(member))
      caller.end(operation, await caller.perform(.insert(key: key, member: member)))
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for key in activeKeys.all {
      await caller.retryRead { await caller.readAll(key, .linearizable, SetWorkload.value) }
    }
  }
}

extension Caller {
  /// Removes a member or deletes a counter, and records whether the call has found it.
  fileprivate func remove(_ call: Call, _ key: String, member: String?) async {
    var operation = begin(.delete, key, value: member.map { .text($0) })
    let answer: CallResult = await perform(call)
    operation.result = answer.existed.map { .integer($0 ? 1 : 0) }
    end(operation, answer)
  }
}
