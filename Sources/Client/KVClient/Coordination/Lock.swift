package import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVCoordination
internal import KVLoop

/// A lock that is held, or the leadership of an election.
public struct Lock: Sendable {
  /// Pass this to writes, so that they are refused once a later holder has used their keys.
  public let fence: Fence
  /// The time at which the lease may end, or zero after the lock was released or lost.
  let end = Locked(Instant.zero)

  /// The fencing token. Each holder has a higher token than all earlier holders.
  public var token: UInt64 { fence.token }
  /// Whether the lock is still held, by this machine's clock. The process can be paused right after
  /// the check, so only the `fence` protects a write.
  public var isHeld: Bool { SystemClock.instant() < validUntil }

  package var validUntil: Instant { end.withLock { $0 } }
}

/// The leader of an election.
public struct Leader: Hashable, Sendable {
  /// The value with which the leader has campaigned.
  public var value: [UInt8]
  /// The fencing token of this leadership.
  public var token: UInt64

  /// The value as a string, or `nil` if it is not valid UTF-8.
  public var text: String? { String(validating: value, as: UTF8.self) }
}

/// The current leader of an election, followed by its changes. An element is `nil` while there is
/// no leader. A leadership that has ended before it was read is skipped. Iterate it once.
public struct Leaders: AsyncSequence, AsyncIteratorProtocol, Sendable {
  /// The leader, or `nil` if there is no candidate.
  public typealias Element = Leader?

  let owner: MachineOwner<LeaderObserver>

  /// Creates the iterator.
  public func makeAsyncIterator() -> Leaders { self }

  /// Waits for the next change of the leader. The sequence ends only with an error.
  ///
  /// - Throws: `KVError`: `cancelled`, or an error of `Client.transaction`. After the first
  ///   element, the sequence waits for an unavailable cluster instead of throwing.
  public mutating func next() async throws(KVError) -> Leader?? {
    let record: Record? = try await owner.next { observer in
      if let error = observer.error { return .failure(error) }
      return observer.take().map { .success($0) }
    }
    return .some(record.map { Leader(value: $0.value.array, token: $0.version.rawValue) })
  }

  /// Waits for the next change of the leader, like `next()`.
  public mutating func next(isolation actor: isolated (any Actor)?) async throws(KVError)
    -> Leader??
  {
    try await next()
  }
}

/// Locks and elections. They are for cp keyspaces only.
extension Client {
  /// Acquires a lock, runs `body`, and releases the lock. Waiters are served in order of arrival.
  ///
  ///     try await client.withLock("report") { lock in
  ///       try await client.put("report/latest", text, fence: lock.fence)
  ///     }
  ///
  /// The client renews the lock's lease meanwhile. If the lease is lost, `body` is cancelled.
  ///
  /// - Parameters:
  ///   - name: The name of the lock: 1 to 1,024 bytes without braces. The lock is not reentrant.
  ///   - timeToLive: How long the lock stays held after its holder has died. At least 100 ms.
  ///   - wait: How long to wait for the lock, or `nil` for no limit. Zero tries once.
  ///   - options: The keyspace and other options. The timeout applies to each request.
  ///   - body: The work to do while the lock is held.
  /// - Returns: The result of `body`.
  /// - Throws: The error of `body`, or a `KVError`. Its kind is `aborted` if the wait has ended
  ///   (outcome `rejected`), or if the lease was lost before `body` returned (outcome `unknown`).
  public func withLock<Result: Sendable>(
    _ name: String, timeToLive: Duration = .seconds(10), wait: Duration? = nil,
    options: Options = Options(), _ body: @escaping @Sendable (Lock) async throws -> Result
  ) async throws -> Result {
    try await withLeadership(
      name, value: "", timeToLive: timeToLive, wait: wait, options: options, body)
  }

  /// Campaigns in an election, runs `body` as the leader, and resigns. An election is a lock whose
  /// holder publishes `value`. See `withLock` for the other parameters and the errors.
  public func withLeadership<Result: Sendable>(
    _ name: String, value: some KeyConvertible, timeToLive: Duration = .seconds(10),
    wait: Duration? = nil, options: Options = Options(),
    _ body: @escaping @Sendable (Lock) async throws -> Result
  ) async throws -> Result {
    let plan = LockPlan(
      try Self.lockName(name), value: Bytes(value.keyBytes), timeToLive: TimeAmount(timeToLive),
      wait: wait.map { TimeAmount($0) }, options: options.core())
    let driver = MachineDriver(LockContender(plan, now: SystemClock.instant()), client: self)
    var result: Swift.Result<Result, any Error>?
    if let lock = await driver.acquire(name) {
      // Unlike a child task, this one can be cancelled from the event loop.
      let task = Task { try await body(lock) }
      driver.track(lock) { task.cancel() }
      result = await withTaskCancellationHandler(
        operation: { await task.result }, onCancel: { task.cancel() })
    }
    if let cause = await driver.release() {
      var error = KVError(cause)
      // The body has run, even if the lock ended because a renewal was rejected.
      if result != nil { error.outcome = .unknown }
      throw error
    }
    guard let result else { throw KVError(.rejected, .cancelled, "the call was cancelled") }
    return try result.get()
  }

  /// Follows the leader of an election, or the holder of a lock.
  ///
  /// - Throws: `KVError`: `invalidArgument` for an invalid name.
  public func leaders(of name: String, options: Options = Options()) throws(KVError) -> Leaders {
    let observer = LeaderObserver(try Self.lockName(name), options: options.core())
    return Leaders(owner: MachineOwner(observer, client: self) { $0.stop() })
  }

  private static func lockName(_ text: String) throws(KVError) -> LockName {
    do { return try LockName(text) } catch { throw KVError(error) }
  }
}

extension MachineDriver<LockContender> {
  /// Returns `nil` if the contender has failed or the task was cancelled.
  fileprivate func acquire(_ name: String) async -> Lock? {
    await wait(onCancel: { $0.release() }) { contender -> Lock?? in
      switch contender.status {
      case .waiting: return nil
      case .releasing, .ended: return .some(nil)
      case .held(let token, let until):
        let lock = Lock(fence: Fence(name: name, token: token))
        lock.end.withLock { $0 = until }
        return lock
      }
    }
  }

  /// Keeps `lock` up to date, and calls `onEnd` when it is no longer held.
  fileprivate func track(_ lock: Lock, onEnd: @escaping @Sendable () -> Void) {
    observe { contender in
      guard case .held(_, let until) = contender.status else {
        lock.end.withLock { $0 = .zero }
        onEnd()
        return true
      }
      lock.end.withLock { $0 = until }
      return false
    }
  }

  /// Waits for the release, even in a cancelled task. Returns the contender's error.
  fileprivate func release() async -> CoordinationError? {
    // An observer runs after `advance`, which notices a lease that has run out meanwhile.
    observe { contender in
      contender.release()
      return true
    }
    return await wait(onCancel: { _ in }) { contender -> CoordinationError?? in
      guard case .ended(let error) = contender.status else { return nil }
      return .some(error)
    }
  }
}
