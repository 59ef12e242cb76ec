internal import KVRedisCommands

/// Interrupts one connection's matching of names, so that its event loop serves the others.
final class Pacer {
  private var used = Duration.zero

  /// Throws if the connection has closed and its call was cancelled.
  func run<Result>(_ work: () -> Result) async throws(CommandError) -> Result {
    if used >= RedisLimits.timeSlice {
      try? await Task.sleep(for: .milliseconds(1))
      guard !Task.isCancelled else { throw CommandError("ERR the connection has closed") }
      used = .zero
    }
    let start = ContinuousClock.now
    defer { used += ContinuousClock.now - start }
    return work()
  }
}
