internal import JepsenCluster
internal import JepsenHistory
package import JepsenSupport
package import KVCommandLine
internal import KVText

/// `jepsen-lite replay DIR`: repeats a run's faults on the same nodes at the same times.
package enum ReplayCommand: HarnessCommand {
  package static let spec = CommandSpec(
    "jepsen-lite replay", "repeat a run with the faults and target nodes in its schedule.txt",
    examples: [("jepsen-lite replay runs/first --out runs/again", "inject the same faults again")],
    positionals: [
      Positional(
        "DIR", repeats: true, "output directory of the run; of several, the last one is used")
    ],
    flags: [
      Flag(
        "out", value: "DIR",
        "directory for the new run (required); with --shrink: DIR-1, DIR-2 and so on"),
      Flag("shrink", "drop faults one at a time as long as the violation still occurs"),
      Flag("force", "overwrite an earlier run in --out"),
    ],
    notes: [
      "Reports how far the faults' start times deviated from the original run.",
      "exit codes: the same as for run",
    ])

  private struct Request {
    var folder: String
    var out: String
    var replaces: Bool
  }

  package static func execute(_ arguments: [String]) async throws -> HarnessExit {
    let settings = try spec.settings(arguments)
    guard let folder = settings.positionals.last, let out = settings.text("out") else {
      throw UsageError("--out is missing: specify a directory for the new run")
    }
    guard !Scratch.isSame(folder, out) else {
      throw UsageError("directory \(out) holds the run being replayed: choose another --out")
    }
    let request = Request(folder: folder, out: out, replaces: settings.isOn("force"))
    let stored = try StoredRun(folder: folder)
    let faults = try injectedFaults(in: folder)
    return settings.isOn("shrink")
      ? try await shrink(stored, faults, request) : try await replay(stored, faults, request)
  }

  private static func injectedFaults(in folder: String) throws(UsageError) -> [ScheduledFault] {
    let path = "\(folder)/\(StoredRun.schedule)"
    let text = try Console.readText(path)
    do throws(FaultSchedule.Problem) {
      return try FaultSchedule.parse(text)
    } catch {
      throw UsageError("\(path): \(error.text)")
    }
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
    arguments.groups = nil
    arguments.schedule = schedule
    arguments.faults = faults
    arguments.out = out
    arguments.replacesRun = replacing
    return arguments
  }

  private static func replay(
    _ stored: StoredRun, _ faults: [ScheduledFault], _ request: Request
  ) async throws(SystemProblem) -> HarnessExit {
    let arguments = try arguments(
      stored, faults, out: request.out, replacing: request.replaces)
    let code = await RunCommand.run(arguments)
    guard code != .usage, let done = try? injectedFaults(in: request.out) else { return code }
    Terminal.printError(Terminal.wrapped(difference(faults, done)))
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
  ) async throws -> HarnessExit {
    // Always keep membership changes, because later faults may refer to the nodes that they add.
    let changes = all.filter { $0.action.change != nil }
    let faults = all.filter { $0.action.change == nil }
    if Verdict.Status(of: try JudgeCommand.check(request.folder)) == .passed {
      Terminal.show("nothing to shrink: the run in \(request.folder.escaped) passed")
      return .passed
    }
    var number = 0
    func run(_ some: [ScheduledFault]) async throws(SystemProblem) -> HarnessExit {
      number += 1
      Terminal.printError("run \(number): \(some.count) of \(faults.count) faults")
      return await RunCommand.run(
        try arguments(
          stored, changes + some, out: "\(request.out)-\(number)", replacing: request.replaces))
    }
    var first = HarnessExit.passed
    for _ in 0..<ScheduleShrinker.tries where first != .violated && !Interrupt.isRequested {
      first = try await run(faults)
      if first == .usage { return first }
    }
    guard first == .violated else {
      Terminal.show("nothing to shrink: replaying all faults reproduced no violation")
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
    Terminal.show(
      Interrupt.isRequested
        ? "interrupted after shrinking to \(kept.count) of \(faults.count) faults"
        : "shrunk to \(kept.count) of \(faults.count) faults; with any one of them removed, "
          + "the violation did not recur in \(ScheduleShrinker.tries) attempts")
    for fault in changes + kept { Terminal.show("\(fault)") }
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
