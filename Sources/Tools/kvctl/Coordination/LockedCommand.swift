internal import Glibc
internal import KVBase
internal import KVClient
internal import KVCommandLine
internal import KVCoordination
internal import KVLoop

/// The command of `kvctl lock`, in a process group with its `LockWatchdog`.
struct LockedCommand {
  struct Ending {
    /// The exit status as a shell reports it.
    var status: Int32
    /// The signal that has ended the command, if any.
    var signal: Int32?
    /// Whether this process has got that signal too.
    var isShared = false
    /// SIGINT or SIGQUIT, if the terminal has sent it to the command's group instead of this one.
    var interrupt: Int32?
  }

  /// The time in which a shell takes the terminal from a job that has stopped.
  private static let suspensionTime = TimeAmount.milliseconds(250)

  private var terminal = ControllingTerminal()
  /// The time between SIGTERM and SIGKILL.
  private let grace: TimeAmount
  /// The watchdog's process ID, which is also the ID of the process group.
  private let group: pid_t
  private let watchdogInput: Int32
  /// The command's process ID, once it has started.
  private var child: pid_t?
  /// The end of the lease as the watchdog knows it.
  private var end: Instant
  /// Set when the watchdog has been told to stop the group.
  private var killTime: Instant?

  /// No process of the group is left when this returns.
  static func run(_ words: [String], _ lock: Lock, _ timeToLive: TimeAmount) async throws -> Ending
  {
    let grace = min(TimeAmount(nanoseconds: timeToLive.nanoseconds / 4), .seconds(5))
    var command = try LockedCommand(grace: grace, end: lock.validUntil)
    // In a pipeline, others may need the terminal. The command then gets it when it uses it.
    if Console.isOutputTerminal, isatty(STDIN_FILENO) == 1 {
      command.terminal.lend(to: command.group)
    }
    // A stopped process cannot renew the lease.
    Signals.catchAlso([SIGTSTP, SIGWINCH, SIGTTIN, SIGTTOU])
    defer {
      command.signalAll(SIGKILL)
      command.takeTerminalBack()
    }
    var environment = Console.environment
    environment["KV_FENCING_TOKEN"] = "\(lock.token)"
    let (child, problem) = ChildProcess.spawn(words, environment, group: command.group)
    guard problem == 0 else {
      let cause = unsafe String(cString: strerror(problem))
      Console.reportError("kvctl", "cannot run '\(words[0])': \(cause)")
      return Ending(status: problem == ENOENT ? 127 : 126)
    }
    command.child = child
    command.sendToWatchdog(UInt64(child))
    var ending = await command.supervise(child, lock)
    let isLost = command.killTime != nil
    if !isLost { ending.interrupt = command.queryInterrupt() }
    while command.hasOtherProcesses, !command.stop() { await Signals.pause() }
    if isLost { throw KVError(CoordinationError.leaseLost) }
    return ending
  }

  private init(grace: TimeAmount, end: Instant) throws(KVError) {
    var ends: [Int32] = [-1, -1]
    let type = Int32(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue)
    var problem = unsafe socketpair(AF_UNIX, type, 0, &ends) == 0 ? 0 : errno
    var watchdog: pid_t = 0
    if problem == 0 {
      let numbers = ["\(grace.nanoseconds)", "\(end.nanoseconds)"]
      (watchdog, problem) = ChildProcess.spawn(
        ["/proc/self/exe", LockWatchdog.marker] + numbers, Console.environment, group: 0,
        input: ends[0], isWatchdog: true)
      close(ends[0])
    }
    guard problem == 0 else {
      let cause = unsafe String(cString: strerror(problem))
      throw KVError(.rejected, .internal, "cannot start the watchdog of the command: \(cause)")
    }
    self.grace = grace
    self.end = end
    group = watchdog
    watchdogInput = ends[1]
  }

