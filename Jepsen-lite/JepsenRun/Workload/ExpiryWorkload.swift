internal import JepsenCluster
internal import JepsenHistory
internal import KVBase
internal import KVClient

/// Creates keys that expire by their own time to live or with a lease, and reads and renews them
/// until well after their deadline. A few are made permanent. Each key is written only once.
struct ExpiryWorkload: Workload {
  private struct ActiveKey: Sendable {
    var key: String
    var milliseconds: Int64
    var lease: Lease?
    var isRenewable = true
    /// The time at which a new key takes this one's place, in nanoseconds.
    var replaceAt: UInt64 = 0
  }

  private static let prefix = "expiry/"
  /// The time that the healed cluster gets to expire the remaining keys.
  private static let expiryTime = Duration.seconds(20)

  private let count: Int
  private let active = Locked([UInt64: ActiveKey]())
  /// The keys that are permanent or may be.
  private let permanent = Locked(Set<String>())

  init(keys: Int) { count = keys }

  var hotKey: String { Self.prefix }
  var checks: [Check] { [.expiry] }
  var kinds: [HistoryOperation.Kind] { [.write, .read, .cas] }

  func step(_ caller: Caller) async {
    let slot = caller.random.below(UInt64(count))
    guard let found = active.withLock({ $0[slot] }), caller.now < found.replaceAt else {
      let created = await create(caller)
      active.withLock { $0[slot] = created }
      return
    }
    guard found.isRenewable, caller.random.chance(1, in: 5) else {
      await caller.read(found.key)
      return
    }
    await extend(found.key, .integer(found.milliseconds), caller) { client, options in
      if let lease = found.lease { return try await client.renew(lease, options: options) != nil }
      return try await client.expire(
        found.key, after: .milliseconds(found.milliseconds), options: options)
    }
  }

  /// Returns a verdict only if the machine was too busy. `ExpiryCheck` decides every other case.
  func awaitQuiescence(_ caller: Caller, _ stalls: StallMonitor) async -> [Verdict] {
    let kept = permanent.withLock { $0 }
    let verdict = await ClusterWait(Self.expiryTime, stalls).verdict {
      let answer = await caller.call { client, options in
        let scan = client.scan(.prefix(Self.prefix), consistency: .stale(), options: options)
        for try await entry in scan
        where !kept.contains(String(decoding: entry.key, as: UTF8.self)) {
          return CallResult(.mismatch)
        }
        return CallResult(.done)
      }
      return Verdict(
        "overdue records expire", answer.outcome == .done ? .passed : .unknown, method: "scanning",
        text: answer.failure ?? "some records have not expired yet")
    }
    return verdict.wasMachineBusy ? [verdict] : []
  }

  /// The reads are stale because a linearizable read would itself expire an overdue record.
  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for write in history where write.kind == .write {
      await caller.retryRead { await caller.read(write.key, .stale) }
    }
  }

  private func create(_ caller: Caller) async -> ActiveKey? {
    let isLeased = caller.random.chance(1, in: 3)
    // A lease must outlast the put that follows its grant.
    let shortest: UInt64 = isLeased ? 1000 : 300
    var new = ActiveKey(
      key: Self.prefix + caller.uniqueText(),
      milliseconds: Int64(shortest + caller.random.below(1500 - shortest)))
    let key = new.key
    let time = Duration.milliseconds(new.milliseconds)
    let operation = caller.begin(.write, key, value: .integer(new.milliseconds))
    let answer = await caller.call { client, options in
      guard isLeased else {
        let written = try await client.put(key, "alive", timeToLive: time, options: options)
        return CallResult(version: written.version)
      }
      let lease = try await client.grantLease(for: key, timeToLive: time, options: options)
      new.lease = lease
      let written = try await client.put(key, "alive", lease: lease, options: options)
      return CallResult(version: written.version)
    }
    caller.end(operation, answer)
    guard answer.outcome == .done else { return nil }
    new.replaceAt = caller.now + UInt64(2 * new.milliseconds + 500) * 1_000_000
    if caller.random.chance(1, in: 10) {
      new.isRenewable = false
      let outcome = await extend(key, ExpiryCheck.permanent, caller) { client, options in
        try await client.persist(key, options: options)
      }
      if case .refused = outcome { return new }
      permanent.withLock { _ = $0.insert(key) }
    }
    return new
  }

  /// - Parameter body: Extends the life of the key, and returns whether the key existed.
  @discardableResult
  private func extend(
    _ key: String, _ lifetime: HistoryValue, _ caller: Caller,
    _ body: (Client, Options) async throws -> Bool
  ) async -> CallResult.Outcome {
    let operation = caller.begin(.cas, key, value: lifetime)
    let answer = await caller.call { CallResult(try await body($0, $1) ? .done : .mismatch) }
    caller.end(operation, answer)
    return answer.outcome
  }
}
