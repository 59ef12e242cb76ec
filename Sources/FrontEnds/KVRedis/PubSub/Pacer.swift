internal import KVBase
internal import KVLoop

/// Limits each user's work on channels and patterns in one iteration of an event loop, however many
/// connections the user has. It is confined to that loop's thread.
final class Pacer: @unchecked Sendable {
  private let loop: EventLoop
  private lazy var timer = LoopTimer(loop: loop) { [weak self] in self?.renewSlices() }
  /// The time that each user has taken since the timer last fired.
  private var used: [String: Duration] = [:]
  /// The callers that have already missed a slice go first. A connection has at most one caller.
  private var passedOver: [CheckedContinuation<Void, Never>] = []
  private var arrived: [CheckedContinuation<Void, Never>] = []

  init(on loop: EventLoop) { self.loop = loop }

  /// Runs `work` as soon as the user has time left.
  func run<Result, Failure>(for user: String, _ work: () throws(Failure) -> Result)
    async throws(Failure) -> Result
  {
    var hasWaited = false
    var mustWait: Bool { used[user, default: .zero] >= RedisLimits.timeSlice }
    while mustWait {
      await suspendTask(if: mustWait) { hasWaited ? passedOver.append($0) : arrived.append($0) }
      hasWaited = true
    }
    return try charge(user, work)
  }

  /// Runs `work` at once. Its time delays the user's later work.
  func charge<Result, Failure>(_ user: String, _ work: () throws(Failure) -> Result)
    throws(Failure) -> Result
  {
    let start = ContinuousClock.now
    defer {
      let before = used[user, default: .zero]
      let after = before + (ContinuousClock.now - start)
      let endsSlice = before < RedisLimits.timeSlice && after >= RedisLimits.timeSlice
      if used.isEmpty || endsSlice { timer.start(after: .milliseconds(1)) }
      used[user] = after
    }
    return try work()
  }

  private func renewSlices() {
    used.removeAll(keepingCapacity: true)
    for caller in exchange(&passedOver, with: []) + exchange(&arrived, with: []) { caller.resume() }
  }
}
