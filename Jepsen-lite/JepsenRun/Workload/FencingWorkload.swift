internal import JepsenCluster
internal import JepsenHistory
internal import KVBase
internal import KVClient

/// Takes a lock with `withLock`, raises the guard of the record with the lock's name, and writes
/// that record with the fencing token. Now and then a holder pauses beyond its lease.
struct FencingWorkload: Workload {
  private static let leaseMilliseconds: Int64 = 1500
  private static let pauseIntervalNanoseconds: UInt64 = 4_000_000_000

  private let locks: Int
  private let nextPause = Locked<UInt64>(500_000_000)

  init(locks: Int) { self.locks = locks }

  var hotKey: String { "guarded-0" }
  var checks: [Check] { [.leasedLocks] }
  var kinds: [HistoryOperation.Kind] { [.acquire, .write, .cas] }

  func step(_ caller: Caller) async {
    guard let library = caller.library else { return }
    let name = "guarded-\(caller.random.below(UInt64(locks)))"
    let now = caller.now
    let pauses = nextPause.withLock { next in
      guard now >= next else { return false }
      next = now + Self.pauseIntervalNanoseconds
      return true
    }
    if pauses, let own = try? library.connect() {
      let stale = await pause(name, own, caller)
      // The next holder gets the lock when the lease of the paused one has expired.
      await hold(name, library.client, caller)
      guard let stale else { return }
      await write(.cas, stale, caller)
      await caller.read(name)
    } else {
      await hold(name, library.client, caller)
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for number in 0..<locks { await caller.retryRead { await caller.read("guarded-\(number)") } }
  }

  private func hold(_ name: String, _ client: Client, _ caller: Caller) async {
    guard let holder = await acquire(name, client, caller) else { return }
    await write(.write, holder.lock.fence, caller)
    await write(.cas, holder.lock.fence, caller)
    let now = caller.now
    await release(holder, validUntil: holder.lock.isHeld ? now : 0, caller)
  }

  /// Takes the lock and closes the client, which stops the renewals but leaves the lease.
  private func pause(_ name: String, _ client: Client, _ caller: Caller) async -> Fence? {
    let leaseEnd = caller.now + ClockDrift.shortestNanoseconds(of: Self.leaseMilliseconds)
    let holder = await acquire(name, client, caller)
    if let holder { await write(.write, holder.lock.fence, caller) }
    await client.close()
    if let holder { await release(holder, validUntil: leaseEnd, caller) }
    return holder?.lock.fence
  }

  /// A call of `withLock` whose body waits until its task is cancelled. The work happens outside
  /// the body, so it continues after the lease is lost, as in a process that was paused.
  private struct Holder {
    var lock: Lock
    var task: Task<Void, any Error>
  }

  private func acquire(_ name: String, _ client: Client, _ caller: Caller) async -> Holder? {
    var operation = caller.begin(.acquire, name)
    let options = caller.options
    let lease = Duration.milliseconds(Self.leaseMilliseconds)
    let (granted, grant) = AsyncStream.makeStream(of: Lock.self)
    let task = Task {
      defer { grant.finish() }
      try await client.withLock(
        name, timeToLive: lease, wait: options.timeout + lease * 2, options: options
      ) { lock in
        grant.yield(lock)
        try await Task.sleep(for: .seconds(3600))
      }
    }
    for await lock in granted {
      operation.result = .integer(Int64(clamping: lock.token))
      caller.end(operation, CallResult(.done))
      return Holder(lock: lock, task: task)
    }
    do { try await task.value } catch { caller.end(operation, CallResult(.refused("\(error)"))) }
    return nil
  }

  private func release(_ holder: Holder, validUntil: UInt64, _ caller: Caller) async {
    let fence = holder.lock.fence
    var operation = caller.begin(
      .release, fence.name, value: .integer(Int64(clamping: fence.token)))
    operation.result = .integer(Int64(clamping: validUntil))
    holder.task.cancel()
    _ = await holder.task.result
    caller.end(operation, CallResult(.done))
  }

  /// Raises the guard. A `cas` also writes the record.
  private func write(_ kind: HistoryOperation.Kind, _ fence: Fence, _ caller: Caller) async {
    let operation = caller.begin(kind, fence.name, value: .integer(Int64(clamping: fence.token)))
    let transaction = KVTransaction(then: kind == .cas ? [.put(fence.name, "\(fence.token)")] : [])
    let answer = await caller.call { client, options in
      do throws(KVError) {
        let response = try await client.transaction(
          transaction, fence: fence, for: fence.name, options: options)
        return CallResult(version: response.version)
      } catch {
        return error.kind == .conditionFailed ? CallResult(.mismatch) : CallResult(error)
      }
    }
    caller.end(operation, answer)
  }
}
