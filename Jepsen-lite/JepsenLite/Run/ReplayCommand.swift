internal import Glibc
internal import JepsenHistory

/// `jepsen-lite replay DIR`: repeats a run's faults on the same nodes at the same times.
package enum ReplayCommand {
  private static let help = """
    usage: jepsen-lite replay DIR --out NEW [--shrink] [--force]
    Does the run in DIR again with the faults that it had: DIR/schedule.txt has
    them, victims by name. Says how far the times were apart.
      --out NEW   a folder for the new run; with --shrink, for many of them
      --shrink    the run was violated: look for the fewest faults that still do it
      --force     replace what an earlier run left in NEW
    exit codes: as those of `run`
    """

  private struct Request {
    var folder: String
    var out: String
    var shrinks = false
    var replaces = false
  }

  package static func run(_ arguments: [String]) async -> SimulationCommand.ExitCode {
    if arguments.contains("--help") || arguments.contains("-h") {
      SimulationCommand.show(help)
      return .passed
    }
    do throws(SystemProblem) {
      let request = try parse(arguments)
      let stored = try StoredRun(folder: request.folder)
      let text = Scratch.read("\(request.folder)/\(StoredRun.schedule)")
      let faults: [ScheduledFault]
      do throws(FaultSchedule.Problem) {
        faults = try FaultSchedule.parse(text)
      } catch {
        throw SystemProblem("\(request.folder)/\(StoredRun.schedule): \(error.text)")
      }
      return request.shrinks
        ? try await shrink(stored, faults, request) : try await again(stored, faults, request)
    } catch {
      SimulationCommand.say(RunCommand.wrapped("jepsen-lite replay: \(error)"))
      return .usage
    }
  }

  private static func parse(_ arguments: [String]) throws(SystemProblem) -> Request {
    var folder: String?
    var out: String?
    var request = Request(folder: "", out: "")
    var remaining = arguments[...]
    while let word = remaining.popFirst() {
      switch word {
      case "--out": out = remaining.popFirst()
      case "--shrink": request.shrinks = true
      case "--force": request.replaces = true
      case _ where word.hasPrefix("-"): throw SystemProblem("there is no option \(word)")
      default: folder = word
      }
    }
    guard let folder, let out else {
      throw SystemProblem("give the folder of a run, and --out for the new one")
    }
    guard !Scratch.isSame(folder, out) else {
      throw SystemProblem("\(out) is the run that is to be repeated: choose another --out")
    }
    request.folder = folder
    request.out = out
    return request
  }

  /// Returns arguments for the same run with the given faults and a different output directory.
  private static func arguments(
    _ stored: StoredRun, _ faults: [ScheduledFault], out: String, replacing: Bool
  ) throws(SystemProblem) -> RunArguments {
    var arguments = stored.arguments
    // Write the schedule next to the output directory, because the run clears that directory.
    let schedule = "\(out).schedule"
    guard Scratch.write(faults.map { "\($0)\n" }.joined(), to: schedule) else {
      throw SystemProblem("\(schedule) can't be written")
    }
    arguments.nemeses = [NemesisCatalog.schedule]
    arguments.schedule = schedule
    arguments.faults = faults
    arguments.out = out
    arguments.replacesRun = replacing
    return arguments
  }

  private static func again(
    _ stored: StoredRun, _ faults: [ScheduledFault], _ request: Request
  ) async throws(SystemProblem) -> SimulationCommand.ExitCode {
    let arguments = try arguments(
      stored, faults, out: request.out, replacing: request.replaces)
    let code = await RunCommand.run(arguments)
    guard code != .usage,
      let done = try? FaultSchedule.parse(Scratch.read("\(request.out)/\(StoredRun.schedule)"))
    else { return code }
    SimulationCommand.say(RunCommand.wrapped(difference(faults, done)))
    return code
  }

  /// Describes how the replayed faults differed from the original ones.
  static func difference(_ faults: [ScheduledFault], _ done: [ScheduledFault]) -> String {
    let before = faults.sorted { $0.startMilliseconds < $1.startMilliseconds }
    guard before.map(\.action.order) == done.map(\.action.order) else {
      return "the replay did other faults: \(done.map { "\($0)" }.joined(separator: "; "))"
    }
    let apart = zip(before, done).map { abs($0.startMilliseconds - $1.startMilliseconds) }.max()
    return "\(done.count) faults, the same victims, each begun within \(apart ?? 0) ms of its time"
  }

  // MARK: Shrinking

  private static func shrink(
    _ stored: StoredRun, _ all: [ScheduledFault], _ request: Request
  ) async throws(SystemProblem) -> SimulationCommand.ExitCode {
    // Always keep membership changes, because later faults may refer to the nodes that they add.
    let changes = all.filter { $0.action.change != nil }
    let faults = all.filter { $0.action.change == nil }
    if Verdict.Status(of: try JudgeCommand.judge(request.folder)) == .passed {
      SimulationCommand.show("the run in \(request.folder) has passed: there is nothing to shrink")
      return .passed
    }
    var number = 0
    func run(_ some: [ScheduledFault]) async throws(SystemProblem) -> SimulationCommand.ExitCode {
      number += 1
      SimulationCommand.say("run \(number): \(some.count) of \(faults.count) faults")
      return await RunCommand.run(
        try arguments(
          stored, changes + some, out: "\(request.out)-\(number)", replacing: request.replaces))
    }
    var first = SimulationCommand.ExitCode.passed
    for _ in 0..<RealShrinker.tries where first != .violated && !Interrupt.wasAsked {
      first = try await run(faults)
      if first == .usage { return first }
    }
    guard first == .violated else {
      SimulationCommand.show("with all of its faults the run is not violated: nothing to shrink")
      return first
    }
    var shrinker = RealShrinker(faults: faults)
    while let candidate = shrinker.next(), !Interrupt.wasAsked {
      let code = try await run(candidate)
      if code == .usage { return code }
      // An invalid run gives no information about the fault that was removed.
      shrinker.tried(isViolated: code == .violated, wasTest: code != .invalid)
    }
    let kept = shrinker.faults
    SimulationCommand.show(
      Interrupt.wasAsked
        ? "told to end: \(kept.count) of \(faults.count) faults are left so far"
        : "\(kept.count) of \(faults.count) faults are left: none of them could be left out in "
          + "\(RealShrinker.tries) tries")
    for fault in changes + kept { SimulationCommand.show("\(fault)") }
    return .violated
  }
}

/// Minimizes the faults of a violating run by removing one at a time, as long as the violation
/// still occurs. Each candidate is tried several times because runs on real processes are not
/// deterministic.
struct RealShrinker {
  static let tries = 3

  private(set) var faults: [ScheduledFault]
  private var position = 0
  private var tried = 0
  private var invalid = 0

  init(faults: [ScheduledFault]) { self.faults = faults }

  /// Returns the faults to try next, or `nil` if no single fault can be removed.
  func next() -> [ScheduledFault]? {
    guard faults.count > 1, position < faults.count else { return nil }
    var fewer = faults
    fewer.remove(at: position)
    return fewer
  }

  /// Records a candidate's result. Up to `tries` consecutive invalid runs do not count as attempts.
  mutating func tried(isViolated: Bool, wasTest: Bool = true) {
    if !wasTest, invalid < Self.tries {
      invalid += 1
      return
    }
    invalid = 0
    tried += 1
    if isViolated {
      faults.remove(at: position)
      // Start over, because a fault that was needed before this removal may now be unnecessary.
      position = 0
      tried = 0
    } else if tried == Self.tries {
      position += 1
      tried = 0
    }
  }
}
