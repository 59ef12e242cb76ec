package import Glibc
internal import KVBase
internal import KVLoop

/// The exit code of a process, or the signal that terminated it.
package enum ExitStatus: Hashable, Sendable, CustomStringConvertible {
  case code(Int32)
  case signal(Int32)

  package var description: String {
    switch self {
    case .code(let code): "exit code \(code)"
    case .signal(let number): "signal \(number)"
    }
  }

  /// Whether the process crashed, for example on a failed assertion or an invalid memory access.
  package var isTrap: Bool {
    switch self {
    case .code: false
    case .signal(let number): [SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV].contains(number)
    }
  }
}

/// A child process that runs in its own process group.
package final class ChildProcess: Sendable {
  package let pid: pid_t
  private let ended = Locked<ExitStatus?>(nil)

  init(pid: pid_t) { self.pid = pid }

  /// Returns the exit status, or `nil` if the process is still running.
  package func poll() -> ExitStatus? {
    ended.withLock { ended in
      if let ended { return ended }
      var raw: Int32 = 0
      let answer = unsafe waitpid(pid, &raw, WNOHANG)
      guard answer == pid else { return nil }
      let signal = raw & 0x7f
      let status = signal == 0 ? ExitStatus.code((raw >> 8) & 0xff) : .signal(signal)
      ended = status
      ChildTable.remove(pid)
      return status
    }
  }

  package var isRunning: Bool { poll() == nil }

  /// Sends a signal unless the process has been reaped, because its PID may since have been reused.
  package func send(_ signal: Int32) {
    ended.withLock { ended in
      if ended == nil { _ = kill(pid, signal) }
    }
  }

  /// The process state from `/proc`, such as `R`, `S`, `T` (stopped) or `Z`. `nil` if the process
  /// no longer exists.
  package var state: Character? {
    let text = Scratch.read("/proc/\(pid)/stat")
    // Search from the end, because the program name in parentheses may contain any character.
    guard let bracket = text.lastIndex(of: ")") else { return nil }
    return text[bracket...].dropFirst(2).first
  }

  /// Returns the exit status, or `nil` if the process does not exit within `timeout`.
  package func waitForExit(within timeout: Duration) async -> ExitStatus? {
    let deadline = ContinuousClock.now + timeout
    while true {
      if let ended = poll() { return ended }
      guard ContinuousClock.now < deadline else { return nil }
      try? await Task.sleep(for: HarnessLimits.processPoll)
    }
  }

  /// Kills the process with SIGKILL and waits for it to exit.
  package func terminate() async {
    send(SIGKILL)
    _ = await waitForExit(within: HarnessLimits.processExit)
  }
}

/// An error in starting a process.
package struct SpawnError: Error, CustomStringConvertible {
  package var description: String
}

/// Starts child processes from a thread that lives as long as the harness. If `setpriv` is
/// installed, each child is set up to be killed when that thread exits. No child then survives if
/// the harness is killed.
package final class Spawner: Sendable {
  private let loop: EventLoop
  private static let setprivPath = "/usr/bin/setpriv"

  package init() throws {
    loop = try EventLoop()
    _ = loop.start(name: "spawner")
  }

  /// - Parameters:
  ///   - environment: Variables for the child only, in addition to the harness's environment.
  ///   - output: File to which standard output and standard error are appended.
  package func start(
    _ command: [String], environment: [String: String] = [:], output: String
  ) async throws(SpawnError) -> ChildProcess {
    var tied =
      unsafe access(Self.setprivPath, X_OK) == 0
      ? [Self.setprivPath, "--pdeathsig", "KILL", "--"] : []
    if !environment.isEmpty {
      // Set the variables through `env`, so that only the node preloads the fault library, not the
      // wrapper programs that start it.
      tied += ["/usr/bin/env"] + environment.sorted { $0.key < $1.key }.map { "\($0)=\($1)" }
    }
    let whole = tied + command
    let result = await withCheckedContinuation {
      (continuation: CheckedContinuation<Result<pid_t, SpawnError>, Never>) in
      let posted = loop.post {
        do throws(SpawnError) {
          continuation.resume(returning: .success(try Self.spawn(whole, output)))
        } catch {
          continuation.resume(returning: .failure(error))
        }
      }
      if !posted {
        continuation.resume(
          returning: .failure(SpawnError(description: "the spawner thread has stopped")))
      }
    }
    return ChildProcess(pid: try result.get())
  }

  private static func spawn(_ command: [String], _ output: String) throws(SpawnError) -> pid_t {
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    unsafe posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
    unsafe posix_spawn_file_actions_addopen(
      &actions, 1, output, O_WRONLY | O_CREAT | O_APPEND, 0o644)
    unsafe posix_spawn_file_actions_adddup2(&actions, 1, 2)
    var attributes = posix_spawnattr_t()
    unsafe posix_spawnattr_init(&attributes)
    defer { unsafe posix_spawnattr_destroy(&attributes) }
    var all = sigset_t()
    unsafe sigfillset(&all)
    var none = sigset_t()
    unsafe sigemptyset(&none)
    unsafe posix_spawnattr_setsigdefault(&attributes, &all)
    unsafe posix_spawnattr_setsigmask(&attributes, &none)
    unsafe posix_spawnattr_setpgroup(&attributes, 0)
    unsafe posix_spawnattr_setflags(
      &attributes,
      Int16(POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK))
    var arguments = unsafe command.map { unsafe strdup($0) }
    unsafe arguments.append(nil)
    defer { unsafe arguments.forEach { unsafe free($0) } }
    var pid: pid_t = 0
    let failure = unsafe posix_spawn(&pid, command[0], &actions, &attributes, arguments, environ)
    guard failure == 0 else {
      throw SpawnError(
        description: unsafe "can't start \(command[0]): \(String(cString: strerror(failure)))")
    }
    ChildTable.add(pid)
    return pid
  }
}

/// The PIDs of the running child processes, stored so that a signal handler can read them.
package enum ChildTable {
  private static let slots = 64
  nonisolated(unsafe) private static let pids: UnsafeMutablePointer<pid_t> = {
    let made = UnsafeMutablePointer<pid_t>.allocate(capacity: slots)
    unsafe made.initialize(repeating: 0, count: slots)
    return unsafe made
  }()
  private static let lock = Locked(0)

  /// Installs handlers that kill all children when the harness exits or receives a termination
  /// signal.
  package static func install() {
    // Force the lazy initialization now, before a signal handler needs the table.
    unsafe _ = pids
    atexit { ChildTable.killAll() }
    for number in [SIGINT, SIGTERM, SIGHUP] {
      signal(number) { number in
        ChildTable.killAll()
        _exit(128 + number)
      }
    }
  }

  static func add(_ pid: pid_t) {
    lock.withLock { _ in
      for slot in 0..<slots where unsafe pids[slot] == 0 {
        unsafe pids[slot] = pid
        return
      }
    }
  }

  static func remove(_ pid: pid_t) {
    lock.withLock { _ in
      for slot in 0..<slots where unsafe pids[slot] == pid { unsafe pids[slot] = 0 }
    }
  }

  /// Kills the process groups of all children. Uses only async-signal-safe calls.
  static func killAll() {
    for slot in 0..<slots where unsafe pids[slot] > 0 { _ = unsafe kill(-pids[slot], SIGKILL) }
  }
}
