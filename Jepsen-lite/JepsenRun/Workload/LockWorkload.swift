internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// Locks with fencing tokens, each of which guards one record.
///
/// A client acquires a lock by creating its record, and the record's version is the fencing token.
/// Other clients break a lock that has been held for longer than the lease, which simulates expiry.
/// A client may therefore wrongly believe that it holds the lock, and the guarded record must still
/// be safe. The guarded record stores its last writer's token, and a write with a smaller token is
/// rejected.
///
/// In the history, reads and writes of the guarded record use the lock's name as their key, and a
/// write has its token in `result`.
struct LockWorkload: Workload {
  private struct ObservedLock: Sendable {
    var version: UInt64
    var since: ContinuousClock.Instant
  }

  private let locks: Int
  /// A client breaks a lock once the same acquisition has been observed for longer than this.
  private let lease: Duration
  /// Whether writes to the guarded record check the fencing token. A test disables the check to
  /// show that stale lock holders can then write.
  private let isFenced: Bool
  private let observedLocks = Locked([String: ObservedLock]())

  init(keys: Int, lease: Duration = .milliseconds(300), isFenced: Bool = true) {
    locks = keys
    self.lease = lease
    self.isFenced = isFenced
  }

  var hotKey: String { "lock-0" }
  var checks: [Check] { [.fencing(lease: lease)] }
  var kinds: [HistoryOperation.Kind] { [.read, .write, .acquire, .release] }

  private static func guarded(by lock: String) -> String { "guarded-by-\(lock)" }

  func step(_ caller: Caller) async {
    let lock = "lock-\(caller.random.below(UInt64(locks)))"
    if caller.random.chance(1, in: 4) {
      _ = await read(caller, lock)
      return
    }
    guard let token = await acquire(caller, lock) else { return }
    // Most holders keep the lock briefly. Some sleep past the lease, so that others break the lock.
    let isSleepy = caller.random.chance(1, in: 20)
    let pause =
      isSleepy ? lease * 3 / 2 : .milliseconds(Int(caller.random.below(10)))
    for _ in 0...caller.random.below(2) {
      try? await Task.sleep(for: pause)
      let holder = caller.process
      await write(caller, lock, token)
      // After a write with an unknown outcome, the client continues as a new Jepsen process, which
      // does not hold the lock.
      guard caller.process == holder else { return }
    }
    await release(caller, lock, token)
  }

  /// Returns the fencing token, or `nil` if the lock was not acquired.
  private func acquire(_ caller: Caller, _ lock: String) async -> UInt64? {
    var operation = caller.begin(.acquire, lock)
    let owner = caller.uniqueText()
    let answer = await caller.perform(.compareAndSet(key: lock, expected: nil, new: owner))
    if answer.outcome == .done {
      operation.result = .integer(Int64(answer.version))
      caller.end(operation, answer)
      return answer.version
    }
    caller.end(operation, answer)
    if answer.outcome == .mismatch { await breakIfExpired(caller, lock) }
    return nil
  }

  private func breakIfExpired(_ caller: Caller, _ lock: String) async {
    let found = await caller.perform(.read(key: lock, .linearizable))
    guard found.outcome == .done, found.version > 0 else { return }
    let now = ContinuousClock.now
    let isExpired = observedLocks.withLock { watched in
      if let known = watched[lock], known.version == found.version {
        return now - known.since > lease
      }
      watched[lock] = ObservedLock(version: found.version, since: now)
      return false
    }
    guard isExpired else { return }
    _ = await caller.perform(.deleteVersion(key: lock, version: found.version))
  }

  private func read(_ caller: Caller, _ lock: String) async -> CallResult {
    var operation = caller.begin(.read, lock)
    let answer = await caller.perform(.read(key: Self.guarded(by: lock), .linearizable))
    if answer.outcome == .done { operation.value = answer.value.map { .text($0) } }
    caller.end(operation, answer)
    return answer
  }

  private func write(_ caller: Caller, _ lock: String, _ token: UInt64) async {
    let text = "\(token):\(caller.uniqueText())"
    var operation = caller.begin(.write, lock, value: .text(text))
    operation.result = .integer(Int64(token))
    let answer = await caller.readAndReplace(Self.guarded(by: lock)) { found in
      let last = found.last.flatMap { UInt64($0.prefix { $0 != ":" }) } ?? 0
      return isFenced && last > token ? nil : text
    }
    caller.end(operation, answer)
  }

  private func release(_ caller: Caller, _ lock: String, _ token: UInt64) async {
    var operation = caller.begin(.release, lock)
    operation.result = .integer(Int64(token))
    caller.end(operation, await caller.perform(.deleteVersion(key: lock, version: token)))
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for number in 0..<locks { await caller.retryRead { await read(caller, "lock-\(number)") } }
  }
}
