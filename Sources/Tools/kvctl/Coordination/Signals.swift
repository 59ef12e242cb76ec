internal import Glibc
internal import Synchronization

/// Catches signals, so that a command can end in an orderly way.
enum Signals {
  /// One bit for each signal that has arrived.
  private static let pending = Atomic<UInt32>(0)
  private static let sawCtrlC = Atomic(false)

  /// Whether the terminal, rather than a process, has sent SIGINT.
  static var hasCaughtCtrlC: Bool { sawCtrlC.load(ordering: .relaxed) }

  /// Catches those of the signals that the parent process has not set to be ignored.
  static func catchAll(_ numbers: [Int32]) {
    // A signal handler must not be the first to use these properties.
    pending.store(0, ordering: .relaxed)
    sawCtrlC.store(false, ordering: .relaxed)
    catchAlso(numbers)
  }

  static func catchAlso(_ numbers: [Int32]) {
    var action = sigaction()
    action.sa_flags = SA_SIGINFO | SA_RESTART
    unsafe action.__sigaction_handler.sa_sigaction = { number, origin, _ in
      if number == SIGINT, unsafe origin?.pointee.si_code == Int32(SI_KERNEL) {
        Signals.sawCtrlC.store(true, ordering: .relaxed)
      }
      Signals.pending.bitwiseOr(1 << number, ordering: .relaxed)
    }
    for number in numbers where !isIgnored(number) { unsafe sigaction(number, &action, nil) }
  }

  /// Lets the current thread handle a signal at once. The threads that run tasks block signals.
  static func unblock(_ number: Int32) {
    var set = sigset_t()
    unsafe sigaddset(&set, number)
    unsafe pthread_sigmask(SIG_UNBLOCK, &set, nil)
  }

  /// The Swift runtime installs handlers of its own for some signals, such as SIGQUIT.
  static func isIgnored(_ number: Int32) -> Bool {
    var action = sigaction()
    unsafe sigaction(number, nil, &action)
    let handler = unsafe unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self)
    return unsafe handler == unsafeBitCast(SIG_IGN, to: Int.self)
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
