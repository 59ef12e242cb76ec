internal import Glibc
internal import Synchronization

/// Catches signals, so that a command can end in an orderly way.
enum Signals {
  /// One bit for each signal that has arrived.
  private static let pending = Atomic<UInt32>(0)

  /// Catches those of the signals that the parent process has not set to be ignored.
  static func catchAll(_ numbers: [Int32]) {
    // A signal handler must not be the first to use the property.
    pending.store(0, ordering: .relaxed)
    catchAlso(numbers)
  }

  static func catchAlso(_ numbers: [Int32]) {
    for number in numbers {
      let previous = signal(number) { Signals.pending.bitwiseOr(1 << $0, ordering: .relaxed) }
      if let previous { signal(number, previous) }
    }
  }

  /// Removes and returns the signals that have arrived.
  static func take() -> [Int32] {
    let bits = pending.exchange(0, ordering: .relaxed)
    return (1..<32).filter { bits >> $0 & 1 == 1 }
  }

  /// Sleeps even in a cancelled task.
  static func pause(_ duration: Duration = .milliseconds(20)) async {
    _ = await Task { try await Task.sleep(for: duration) }.result
  }

  /// Runs `body`, and cancels it when `mustStop` returns `true`. Returns `nil` if the body has
  /// thrown after that.
  @discardableResult
  static func run<Value: Sendable>(
    until mustStop: @escaping @Sendable () -> Bool,
    _ body: @escaping @Sendable () async throws -> Value
  ) async throws -> Value? {
    let work = Task { try await body() }
    let monitor = Task {
      while !mustStop() { try await Task.sleep(for: .milliseconds(20)) }
      work.cancel()
    }
    defer { monitor.cancel() }
    do {
      return try await work.value
    } catch {
      guard work.isCancelled else { throw error }
      return nil
    }
  }

  /// Runs `body` until SIGINT, SIGTERM or SIGHUP arrives, or nothing reads standard output.
  /// A second signal ends the process at once.
  static func runUntilInterrupted(_ body: @escaping @Sendable () async throws -> Void) async throws
  {
    let numbers = [SIGINT, SIGTERM, SIGHUP]
    catchAll(numbers)
    let mustStop: @Sendable () -> Bool = {
      guard !take().isEmpty || isOutputClosed else { return false }
      for number in numbers { signal(number, SIG_DFL) }
      return true
    }
    try await run(until: mustStop, body)
  }

  static var isOutputClosed: Bool {
    var output = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
    return unsafe poll(&output, 1, 0) > 0
  }
}
