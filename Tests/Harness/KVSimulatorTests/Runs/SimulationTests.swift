import KVBase
import TestSupport
import Testing

@testable import KVSimulator

/// Tests the mechanics of a simulation run. `deploy/simulate` checks that every profile passes,
/// because that needs an optimized build.
@Suite struct SimulationTests {
  private func run(
    _ seed: UInt64, _ profile: SimulationProfile, seconds: UInt64, trace: Bool = false,
    plan: FaultPlan? = nil
  ) throws -> SimulationReport {
    var options = SimulationOptions(seed: seed, profile: profile, seconds: seconds)
    options.keepsTrace = trace
    options.plan = plan
    // Tests without faults expect that no request is refused.
    options.drawsLimits = !profile.faults.isEmpty && plan?.faults.isEmpty != true
    return try Simulation(options).run()
  }

  @Test func aCalmClusterAnswersEverything() throws {
    let report = try run(1, SimulationProfile(name: "calm"), seconds: 5)
    #expect(report.violations == [])
    #expect(report.counts.operations > 200)
    #expect(report.counts.definite == report.counts.operations)
    #expect(report.counts.readsChecked > 50)
  }

  /// A check of a bound proves nothing unless the workload reaches that bound.
  @Test(.fullOnly) func everyMemoryBoundIsReached() throws {
    var reached: Set<MemoryBound> = []
    for profile in [SimulationProfile.pressure, .apPeriodic] {
      let report = try run(1, profile, seconds: 5)
      #expect(report.violations == [])
      reached.formUnion(report.counts.boundsReached)
    }
    #expect(reached == Set(MemoryBound.allCases))
  }

  private func calm(_ settings: APSettings) -> SimulationProfile {
    var profile = SimulationProfile(name: "calm")
    profile.apSettings = settings
    return profile
  }

  /// No request is refused, and no node is left with pending work.
  @Test(arguments: Effort.sample(1, of: ConflictPolicy.allCases))
  func aCalmClusterAnswersEveryApRequest(conflict: ConflictPolicy) throws {
    let report = try run(1, calm(APSettings(conflict: conflict)), seconds: 5)
    #expect(report.violations == [])
    #expect(report.counts.operations > 200)
    #expect(report.counts.definite == report.counts.operations)
  }

  /// A duplicated message gets two responses, which must count as one copy of the write.
  @Test(.fullOnly) func aDuplicateAcknowledgementCountsOnce() throws {
    let plan = FaultPlan(faults: [
      PlannedFault(
        startNanoseconds: 500_000_000, lengthNanoseconds: 5_000_000_000,
        fault: .unruly(loss: 0, duplicate: 600, reorder: 0))
    ])
    let report = try run(1, calm(APSettings()), seconds: 6, plan: plan)
    #expect(report.violations == [])
    #expect(report.counts.network.duplicated > 200)
  }

  /// After a failed sync, a node can recover a write whose completion it never saw. The checks must
  /// accept that write.
  @Test(.fullOnly) func aWriteRecoveredAfterAFailedSyncIsValid() throws {
    #expect(try run(4, .apSiblings, seconds: 20).violations == [])
  }

  @Test(.fullOnly) func fiveNodesPass() throws {
    var profile = SimulationProfile.cp
    profile.nodes = 5
    let report = try run(3, profile, seconds: 8)
    #expect(report.violations == [])
  }

  /// Four of five nodes bootstrap the cluster. The fifth starts later as an uninitialized member.
  @Test(.fullOnly) func aNodeThatBootstrapsLatePasses() throws {
    var profile = SimulationProfile(name: "calm")
    profile.nodes = 5
    var lateStarts = 0
    for seed: UInt64 in 1...3 {
      let report = try run(seed, profile, seconds: 8, trace: true)
      #expect(report.violations == [], "seed \(seed)")
      let starts = report.traceLines.filter { $0.contains(" starts (life 1)") }
      #expect(starts.count == 5)
      lateStarts += starts.count { !$0.hasPrefix("0.") }
    }
    #expect(lateStarts > 0)
  }

  /// After bootstrap, a node takes its peers from the cluster map, so both traces must be
  /// identical.
  @Test(.fullOnly) func differentPeersAtARestartHaveNoEffect() throws {
    for seed: UInt64 in 1...2 {
      var options = SimulationOptions(seed: seed, profile: .crashVotes, seconds: 8)
      let changed = try Simulation(options).run()
      options.changesPeersAtRestart = false
      let same = try Simulation(options).run()
      #expect(changed.counts.starts > 6)
      #expect(changed.traceHash == same.traceHash)
    }
  }

  /// Nondeterminism from hash order, addresses or time would give different traces for one seed.
  @Test(.fullOnly, arguments: ["cp", "ap-aborts"])
  func theSameSeedGivesTheSameRun(name: String) throws {
    let profile = try #require(SimulationProfile.named(name))
    let first = try run(11, profile, seconds: 6, trace: true)
    let second = try run(11, profile, seconds: 6, trace: true)
    let silent = try run(11, profile, seconds: 6)
    let other = try run(12, profile, seconds: 6)
    #expect(first.traceLines.count > 1_000)
    #expect(first.traceLines == second.traceLines)
    #expect(first.traceHash == second.traceHash)
    #expect(first.traceHash == silent.traceHash)
    #expect(first.traceHash != other.traceHash)
    #expect(first.history == second.history)
    #expect(first.plan == silent.plan)
  }

