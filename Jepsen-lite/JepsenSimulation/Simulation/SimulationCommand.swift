internal import Glibc
internal import JepsenHistory
package import JepsenSupport
package import KVCommandLine
internal import KVSimulator

/// `jepsen-lite sim`: simulates a range of seeds and reports the results.
package enum SimulationCommand: HarnessCommand {
  package static let spec = CommandSpec(
    "jepsen-lite sim",
    "run the production node and client code as a whole cluster in one process, in simulated "
      + "time, and inject network, disk, process and clock faults",
    examples: [
      ("jepsen-lite sim --seeds 1..1000", "run a thousand seeds"),
      ("jepsen-lite sim --replay 17 --plan", "repeat one run and print its faults"),
      ("jepsen-lite sim --profiles", "list the profiles"),
    ],
    flags: [
      Flag("seeds", value: "A..B", default: "1..20", "range of seeds to run"),
      Flag("first", "stop at the first seed with a violation"),
      Flag(
        "seconds", value: "N", default: "60", "simulated seconds of load and faults in each run"),
      Flag("profile", value: "NAME", default: "cp", "workload and fault mix"),
      Flag("nodes", value: "N", "cluster size, 3 or 5 (default: set by the profile)"),
      Flag(
        "workers", value: "N,…",
        "workers per node; each start draws one of the numbers (default: set by the profile)"),
      Flag("jobs", value: "N", default: "2", "number of parallel runs"),
      Flag("go-on", "continue a run after its first violation"),
      Flag("no-shrink", "do not shrink the faults of a failing run"),
      Flag("replay", value: "SEED", "run only this seed; the next four flags require it"),
      Flag("plan", "print the lowered limits, and the numbered fault plan with its times"),
      Flag(
        "faults", value: "LIST",
        "inject only the faults with these numbers in the plan; 3,7:120,12 means faults 3, 7 (for "
          + "120 ms) and 12; 'none' injects no faults"
      ),
      Flag("variant", value: "N", default: "0", "keep the faults but vary other random choices"),
      Flag("trace", "print the event trace"),
      Flag(
        "plant", value: "FAULT",
        "in a build with --traits PlantedFaults, enable a deliberate bug that the checks must "
          + "catch; 'list' lists them"
      ),
    ],
    notes: [
      "The same seed always gives the same run. A run that violates a guarantee is shrunk to the "
        + "fewest faults that still reproduce it.",
      "exit codes: 0 passed, 1 violated, 2 usage, 3 unknown, 4 invalid run",
    ])

  package static func execute(_ words: [String]) async throws -> HarnessExit {
    if words == ["--profiles"] {
      for line in SimulationArguments.profileLines { Terminal.show(line) }
      return .passed
    }
    let arguments = try SimulationArguments(words)
    if let plant = arguments.plant, let code = PlantedFaultNames.problem(with: plant) {
      return code
    }
    if !arguments.isReplay {
      TrapReport.install(command: arguments.replayCommand(seed: nil))
    }
    let start = ContinuousClock.now
    let runner = SimulationRunner(arguments: arguments)
    let (summary, first) = await runAll(runner)
    for line in summary.lines(realSeconds: (ContinuousClock.now - start).inSeconds) {
      Terminal.show(line)
    }
    if let first, let plant = arguments.plant {
      Terminal.show(plantedFaultVerdict(of: plant, first))
    }
    if let first, arguments.shrinks { await shrink(first, runner) }
    return conclude(summary, arguments)
  }

  /// Prefix of the line that reports a caught planted fault. `SelfTestOutput` matches it.
  static let caught = "caught by an expected check: "

  /// Returns a line that states whether the first violation came from a check that is expected to
  /// catch the planted fault.
  static func plantedFaultVerdict(of plant: String, _ report: SimulationReport) -> String {
    let checks = expectedChecks(of: plant)
    guard let found = report.violations.first?.check else { return "not caught" }
    if checks.contains(found) { return caught + found.rawValue }
    let expected = checks.map(\.rawValue).joined(separator: ", ")
    return "an unexpected check caught the planted fault: \(found.rawValue) (expected: \(expected))"
  }

  private static func expectedChecks(of plant: String) -> [Check] {
    Planting.all.first { $0.name == plant }?.checks ?? []
  }

  private typealias Outcome = Result<SimulationReport, SimulationRunner.Failure>

  /// Runs the seeds; `--first` starts no more after a violation. Returns the summary and the report
  /// of the lowest seed with a violation. With a planted fault, a violation of an unexpected check
  /// counts only if no seed violates an expected one.
  private static func runAll(
    _ runner: SimulationRunner
  ) async -> (SimulationSummary, SimulationReport?) {
    let arguments = runner.arguments
    var summary = SimulationSummary()
    var first: SimulationReport?
    var unexpected: SimulationReport?
    let expected = arguments.plant.map(expectedChecks)
    var next = arguments.seeds.lowerBound
    var hasMore = true
    var shown = ContinuousClock.now
    await withTaskGroup(of: Outcome.self) { group in
      func addNext() {
        guard hasMore else { return }
        let seed = next
        if seed == arguments.seeds.upperBound { hasMore = false } else { next += 1 }
        group.addTask {
          do throws(SimulationRunner.Failure) {
            return .success(
              try await runner.run(seed, faults: arguments.faults, variant: arguments.variant))
          } catch {
            return .failure(error)
          }
        }
      }
      for _ in 0..<arguments.jobs { addNext() }
      for await result in group {
        switch result {
        case .failure(let failure):
          Terminal.printError("seed \(failure.seed) could not run: \(failure.text)")
        case .success(let report):
          summary.add(report)
          printReport(report, arguments)
          if let found = report.violations.first?.check, expected?.contains(found) == false {
            if report.seed < (unexpected?.seed ?? .max) { unexpected = report }
          } else if !report.violations.isEmpty {
            if report.seed < (first?.seed ?? .max) { first = report }
            if arguments.endsAtFirst { hasMore = false }
          }
        }
        addNext()
        if ContinuousClock.now - shown > .seconds(5) {
          shown = ContinuousClock.now
          Terminal.printError(
            "progress: \(summary.runs) of \(arguments.seeds.count) runs finished, "
              + "\(summary.violated.count) with a violation")
        }
      }
    }
    return (summary, first ?? unexpected)
  }

  private static func shrink(_ report: SimulationReport, _ runner: SimulationRunner) async {
    do throws(SimulationRunner.Failure) {
      if let found = try await SimulationShrink(runner: runner, report: report).run() {
        for line in SimulationShrink.lines(found, of: report, runner.arguments) {
          Terminal.show(line)
        }
      } else {
        Terminal.printError(
          "seed \(report.seed) did not reproduce its violation; this is a bug in the simulator")
      }
    } catch {
      Terminal.printError("cannot shrink the faults of seed \(report.seed): \(error.text)")
    }
  }

  private static func conclude(
    _ summary: SimulationSummary, _ arguments: SimulationArguments
  ) -> HarnessExit {
    if !summary.violated.isEmpty {
      Terminal.show("VIOLATED by \(summary.violated.count) of \(summary.runs) seeds")
      return .violated
    }
    // With `--faults`, never report the run as too weak a test. The user chose the faults, and they
    // need not all take effect.
    let problems = arguments.faults == nil ? summary.problems : []
    if summary.runs < arguments.seeds.count || !problems.isEmpty {
      for problem in problems { Terminal.show("INVALID: \(problem)") }
      return .invalid
    }
    if !summary.undecided.isEmpty {
      Terminal.show(
        "UNKNOWN: the checker reached no verdict for seeds \(summary.undecided.sorted())")
      return .unknown
    }
    Terminal.show("PASSED")
    return .passed
  }

  private static func printReport(_ report: SimulationReport, _ arguments: SimulationArguments) {
    let limits = report.limits.map { "lowered limits: \($0)" }
    if arguments.showsPlan {
      for line in limits { Terminal.show(line) }
      let numbers = arguments.faults?.kept.map(\.number) ?? Array(1...report.plan.faults.count + 1)
      for (number, fault) in zip(numbers, report.plan.faults) {
        Terminal.show("\(number)  \(fault)")
      }
      for fault in report.injected { Terminal.show("injected: \(fault)") }
    }
    for line in report.traceLines { Terminal.show(line) }
    let found = lines(report.violations)
    if let first = found.first { Terminal.show("seed \(report.seed) at \(first)") }
    for line in found.dropFirst() { Terminal.show(line) }
    if !report.violations.isEmpty, !arguments.showsPlan {
      for line in limits { Terminal.show("  \(line)") }
    }
    if !report.violations.isEmpty, !arguments.isReplay {
      Terminal.show("  replay: \(arguments.replayCommand(seed: report.seed))")
    }
    if !report.undecided.isEmpty {
      Terminal.show(
        "seed \(report.seed) is inconclusive: no linearizability verdict for keys "
          + "\(report.undecided)")
    }
    if arguments.isReplay {
      Terminal.show(
        "seed \(report.seed): \(report.counts.events) events, hash "
          + String(report.traceHash, radix: 16))
    }
  }

  /// Formats violations. The first is shown with its time and, if available, the operations that
  /// prove it. The next three get one line each, and the rest are only counted.
  static func lines(_ violations: [Violation]) -> [String] {
    guard let first = violations.first else { return [] }
    var lines = ["\(Trace.stamp(first.timeNanoseconds)): \(first.check.rawValue): \(first.what)"]
    if let witness = first.witness {
      lines.append("  operations on \(witness.key) that cannot be linearized:")
      for operation in witness.operations { lines.append("    \(operation.jsonLine)") }
      for sentence in witness.explanation { lines.append("  \(sentence)") }
    }
    for violation in violations.dropFirst().prefix(3) {
      lines.append("  also violated: \(violation.check.rawValue): \(violation.what)")
    }
    if violations.count > 4 { lines.append("  and \(violations.count - 4) more") }
    return lines
  }
}
