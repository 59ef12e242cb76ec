internal import Glibc
internal import KVBase
internal import KVClient
internal import KVCommandLine
internal import KVJSONForms
internal import KVSaga

/// Runs the command of `kvctl task work` for one task, in a process group of its own. The task
/// reaches it only as standard input and in variables, so no shell ever interprets it.
struct TaskProcess {
  /// The command could not be started.
  struct StartError: Error, CustomStringConvertible {
    let description: String
  }

  /// The exit code of a task that had no effect.
  private static let failed: Int32 = 100
  private static let logAdvice: String = "write logs to standard error"
  /// Keeps a command from inheriting the pipes of another, whose input would then never end.
  private static let spawning = Locked<Void>(())
  /// The time between SIGTERM and SIGKILL.
  private static let grace: Duration = .seconds(5)

  private let child: pid_t
  private let outputPipe: Int32
  private var input: (pipe: Int32, rest: ArraySlice<UInt8>)?
  /// The end of the output, and the size of all of it.
  private var output: [UInt8] = []
  private var outputBytes: Int = 0

  /// If the calling task is cancelled, the command is stopped.
  static func run(_ words: [String], on task: SagaTask) async throws -> OutsideRequest.Report {
    var process = try TaskProcess(words, task)
    let status: Int32 = await process.wait()
    guard status & 0x7F == 0 else {
      return .retry("the command ended with signal \(status & 0x7F)")
    }
    let code: Int32 = (status >> 8) & 0xFF
    if code == 0 {
      let limit: Int = StepResult.textBytes
      guard process.outputBytes <= limit else {
        return .retry("invalid result: it has \(process.outputBytes) bytes; \(logAdvice)")
      }
      do throws(KVError) {
        return try .complete(json: process.output)
      } catch {
        return .retry("\(error.message); \(logAdvice)")
      }
    }
    let text: [Substring] = String(decoding: process.output, as: UTF8.self)
      .split(whereSeparator: \.isNewline)
    let reason: String = text.last.map(String.init) ?? "the command exited with \(code)"
    return code == failed ? .fail(reason) : .retry(reason)
  }

  private init(_ words: [String], _ task: SagaTask) throws(StartError) {
    var environment: [String: String] = Console.environment
    environment["KV_TASK_KEY"] = task.key
    environment["KV_TASK_UNDOES"] = task.undoes
    var pipes: [[Int32]] = [[-1, -1], [-1, -1]]
    let (child, problem) = Self.spawning.withLock { _ -> (pid_t, Int32) in
      for at in pipes.indices where unsafe pipe(&pipes[at]) != 0 { return (0, errno) }
      for end in pipes.joined() { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
      for end in [pipes[0][1], pipes[1][0]] { _ = fcntl(end, F_SETFL, O_NONBLOCK) }
      return ChildProcess.spawn(
        words, environment, group: 0, input: pipes[0][0], output: pipes[1][1])
    }
    for end in [pipes[0][0], pipes[1][1]] { close(end) }
    guard problem == 0 else {
      for end in [pipes[0][1], pipes[1][0]] { close(end) }
      let cause = unsafe String(cString: strerror(problem))
      throw StartError(description: "cannot run '\(words[0])': \(cause)")
    }
    self.child = child
    outputPipe = pipes[1][0]
    input = (pipes[0][1], Array((task.json.line + "\n").utf8)[...])
  }

  /// Returns the status of `waitpid`.
  private mutating func wait() async -> Int32 {
    var delay: Duration = .microseconds(500)
    var killTime: ContinuousClock.Instant?
    defer {
      if let input { close(input.pipe) }
      close(outputPipe)
    }
    while true {
      var status: Int32 = 0
      let found: pid_t = unsafe waitpid(child, &status, WNOHANG)
      transfer()
      if found != 0 {
        if killTime != nil { kill(-child, SIGKILL) }
        return found == child ? status : SIGKILL
      }
      if Task.isCancelled, killTime == nil {
        kill(-child, SIGTERM)
        kill(-child, SIGCONT)
        killTime = .now + Self.grace
      }
      if let killTime, .now >= killTime { kill(-child, SIGKILL) }
      await Signals.pause(delay)
      delay = min(delay * 2, .milliseconds(10))
    }
  }

  /// Writes input and reads output without blocking.
  private mutating func transfer() {
    if let (end, rest) = input {
      let count: Int = unsafe write(end, Array(rest), rest.count)
      let isOpen: Bool = count < 0 ? errno == EAGAIN : count < rest.count
      input = isOpen ? (end, rest.dropFirst(max(0, count))) : nil
      if !isOpen { close(end) }
    }
    var buffer = [UInt8](repeating: 0, count: 64 << 10)
    let count: Int = unsafe read(outputPipe, &buffer, buffer.count)
    guard count > 0 else { return }
    outputBytes += count
    output = (output + buffer[..<count]).suffix(StepResult.textBytes)
  }
}
