internal import KVSimulator

/// Runs single seeds with the options from the command line.
struct SimulationRunner: Sendable {
  struct Failure: Error {
    var seed: UInt64
    var text: String
  }

  let arguments: SimulationArguments

  /// Returns the complete fault plan that `seed` generates.
  func plan(of seed: UInt64) throws(Failure) -> KVSimulator.FaultPlan {
    do { return try Simulation(options(seed)).plan } catch {
      throw Failure(seed: seed, text: "\(error)")
    }
  }

  /// Runs one seed. If `faults` is given, injects only those faults of the plan.
  @concurrent
  func run(
    _ seed: UInt64, faults: FaultSelection?, variant: UInt64
  ) async throws(Failure) -> SimulationReport {
    if arguments.hasNoPlan {
      return SagaRulesRun.report(seed: seed, seconds: arguments.seconds, plant: arguments.plant)
    }
    var options = try options(seed)
    options.variant = variant
    options.keepsTrace = arguments.isTraced
    options.stopsAtViolation = !arguments.continuesAfterViolation
    if let faults {
      let whole = try plan(of: seed)
      guard let chosen = faults.applied(to: whole) else {
        throw Failure(
          seed: seed,
          text: "the plan has only \(whole.faults.count) faults, but --faults selects fault "
            + "\(faults.kept.last?.number ?? 0)")
      }
      options.plan = chosen
    }
    if !arguments.isReplay { TrapReport.begins(seed: seed) }
    do { return try Simulation(options).run() } catch {
      throw Failure(seed: seed, text: "\(error)")
    }
  }

  private func options(_ seed: UInt64) throws(Failure) -> SimulationOptions {
    guard var profile = SimulationProfile.named(arguments.profile) else {
      throw Failure(seed: seed, text: "unknown profile \(arguments.profile)")
    }
    if let nodes = arguments.nodes { profile.nodes = nodes }
    if let workers = arguments.workers { profile.workers = workers }
    var options = SimulationOptions(seed: seed, profile: profile, seconds: arguments.seconds)
    options.plant = arguments.plant
    return options
  }
}
