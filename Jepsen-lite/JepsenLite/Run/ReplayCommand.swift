internal import Glibc
internal import JepsenHistory

/// `jepsen-lite replay DIR`: repeats a run's faults on the same nodes at the same times.
package enum ReplayCommand {
  private static let help = """
    usage: jepsen-lite replay DIR --out NEW [--shrink] [--force]
    Repeats the run in DIR with the faults and target nodes in DIR/schedule.txt.
    Reports how far the faults' start times deviated from the original run.
      --out NEW   directory for the new run; with --shrink: NEW-1, NEW-2 and so on
      --shrink    drop faults one at a time as long as the violation still occurs
      --force     overwrite an earlier run in NEW
    exit codes: the same as for `run`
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
        ? try await shrink(stored, faults, request) : try await replay(stored, faults, request)
    } catch {
      SimulationCommand.printError(RunCommand.wrapped("jepsen-lite replay: \(error)"))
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
      case _ where word.hasPrefix("-"): throw SystemProblem("unknown option \(word)")
      default: folder = word
      }
    }
    guard let folder, let out else {
      throw SystemProblem("specify the directory of the run to replay, and --out for the new run")
    }
    guard !Scratch.isSame(folder, out) else {
      throw SystemProblem("directory \(out) holds the run being replayed: choose another --out")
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
      throw SystemProblem("can't write \(schedule)")
    }
    arguments.nemeses = [NemesisCatalog.schedule]
    arguments.schedule = schedule
    arguments.faults = faults
    arguments.out = out
    arguments.replacesRun = replacing
    return arguments
  }

  private static func replay(
    _ stored: StoredRun, _ faults: [ScheduledFault], _ request: Request
  ) async throws(SystemProblem) -> SimulationCommand.ExitCode {
    let arguments = try arguments(
      stored, faults, out: request.out, replacing: request.replaces)
    let code = await RunCommand.run(arguments)
    guard code != .usage,
      let done = try? FaultSchedule.parse(Scratch.read("\(request.out)/\(StoredRun.schedule)"))
    else { return code }
    SimulationCommand.printError(RunCommand.wrapped(difference(faults, done)))
    return code
  }

  /// Describes how the replayed faults differed from the original ones.
  static func difference(_ faults: [ScheduledFault], _ done: [ScheduledFault]) -> String {
    let before = faults.sorted { $0.startMilliseconds < $1.startMilliseconds }
    guard before.map(\.action.scheduleText) == done.map(\.action.scheduleText) else {
      return "the faults differed from the original run; the replay injected: "
        + done.map { "\($0)" }.joined(separator: "; ")
    }
    let apart = zip(before, done).map { abs($0.startMilliseconds - $1.startMilliseconds) }.max()
    return "replayed \(done.count) faults on the same nodes; start times differed by at most "
      + "\(apart ?? 0) ms"
  }

  // MARK: Shrinking

  private static func shrink(
    _ stored: StoredRun, _ all: [ScheduledFault], _ request: Request
  ) async throws(SystemProblem) -> SimulationCommand.ExitCode {
    // Always keep membership changes, because later faults may refer to the nodes that they add.
    let changes = all.filter { $0.action.change != nil }
    let faults = all.filter { $0.action.change == nil }
    if Verdict.Status(of: try JudgeCommand.check(request.folder)) == .passed {
      SimulationCommand.show("nothing to shrink: the run in \(request.folder) passed")
      return .passed
    }
    var number = 0
    func run(_ some: [ScheduledFault]) async throws(SystemProblem) -> SimulationCommand.ExitCode {
      number += 1
      SimulationCommand.printError("run \(number): \(some.count) of \(faults.count) faults")
      return await RunCommand.run(
        try arguments(
          stored, changes + some, out: "\(request.out)-\(number)", replacing: request.replaces))
    }
    var first = SimulationCommand.ExitCode.passed
    for _ in 0..<ScheduleShrinker.tries where first != .violated && !Interrupt.isRequested {
      first = try await run(faults)
      if first == .usage { return first }
    }
    guard first == .violated else {
      SimulationCommand.show("nothing to shrink: replaying all faults reproduced no violation")
      return first
    }
    var shrinker = ScheduleShrinker(faults: faults)
    while let candidate = shrinker.next(), !Interrupt.isRequested {
      let code = try await run(candidate)
      if code == .usage { return code }
      // An invalid run does not show whether the omitted fault is needed for the violation.
      shrinker.recordResult(isViolated: code == .violated, wasTest: code != .invalid)
    }
    let kept = shrinker.faults
    SimulationCommand.show(
      Interrupt.isRequested
        ? "interrupted after shrinking to \(kept.count) of \(faults.count) faults"
        : "shrunk to \(kept.count) of \(faults.count) faults; with any one of them removed, "
          + "the violation did not recur in \(ScheduleShrinker.tries) attempts")
    for fault in changes + kept { SimulationCommand.show("\(fault)") }
    return .violated
  }
}

/// Minimizes the faults of a violating run by removing one at a time, as long as the violation
/// still occurs. Each candidate is tried several times because runs on real processes are not
/// deterministic.
struct ScheduleShrinker {
  static let tries = 3

  private(set) var faults: [ScheduledFault]
  private var position = 0
  private var tried = 0
  private var invalid = 0

  init(faults: [ScheduledFault]) { self.faults = faults }

  /// Returns the faults to try next, or `nil` if at most one is left or no single fault can be
  /// removed.
  func next() -> [ScheduledFault]? {
    guard faults.count > 1, position < faults.count else { return nil }
    var fewer = faults
    fewer.remove(at: position)
    return fewer
  }

  /// Records the result of a run with one fault omitted. Up to `tries` consecutive invalid runs
  /// (`wasTest` is false) are ignored.
  mutating func recordResult(isViolated: Bool, wasTest: Bool = true) {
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
