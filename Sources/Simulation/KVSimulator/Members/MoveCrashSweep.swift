import KVBase

/// One change of a cluster's members.
package enum MoveScenario: String, Sendable, CaseIterable {
  case join, remove, replace
  /// The joiner is removed as soon as a partition begins to move to it.
  case joinAndRemove = "join-remove"
  /// The move to the joiner is aborted once its ap replicas are joint, or its group moves. When it
  /// is undone, moves are resumed.
  case joinAndAbort = "join-abort"
  /// After a join a node is replaced. Its new replicas replay whole logs, entry by entry, in which
  /// earlier configurations name the lost ones.
  case joinAndReplace = "join-replace"

  var addsNode: Bool { self != .remove && self != .replace }
  var removesNode: Bool { self == .remove || self == .joinAndRemove }
}

/// A change of members, interrupted by a loss of power of each node at each step.
///
/// A run without faults finds the steps (`MoveSteps`). Runs are deterministic, so each later run
/// equals it up to its crash. With five nodes and three replicas a partition, the victims include
/// the meta leader, the group's leader, the joiner, the leaver and a bystander. Every run has all
/// checks of a simulation, and must complete the change and leave nothing behind within a minute.
package struct MoveCrashSweep {
  private let options: SimulationOptions
  private let steps: [UInt64]
  /// Of the run without a crash.
  package let violations: [Violation]
  /// That run did not do what the scenario is for.
  package let isVacuous: Bool

  /// The seed also chooses the node that leaves or is replaced.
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
      // The joiner needs a snapshot.
      profile.flushBytes = 1
      profile.logKeepBytes = 0
    }
    if isAp { profile.quorum = QuorumSettings() }
    return SimulationOptions(seed: seed, profile: profile, seconds: isAp ? 5 : 3)
  }

  /// One for each step and node.
  package var crashes: Range<Int> { 0..<steps.count * options.profile.nodes }

  package func run(crash: Int, keepsTrace: Bool) throws -> SimulationReport {
    var options = options
    let (step, node) = crash.quotientAndRemainder(dividingBy: options.profile.nodes)
    options.powerLoss = (node, steps[step])
    options.keepsTrace = keepsTrace
    return try Simulation(options).run()
  }
}
