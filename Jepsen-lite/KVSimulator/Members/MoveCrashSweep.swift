import KVBase

/// A membership change that `MoveCrashSweep` can test.
package enum MoveScenario: String, Sendable, CaseIterable {
  case join, remove, replace
  /// The joining node is removed as soon as a partition starts moving to it.
  case joinAndRemove = "join-remove"
  /// A node joins, and the replica move to it is aborted midway: once the ap replicas are in the
  /// joint phase or the Raft group is being reconfigured. Moves are resumed after the abort has
  /// completed.
  case joinAndAbort = "join-abort"
  /// A node joins, and then the disk of another node is replaced. The new replicas on the replaced
  /// node replay whole logs entry by entry, including old configurations that still list the lost
  /// replicas.
  case joinAndReplace = "join-replace"

  var addsNode: Bool { self != .remove && self != .replace }
  var removesNode: Bool { self == .remove || self == .joinAndRemove }
}

/// Tests a power loss of every node at every step of a membership change, with one run for each
/// combination.
///
/// A first run without faults finds the steps (`MoveSteps`). Runs are deterministic, so every later
/// run is identical to the first up to the crash. With five nodes and three replicas per partition,
/// the crashed nodes include the meta group's leader, the moving group's leader, the joining node,
/// the leaving node and an uninvolved node. Every run performs all simulation checks and must
/// complete the change within a minute, leaving no data behind.
package struct MoveCrashSweep {
  private let options: SimulationOptions
  private let steps: [UInt64]
  /// The violations found in the run without a crash.
  package let violations: [Violation]
  /// Whether the run without a crash failed to trigger the snapshot or abort that the scenario is
  /// meant to test.
  package let isVacuous: Bool

  /// Runs the membership change once without a crash, to find its steps. The seed also selects the
  /// node that leaves or is replaced.
  package init(_ change: MoveScenario, isAp: Bool, seed: UInt64) throws {
    options = Self.options(change, isAp: isAp, seed: seed)
    let calm = try Simulation(options)
    violations = calm.run().violations
    let counts = calm.world.observer.counts
    isVacuous =
      change == .join && counts.snapshotsInstalled == 0
      || change == .joinAndAbort && counts.runsWithAborts == 0
    steps = calm.world.observer.moveSteps.times
  }

  static func options(_ change: MoveScenario, isAp: Bool, seed: UInt64) -> SimulationOptions {
    var profile = SimulationProfile(name: "calm").changingMembers(name: change.rawValue)
    profile.onlyChange = change
    profile.partitions = 2
    profile.workload.clients = 2
    if change == .joinAndReplace {
      profile.buffers = .tiny
      profile.flushBytes = 1 << 30
    }
    if change == .join {
      // Keep no log, so that the joining node needs a snapshot.
      profile.flushBytes = 1
      profile.logKeepBytes = 0
    }
    if isAp { profile.apSettings = APSettings() }
    return SimulationOptions(seed: seed, profile: profile, seconds: isAp ? 5 : 3)
  }

  /// The valid arguments of `run(crash:keepsTrace:)`: one for each combination of a step of the
  /// membership change and a node to crash.
  package var crashes: Range<Int> { 0..<steps.count * options.profile.nodes }

  package func run(crash: Int, keepsTrace: Bool) throws -> SimulationReport {
    var options = options
    let (step, node) = crash.quotientAndRemainder(dividingBy: options.profile.nodes)
    options.powerLoss = (node, steps[step])
    options.keepsTrace = keepsTrace
    return try Simulation(options).run()
  }
}
