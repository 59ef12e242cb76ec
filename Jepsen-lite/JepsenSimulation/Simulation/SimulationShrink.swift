internal import JepsenSupport
internal import KVSimulator

/// Shrinks the fault plan of a failing run and formats the result.
struct SimulationShrink {
  let runner: SimulationRunner
  let report: SimulationReport
  /// Limits on the number of runs and the real time spent shrinking. The result is deterministic
  /// unless the time limit is reached.
  var maximumRuns = 3_000
  var maximumTime = Duration.seconds(60)

  struct Found: Sendable {
    var schedule: FaultShrinker.Schedule
    var plan: KVSimulator.FaultPlan
    var report: SimulationReport
    var runs: Int
    var isComplete: Bool
    var seconds: Double
  }

  /// Returns the smallest set of faults found that violates the same check, or `nil` if the
  /// violation cannot be reproduced.
  func run() async throws(SimulationRunner.Failure) -> Found? {
    guard let first = report.violations.first else { return nil }
    let check = first.check
    let seed = report.seed
    let whole = try runner.plan(of: seed)
    // Faults that start after the violation cannot have caused it.
    let started = whole.faults.indices.filter {
      whole.faults[$0].startNanoseconds <= first.timeNanoseconds
    }
    let start = ContinuousClock.now
    let runner = runner
    var shrinker = FaultShrinker(
      FaultSelection(kept: started.map { FaultSelection.Kept(number: $0 + 1) }),
      fails: { await runner.firstVariant($1, of: seed, faults: $0, violating: check) },
      hasBudget: { [maximumRuns, maximumTime] runs in
        runs < maximumRuns && ContinuousClock.now - start < maximumTime
      })
    await shrinker.shrink { whole.faults[$0 - 1].lengthNanoseconds / 1_000_000 }
    // Replay the result from its printed form, to verify the command that the user will run.
    let best = shrinker.best
    guard let selection = FaultSelection(parsing: best.faults.text),
      let plan = selection.applied(to: whole)
    else { return nil }
    let again = try await runner.run(seed, faults: selection, variant: best.variant)
    guard again.violations.first?.check == check else { return nil }
    return Found(
      schedule: best, plan: plan, report: again, runs: shrinker.runs,
      isComplete: shrinker.isComplete, seconds: (ContinuousClock.now - start).inSeconds)
  }

  /// Formats the shrunk schedule, its violations and the replay command.
  static func lines(
    _ found: Found, of report: SimulationReport, _ arguments: SimulationArguments
  ) -> [String] {
    let kept = found.schedule.faults.kept
    var lines = [
      "seed \(report.seed) fails with \(kept.count) of its \(report.plan.faults.count) faults"
        + " (shrinking took \(found.runs) runs and \(Tenths.text(found.seconds)) s"
        + (found.isComplete ? "):" : " and reached its limit; fewer faults may suffice):")
    ]
    for (one, fault) in zip(kept, found.plan.faults) { lines.append("  \(one.number)  \(fault)") }
    lines += SimulationCommand.lines(found.report.violations)
    let command = arguments.replayCommand(
      seed: report.seed, faults: found.schedule.faults, variant: found.schedule.variant)
    lines.append("  replay: \(command)")
    return lines
  }
}

extension SimulationRunner {
  /// Reruns `seed` with `faults` in each variant (set of random choices), and returns the first
  /// variant that violates `check`. Runs up to `--jobs` variants in parallel.
  func firstVariant(
    _ variants: [UInt64], of seed: UInt64, faults: FaultSelection,
    violating check: KVSimulator.Check
  ) async -> UInt64? {
    var remaining = variants[...]
    while !remaining.isEmpty {
      let wave = remaining.prefix(max(1, arguments.jobs))
      remaining = remaining.dropFirst(wave.count)
      let found = await withTaskGroup(of: UInt64?.self) { group in
        for variant in wave {
          group.addTask {
            let report = try? await run(seed, faults: faults, variant: variant)
            return report?.violations.first?.check == check ? variant : nil
          }
        }
        var found: [UInt64] = []
        for await case .some(let variant) in group { found.append(variant) }
        return wave.first { found.contains($0) }
      }
      if let found { return found }
    }
    return nil
  }
}

extension Duration {
  var inSeconds: Double {
    Double(components.seconds) + Double(components.attoseconds) / 1e18
  }
}
