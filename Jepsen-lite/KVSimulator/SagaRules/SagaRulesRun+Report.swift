import KVBase

/// The `saga-rules` profile of `jepsen-lite sim`.
extension SagaRulesRun {
  package static let profile = "saga-rules"

  /// Performs a mix of short and long model runs from one seed. This profile has no simulated
  /// clock, so `seconds` is used as the number of runs. `plant` names a `PlantedFault` to enable.
  package static func report(seed: UInt64, seconds: UInt64, plant: String?) -> SimulationReport {
    let fault = plant.flatMap { Planting.faults[$0] }
    return FaultPlanting.with(fault.map { FaultPlanting.Plant($0) }) {
      report(seed: seed, seconds: seconds)
    }
  }

  private static func report(seed: UInt64, seconds: UInt64) -> SimulationReport {
    var report = SimulationReport(ofRules: profile, seed: seed)
    for part in 0..<seconds {
      var run = SagaRulesRun(seed: seed &* 1000 &+ part)
      let steps = [200, 600, 1500][Int(part % 3)]
      report.simulatedNanoseconds += UInt64(steps) * 1_000_000
      report.limits.append("model run \(part): \(run.draws.text)")
      do {
        try run.run(steps: steps)
      } catch {
        report.limits = report.limits.suffix(1)
        report.violations = [
          Violation(
            timeNanoseconds: report.simulatedNanoseconds, check: .sagas,
            what: "model run \(part): \(error)")
        ]
        return report
      }
      report.counts.operations += UInt64(run.counts["started", default: 0])
      report.counts.sagas.merge(run.counts) { $0 + $1 }
    }
    report.counts.definite = report.counts.operations
    return report
  }
}

extension SimulationReport {
  /// Creates an empty report for a run without nodes or clients.
  fileprivate init(ofRules profile: String, seed: UInt64) {
    self.init(
      seed: seed, profile: profile, simulatedNanoseconds: 0, violations: [], undecided: [],
      counts: SimulationCounts(), faults: FaultKind.allCases.map { _ in FaultCount() },
      injected: [], traceHash: 0, traceLines: [], history: [], plan: FaultPlan(faults: []),
      recoveryNanoseconds: 0)
  }
}