  /// Waits for the command, while it forwards signals and passes renewals to the watchdog.
  private mutating func supervise(_ child: pid_t, _ lock: Lock) async -> Ending {
    var delay = Duration.microseconds(500)
    var needsTerminal = false
    var resumeTime: Instant?
    var forwarded: Set<Int32> = []
    while true {
      var status: Int32 = 0
      let found = unsafe waitpid(child, &status, WNOHANG | WUNTRACED)
      if killTime != nil || !lock.isHeld || SystemClock.instant() + grace + .milliseconds(1) >= end
      {
        stop()
      } else if lock.validUntil > end {
        end = max(end, lock.validUntil)
        sendToWatchdog(end.nanoseconds)
      }
      if found < 0, errno == ECHILD { return Ending(status: ExitCode.other.rawValue) }
      if found == child {
        let low = status & 0x7F
        let high = (status >> 8) & 0xFF
        guard low == 0x7F else {
          guard low != 0 else { return Ending(status: high) }
          return Ending(status: 128 + low, signal: low, isShared: forwarded.contains(low))
        }
        needsTerminal = high == SIGTTIN || high == SIGTTOU
        // Undo Ctrl-Z, which would leave the terminal unusable.
        if terminal.isLent, !needsTerminal { signalAll(SIGCONT) }
      }
      if needsTerminal, terminal.lend(to: getpgid(child)) {
        needsTerminal = false
        signalAll(SIGCONT)
      }
      for number in Signals.take() {
        switch number {
        // Another process of the pipeline, such as a pager, needs the terminal.
        case SIGTTIN, SIGTTOU: takeTerminalBack()
        case SIGTSTP: resumeTime = SystemClock.instant() + Self.suspensionTime
        case SIGWINCH: signalAll(number)
        default:
          forwarded.insert(number)
          signalAll(number)
          // A stopped process handles no signal.
          signalAll(SIGCONT)
        }
      }
      if let time = resumeTime, SystemClock.instant() >= time {
        resumeTime = nil
        // Ctrl-Z has stopped the rest of the pipeline, and the shell still waits for this process.
        if terminal.isInForeground { kill(0, SIGCONT) }
      }
      await Signals.pause(delay)
      delay = min(delay * 2, .milliseconds(10))
    }
  }

  private mutating func takeTerminalBack() { terminal.takeBack(from: [group, child]) }

  /// Waits at most 1 s, because the watchdog may have been stopped.
  private func queryInterrupt() -> Int32? {
    sendToWatchdog(LockWatchdog.interruptQuery)
    var reply = pollfd(fd: watchdogInput, events: Int16(POLLIN), revents: 0)
    while unsafe poll(&reply, 1, 1000) < 0, errno == EINTR {}
    var number: Int32 = 0
    _ = unsafe recv(watchdogInput, &number, 4, Int32(MSG_DONTWAIT))
    return number == 0 ? nil : number
  }

  private func sendToWatchdog(_ number: UInt64) {
    var number = number
    _ = unsafe send(watchdogInput, &number, 8, Int32(MSG_DONTWAIT | MSG_NOSIGNAL))
  }

  private func signalAll(_ number: Int32) {
    LockWatchdog.send(number, group: group, command: child)
  }

  /// Makes the watchdog stop the group. Returns `true` once the grace period is over.
  @discardableResult
  private mutating func stop() -> Bool {
    let now = SystemClock.instant()
    if killTime == nil { close(watchdogInput) }
    let time = killTime ?? min(end, now + grace)
    killTime = time
    // This is needed only if the watchdog has been killed or stopped.
    if now >= time { signalAll(SIGKILL) }
    return now >= time
  }

  private var hasOtherProcesses: Bool {
    guard let directory = unsafe opendir("/proc") else { return true }
    defer { unsafe closedir(directory) }
    while let entry = unsafe readdir(directory) {
      let name = unsafe withUnsafeBytes(of: &entry.pointee.d_name) {
        unsafe String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
      }
      guard let process = pid_t(name), process != group else { continue }
      if [group, child].contains(getpgid(process)) { return true }
    }
    return false
  }
}