  @Test(.fullOnly) func aFaultPlanCanBeReplayed() throws {
    let first = try run(13, .cp, seconds: 6)
    let again = try run(13, .cp, seconds: 6, plan: first.plan)
    #expect(first.traceHash == again.traceHash)
    let calm = try run(13, .cp, seconds: 6, plan: FaultPlan.none)
    #expect(calm.counts.definite == calm.counts.operations)
    #expect(first.traceHash != calm.traceHash)
  }

  /// `SimulationSummary.problems` checks over many runs that each kind of fault also takes effect.
  @Test func everyKindOfFaultIsPlanned() {
    var kinds: Set<FaultKind> = []
    for seed: UInt64 in 1...9 {
      var random = SeededRandom(seed: seed)
      let plan = FaultPlan.make(.cp, in: 0..<20_000_000_000, random: &random)
      let restored = SimulationProfile.cp.restoring(as: "restored")
      let other = FaultPlan.make(restored, in: 0..<5_000_000_000, random: &random)
      kinds.formUnion(plan.faults.map(\.fault.kind))
      kinds.formUnion(other.faults.map(\.fault.kind).filter { $0 == .restore })
      let full = SimulationProfile.cp.fillingDisks(as: "full")
      let third = FaultPlan.make(full, in: 0..<5_000_000_000, random: &random)
      kinds.formUnion(third.faults.map(\.fault.kind).filter { $0 == .fullDisk })
    }
    #expect(kinds == Set(FaultKind.allCases))
  }

  /// The checks at the end of a run must report a cluster whose network partition never heals.
  @Test(.fullOnly) func aClusterThatDoesNotHealIsReported() throws {
    let plan = FaultPlan(faults: [
      PlannedFault(
        startNanoseconds: 1_000_000_000, lengthNanoseconds: 100_000_000_000,
        fault: .isolate(node: 0, resets: true))
    ])
    // The simulator heals planned faults at the end of a run, so this run passes.
    #expect(try run(5, .cp, seconds: 3, plan: plan).violations == [])
    var options = SimulationOptions(seed: 5, profile: .cp, seconds: 3)
    options.plan = FaultPlan.none
    options.stopsAtViolation = false
    let simulation = try Simulation(options)
    simulation.world.transports.network.block(from: 0, to: 1)
    simulation.world.transports.network.block(from: 1, to: 0)
    simulation.world.transports.network.block(from: 0, to: 2)
    simulation.world.transports.network.block(from: 2, to: 0)
    let checks = simulation.run().violations.map(\.check)
    #expect(checks.contains(.convergence) || checks.contains(.liveness))
    #expect(checks.contains(.connection))
  }

  /// Only a lack of traffic reveals a half-open connection, so nodes reconnect after the idle
  /// timeout.
  @Test(.fullOnly) func halfOpenConnectionsAreReplaced() throws {
    let plan = FaultPlan(faults: [
      PlannedFault(
        startNanoseconds: 3_900_000_000, lengthNanoseconds: 100_000_000,
        fault: .halfOpen(ofThousand: 1_000))
    ])
    for seed: UInt64 in 1...2 {
      let report = try run(seed, .links, seconds: 4, plan: plan)
      #expect(report.violations == [], "seed \(seed)")
      let faults = report.faults[FaultKind.halfOpen.index]
      #expect(faults.injected == 1 && faults.effective == 1)
      #expect(report.counts.network.halfOpened > 10)
      #expect(report.recoveryNanoseconds > 2_000_000_000)
    }
  }

  /// One node or all nodes crash during bootstrap. Bootstrap must complete even if one node has
  /// voted while the others have at most created their replicas.
  @Test(arguments: Effort.sample(1, of: [(61, 3), (67, 3), (101, 3), (112, 5)] as [(UInt64, Int)]))
  func bootstrapCompletesDespiteCrashes(seed: UInt64, nodes: Int) throws {
    var profile = SimulationProfile.forming
    profile.nodes = nodes
    let report = try run(seed, profile, seconds: 8)
    #expect(report.violations == [])
    #expect(report.counts.definite > 100)
  }

  /// The cluster refuses the node and keeps serving, until the operator restores the node's disk.
  @Test(.fullOnly) func aNodeThatHasLostItsDiskIsRefused() throws {
    let plan = FaultPlan(faults: [
      PlannedFault(
        startNanoseconds: 2_000_000_000, lengthNanoseconds: 3_000_000_000, fault: .wipe(node: 1))
    ])
    for seed: UInt64 in 1...2 {
      let report = try run(
        seed, SimulationProfile(name: "calm"), seconds: 6, trace: true, plan: plan)
      #expect(report.violations == [], "seed \(seed)")
      let faults = report.faults[FaultKind.wipe.index]
      #expect(faults.injected == 1 && faults.effective == 1)
      #expect(report.traceLines.contains { $0.contains("n2 is refused") })
      #expect(report.counts.definite > 200)
    }
  }

}
