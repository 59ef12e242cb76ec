import KVBase
import KVClientCore
import KVCommand
import KVCoordination

/// Checks one lock in each keyspace, in true time.
struct LockChecks {
  /// The last holder's token, and the time until which it considers itself the holder.
  private var holders: [KeyspaceID: (token: UInt64, until: UInt64)] = [:]
  /// The highest token with which a fenced write has been acknowledged.
  var guards: [KeyspaceID: UInt64] = [:]

  /// Records that a client considers itself the holder. Returns a problem if it must not.
  mutating func hold(_ lock: KeyspaceID, token: UInt64, until: UInt64, time: UInt64) -> String? {
    guard until > time else { return nil }
    guard let other = holders.updateValue((token, until), forKey: lock), other.token != token else {
      return nil
    }
    if other.token > token { return "token \(token) holds a lock after token \(other.token)" }
    return other.until > time
      ? "token \(token) holds a lock that token \(other.token) holds for another "
        + "\(other.until - time) ns" : nil
  }

  mutating func release(_ lock: KeyspaceID, token: UInt64) {
    if holders[lock]?.token == token { holders[lock]?.until = 0 }
  }
}

/// Takes a lock, makes a few fenced writes and releases it, again and again. The thread sometimes
/// pauses for longer than its lease. A holder then writes before it notices the loss.
struct LockThread: ClientThread {
  private static let timeToLive = TimeAmount.milliseconds(400)
  private static let key: Bytes = "{f}/fenced"

  var calls: CheckedCalls
  private var random: SeededRandom
  private var keyspace: KeyspaceDescriptor
  private var driver: MachineDriver<LockContender>?
  private var token: UInt64?
  private var remainingWrites: UInt64 = 0
  /// The fenced write in flight, with the guard's token at its start.
  private var write: (call: CallID, guardToken: UInt64)?
  private var pausedUntil: UInt64 = 0

  init(_ calls: CheckedCalls) {
    self.calls = calls
    random = calls.client.random.fork()
    keyspace = calls.keyspaces[0]
  }

  private var world: World { calls.world }
  private var options: CallOptions { CallOptions(keyspace: keyspace.name, timeout: .seconds(1)) }
  var unfinished: String? { driver.map { "a lock was not released: \($0.machine.status)" } }

  mutating func wake() {
    guard world.time >= pausedUntil, let name = try? LockName("main") else { return }
    if driver == nil, write == nil, calls.isLoadRunning { contend(name) }
    if let token, write == nil, remainingWrites > 0 { startWrite(name, token) }
    if !calls.isLoadRunning || token != nil && write == nil {
      driver?.machine.release()
      if let token { world.observer.locks.release(keyspace.id, token: token) }
    }
    driver?.advance(&calls)
    switch driver?.machine.status {
    case .held(let held, let until)?:
      let problem = world.observer.locks.hold(
        keyspace.id, token: held, until: until.nanoseconds, time: world.time)
      if let problem { world.violate(.locks, problem) }
      guard token == nil else { return }
      world.observer.transactions.count(.lock)
      token = held
      pause(isLong: random.chance(1, in: 6))
    case .waiting?: if random.chance(1, in: 25) { pause(isLong: true) }
    case .ended?:
      driver = nil
      pause(isLong: false)
    case .releasing?, nil: break
    }
  }

  mutating func completed(_ call: CallID, _ outcome: Outcome) {
    driver?.completed(call, outcome)
    if let (id, guardToken) = write, id == call, let token {
      write = nil
      check(outcome, token: token, guardToken: guardToken)
    }
    wake()
  }

  private mutating func contend(_ name: LockName) {
    // All threads use the same keyspace for a while, so that they compete.
    keyspace = calls.keyspaces[Int(world.time >> 32) % calls.keyspaces.count]
    let plan = LockPlan(name, timeToLive: Self.timeToLive, options: options)
    driver = MachineDriver(LockContender(plan, now: Instant(nanoseconds: world.time)))
    token = nil
    remainingWrites = 1 + random.below(2)
  }

  private mutating func pause(isLong: Bool) {
    let lease = Self.timeToLive.nanoseconds
    let length = isLong ? lease + random.below(lease) : random.below(lease / 3)
    pausedUntil = world.time + length
    calls.wake(after: length)
  }

  private mutating func startWrite(_ name: LockName, _ token: UInt64) {
    remainingWrites -= 1
    let put = Transaction(then: [.mutate(Self.key, .put(value: Bytes("\(token)")), .standard)])
    let fenced = FaultPlanting.with(calls.plant) {
      try? name.fence(put, key: Self.key, token: token)
    }
    guard let fenced else { return world.violate(.locks, "token \(token) cannot fence a write") }
    write = (
      calls.start(.transaction(fenced), options), world.observer.locks.guards[keyspace.id] ?? 0
    )
  }

  private func check(_ outcome: Outcome, token: UInt64, guardToken: UInt64) {
    if case .applied(.transactionFailed, _) = outcome { world.observer.transactions.count(.fenced) }
    guard outcome.transaction != nil else { return }
    if token < guardToken {
      world.violate(.locks, "a write with token \(token) succeeded after one with \(guardToken)")
    }
    let highest = world.observer.locks.guards[keyspace.id] ?? 0
    world.observer.locks.guards[keyspace.id] = max(highest, token)
  }
}
