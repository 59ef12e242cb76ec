package import Glibc
package import JepsenFaults
internal import JepsenHistory
package import JepsenSupport
internal import KVBase

/// Unexpected behavior of a node, such as an unexplained exit.
package struct NodeFinding: Hashable, Sendable {
  package var text: String
  /// True if the behavior violates a guarantee of the system. Otherwise the cause may be external,
  /// and the run is only invalid.
  package var isViolation: Bool

  package init(text: String, isViolation: Bool) {
    self.text = text
    self.isViolation = isViolation
  }
}

/// An exit code and log message with which a node is allowed to exit. Each fault and membership
/// change lists its allowed exits. If a node exits on its own in any other way, the exit is
/// reported as unexpected.
package struct ExpectedExit: Hashable, Sendable {
  package var code: Int32
  /// Text that the end of the node's log must contain. An empty string matches any log.
  package var message: String

  package init(code: Int32, message: String) {
    self.code = code
    self.message = message
  }

  func matches(by status: ExitStatus, saying words: String) -> Bool {
    status == .code(code) && (message.isEmpty || words.contains(message))
  }
}

/// One node of the test cluster. Tracks the node's process and distinguishes exits that the harness
/// caused or expects from unexpected exits.
package final class ClusterNode: Sendable {
  package let number: Int
  package let log: String
  /// Controls disk and clock faults. `nil` if the node runs without the fault library.
  package let faults: FaultHandle?

  private struct State {
    var process: ChildProcess?
    var system: (any SystemUnderTest)?
    /// Offset in the log file at which the current process's output starts.
    var logOffset = 0
    /// Set while a fault allows the process to exit on its own: a description of the fault, and the
    /// acceptable exit codes and messages.
    var allowedExits: (why: String, ends: [ExpectedExit])?
    /// Whether the harness is terminating the process or has terminated it.
    var isTerminating = false
    var isPaused = false
    /// The exit status, if the process exited in a way that the active fault allows.
    var allowedExitStatus: ExitStatus?
    var findings: [NodeFinding] = []
    var isPresent = true
    var isStarting = false
    /// Exits that are allowed because the node is joining or leaving, regardless of any active
    /// fault.
    var membershipExits: [ExpectedExit] = []
    var didExitForMembership = false
  }

  private let state = Locked(State())

  init(number: Int, log: String, faults: FaultHandle? = nil) {
    self.number = number
    self.log = log
    self.faults = faults
  }

  package var pid: pid_t? {
    state.withLock { state in
      guard let process = state.process, process.isRunning else { return nil }
      return process.pid
    }
  }

  package var isRunning: Bool { pid != nil }
  package var isPaused: Bool { state.withLock { $0.isPaused } }
  package var process: ChildProcess? { state.withLock { $0.process } }
  var findings: [NodeFinding] { state.withLock { $0.findings } }
  package var allowedExitStatus: ExitStatus? { state.withLock { $0.allowedExitStatus } }

  /// Whether the node is a cluster member, or is joining or leaving. An absent node is not started.
  package var isPresent: Bool {
    get { state.withLock { $0.isPresent } }
    set { state.withLock { $0.isPresent = newValue } }
  }

  /// Sets the exits that are allowed while the node joins or leaves.
  package func allow(membershipExits ends: [ExpectedExit]) {
    checkForExit()
    state.withLock { $0.membershipExits = ends }
  }

  /// Whether the node's last process exited in a way that was passed to `allow(membershipExits:)`.
  package var didExitForMembership: Bool {
    checkForExit()
    return state.withLock { $0.didExitForMembership }
  }

  /// Runs `start` unless the node is absent, already running, or being started by another task.
  func startOnce(_ start: () async throws -> Void) async rethrows {
    checkForExit()
    let mayStart = state.withLock { state in
      guard state.isPresent, !state.isStarting, state.process?.isRunning != true else {
        return false
      }
      state.isStarting = true
      return true
    }
    guard mayStart else { return }
    defer { state.withLock { $0.isStarting = false } }
    try await start()
  }

  /// The last line of the node's log, truncated for use in a message.
  package var lastLogLine: String {
    let lines = Scratch.read(log, from: max(0, Scratch.size(log) - 4096)).split(separator: "\n")
    guard let last = lines.last else { return "nothing" }
    return last.count > 300 ? String(last.prefix(300)) + "…" : String(last)
  }

  /// Records that a new process has started. `size` is the size of the log file before the start.
  func didStart(
    _ process: ChildProcess, of system: (any SystemUnderTest)?, logFrom size: Int
  ) {
    state.withLock { state in
      state.logOffset = size
      state.system = system
      state.process = process
      state.isTerminating = false
      state.isPaused = false
      state.allowedExitStatus = nil
      state.didExitForMembership = false
    }
  }

  /// Allows the node to exit on its own with one of the given codes and messages. Such an exit is
  /// not reported as unexpected. `why` describes the fault.
  package func allowExits(_ why: String, expecting ends: [ExpectedExit]) {
    state.withLock { $0.allowedExits = (why, ends) }
  }

  /// Reverts `allowExits`. An exit that happened before this call is still checked against the
  /// allowed exits.
  package func disallowExits() {
    checkForExit()
    state.withLock { $0.allowedExits = nil }
  }

  /// Checks whether the process has exited on its own, and records the exit as unexpected if no
  /// fault or membership change allowed it.
  package func checkForExit() {
    let hasEnded = state.withLock { state in
      !state.isTerminating && state.process.map { !$0.isRunning } ?? false
    }
    guard hasEnded else { return }
    let lastLine = lastLogLine
    let output = Scratch.read(
      log, from: max(state.withLock { $0.logOffset }, Scratch.size(log) - 4096))
    state.withLock { state in
      guard let process = state.process, !state.isTerminating, let status = process.poll() else {
        return
      }
      state.process = nil
      state.isPaused = false
      if state.membershipExits.contains(where: { $0.matches(by: status, saying: output) }) {
        state.didExitForMembership = true
      } else if let allowed = state.allowedExits {
        if allowed.ends.contains(where: { $0.matches(by: status, saying: output) }) {
          state.allowedExitStatus = status
          return
        }
        state.findings.append(
          NodeFinding(
            text: "n\(number) was allowed to exit because \(allowed.why), but its exit status "
              + "(\(status)) or error message is not the expected one; last log line: \(lastLine)",
            isViolation: true))
      } else {
        state.findings.append(
          NodeFinding(
            text: "n\(number) exited unexpectedly (\(status)); last log line: \(lastLine)",
            isViolation: state.system?.isViolation(ending: status, saying: output)
              ?? status.isTrap))
      }
    }
  }

  package func addFinding(_ finding: NodeFinding) { state.withLock { $0.findings.append(finding) } }

  /// Returns the current process, whose exit the caller will cause or judge. That exit is not
  /// reported as unexpected.
  package func expectExit() -> ChildProcess? {
    state.withLock { state in
      state.isTerminating = state.process != nil
      return state.process
    }
  }

  /// Sends `signal` and waits for the process to exit. The exit is not reported as unexpected.
  /// Sends SIGKILL after `timeout`.
  package func terminate(by signal: Int32, within timeout: Duration = HarnessLimits.processExit)
    async
    -> ExitStatus?
  {
    checkForExit()
    guard let process = expectExit() else { return nil }
    process.send(signal)
    var status = await process.waitForExit(within: timeout)
    if status == nil {
      process.send(SIGKILL)
      status = await process.waitForExit(within: HarnessLimits.processExit)
    }
    state.withLock { state in
      state.isPaused = false
      if status != nil { state.process = nil }
    }
    return status
  }

  package func pause() {
    state.withLock { state in
      guard let process = state.process, process.isRunning else { return }
      state.isPaused = true
      process.send(SIGSTOP)
    }
  }

  package func resume() {
    state.withLock { state in
      state.isPaused = false
      state.process?.send(SIGCONT)
    }
  }

  /// The kernel's state of the process. See `ChildProcess.state`.
  package var processState: Character? { process?.state }

  func condition(leader: Int?) -> NodeState.Condition {
    guard isRunning else { return isPresent ? .down : .absent }
    if isPaused { return .paused }
    guard let leader else { return .running }
    return leader == number ? .leader : .follower
  }
}
