import Glibc

/// Waits for SIGTERM or SIGINT, and handles SIGHUP in the meantime.
struct StopSignal {
  private var set = sigset_t()

  init() {
    unsafe sigemptyset(&set)
    unsafe sigaddset(&set, SIGTERM)
    unsafe sigaddset(&set, SIGINT)
    unsafe sigaddset(&set, SIGHUP)
  }

  func block() {
    var set = set
    unsafe pthread_sigmask(SIG_BLOCK, &set, nil)
  }

  func wait(onHangUp: () -> Void) {
    var set = set
    var signal: Int32 = 0
    while true {
      guard unsafe sigwait(&set, &signal) == 0 else { continue }
      guard signal == SIGHUP else { return }
      onHangUp()
    }
  }
}

/// Decides how to handle each stop signal. The first starts a graceful shutdown. A signal soon
/// after that is ignored as a duplicate, because timeout(1) and terminals signal both the process
/// and its process group. A later signal stops the node immediately.
struct StopRequests {
  enum Action: Hashable { case shutDown, ignore, stopAtOnce }

  private var first: ContinuousClock.Instant?
  private static let repetition = Duration.seconds(1)

  mutating func add(at now: ContinuousClock.Instant) -> Action {
    guard let first else {
      first = now
      return .shutDown
    }
    return now - first < Self.repetition ? .ignore : .stopAtOnce
  }
}
