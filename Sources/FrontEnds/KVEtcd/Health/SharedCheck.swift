internal import KVBase
internal import KVLoop

/// Runs a check once for all concurrent callers, and reuses its result for a short time. The work
/// for the cluster therefore does not grow with the number of callers.
final class SharedCheck<Value: Sendable>: Sendable {
  private struct State {
    var task: Task<Value, Never>?
    /// `nil` while the task runs.
    var endedAt: Instant?
  }

  private let state = Locked(State())

  /// Starts `check`, unless one is running or has ended less than `age` ago.
  @discardableResult
  func run(
    on executor: LoopTaskExecutor, reusingFor age: TimeAmount = EtcdLimits.probeReuse,
    _ check: @escaping @Sendable () async -> Value
  ) -> Task<Value, Never> {
    let now = SystemClock.instant()
    return state.withLock { state in
      if let task = state.task, state.endedAt.map({ now < $0 + age }) ?? true { return task }
      let task = Task.detached(executorPreference: executor) {
        let value = await check()
        self.state.withLock { $0.endedAt = SystemClock.instant() }
        return value
      }
      state = State(task: task)
      return task
    }
  }
}
